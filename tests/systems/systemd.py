"""docs/other-schedulers.md, systemd timers: two hosts, each with a systemd as its first process."""

import itertools
import pathlib
import re
import subprocess
from typing import ClassVar

from cases import CASES, PLAN, Recipe, check, journal, wait_for_waiter
from host import Host, blocks, wait_for

# A systemd with cgroups of its own, and without the services of this machine
INIT = """
rm -rf /etc/systemd/system /lib/systemd/system/*.wants
mkdir /etc/systemd/system
printf '[Unit]\\n' >/etc/systemd/system/empty.target
mount -t cgroup2 cgroup2 /sys/fs/cgroup
cgroup=$(mktemp -d /sys/fs/cgroup/tasklock-systems-XXXXXX)
echo $$ >"$cgroup/cgroup.procs"
exec unshare --cgroup sh -ec '
    umount /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    exec /lib/systemd/systemd --unit=empty.target >/srv/$(hostname).log 2>&1'
"""
# Like Debian's exim, it exits once it has the text, and delivers the email in the background.
MAIL = """#!/bin/sh
cat >/dev/null
setsid -f sh -c 'sleep 1; echo "$*" >/srv/mail-$(hostname)' sh "$@"
"""


def a_killed_job_sends_an_email(recipe: Recipe) -> None:
    PLAN.write_text("die\n")
    check(recipe, recipe.start(), done=0)


class Systemd(Recipe):
    cases: ClassVar = {a_killed_job_sends_an_email: "start", **CASES}

    def __init__(self) -> None:
        self.hosts = {name: self.add_host(name) for name in ["web1", "web2"]}
        self.host = self.hosts["web1"]
        self.names = itertools.cycle(self.hosts)
        self.starts: dict[str, subprocess.Popen[str]] = {}

    def add_host(self, name: str) -> Host:
        host = Host(name, "sh", "-ec", INIT)
        host.install_job("/usr/local/bin/backup.sh")
        wait_for("systemd", lambda: "running" in host.run("systemctl", "is-system-running", check=False))
        host.write("/usr/bin/mail", MAIL, 0o755)
        for unit in blocks("docs/other-schedulers.md", "systemd timers"):
            host.write(re.match(r"# (\S+)", unit)[1], unit)
        return host

    def start(self, *settings: str) -> str:
        name = next(self.names)
        self.hosts[name].write("/etc/systemd/system/backup.service.d/test.conf", "\n".join(["[Service]", *settings]))
        self.hosts[name].run("systemctl", "daemon-reload")
        pathlib.Path(f"/srv/mail-{name}").unlink(missing_ok=True)
        # It refuses to start a service six times in ten seconds.
        self.hosts[name].run("systemctl", "reset-failed", "backup", check=False)
        # This ends when the service does, or when it fails for the first time.
        self.starts[name] = self.hosts[name].start("systemctl", "start", "backup", stderr=subprocess.DEVNULL)
        return name

    def state(self, run: str) -> str:
        if self.starts[run].poll() is None:
            return "running"
        state = self.hosts[run].run("systemctl", "show", "--value", "--property=ActiveState", "backup").strip()
        if state == "failed" and not pathlib.Path(f"/srv/mail-{run}").exists():
            return "failed without a mail"
        return "done" if state == "inactive" else state

    def cancel(self, run: str) -> None:
        self.hosts[run].run("systemctl", "stop", "--no-block", "backup")

    def start_with_limit(self) -> str:
        return self.start("TimeoutStartSec=5s")

    def start_with_retry(self) -> str:
        return self.start("Restart=on-failure", "RestartSec=1s")

    def crash(self, run: str) -> str:
        other = self.start()
        wait_for_waiter(self)
        self.hosts[run].crash()
        self.host = self.hosts[other]
        return other


class SystemdForEach(Systemd):
    """With the default KillMode, which signals each process."""

    def start(self, *settings: str) -> str:
        return super().start("KillMode=control-group", *settings)


def a_standby_takes_over(recipe: Systemd) -> None:
    PLAN.write_text("slow\n")
    for host in recipe.hosts.values():
        host.run("systemctl", "start", "worker")
        wait_for("an item", journal)
    recipe.host.run("systemctl", "stop", "worker")
    wait_for("the next items", lambda: len(journal()) > 2)
    first, second, *_ = journal()
    assert "done" in first.notes, "an item was cut off"
    assert first.end <= second.begin, "two workers overlapped"


class Worker(Systemd):
    """docs/scripts.md, a worker with a standby."""

    cases: ClassVar = {a_standby_takes_over: "start"}

    def add_host(self, name: str) -> Host:
        host = super().add_host(name)
        [unit] = blocks("docs/scripts.md", "A worker with a standby")
        [script] = blocks("docs/scripts.md", "A worker in a shell")
        host.write("/etc/systemd/system/worker.service", unit)
        host.write("/usr/local/bin/worker.sh", script.replace("./", "/srv/"), 0o755)
        host.install_job("/srv/next-item.sh")
        host.run("systemctl", "daemon-reload")
        return host
