"""docs/scheduled-jobs.md, Once a night and /etc/cron.daily: two hosts, whose users see only mails."""

import itertools
import os
import pathlib
import re
import subprocess
import time
from typing import ClassVar

from cases import Recipe, wait_for_waiter
from host import Host, blocks, kill, wait_for

SENDMAIL = """#!/bin/sh
cat >>/srv/mail-$(hostname)
"""
SHELL = """#!/bin/sh
touch /srv/started-$(hostname)
exec /bin/sh "$@"
"""


class Hosts(Recipe):
    host_names = ("web1", "web2")

    def __init__(self) -> None:
        self.host = Host("server")
        self.hosts = {name: Host(name) for name in self.host_names}
        self.names = itertools.cycle(self.hosts)
        self.daemons = {}
        for host in self.hosts.values():
            host.install_job("/usr/local/bin/backup.sh")
            host.write("/usr/sbin/sendmail", SENDMAIL, 0o755)
            host.write("/srv/shell", SHELL, 0o755)
            host.run("sh", "-c", "rm /etc/cron.*/*")

    def read_mail(self, run: str) -> str:
        mail = pathlib.Path(f"/srv/mail-{run}")
        return "failed" if mail.exists() and " succeeded after " not in mail.read_text() else "done"

    def start_with_retry(self) -> str:
        """Return the run on the next host."""
        failed = self.start()
        wait_for("the mail", lambda: self.state(failed) == "failed")
        return self.start()

    def crash(self, run: str) -> str:
        other = self.start()
        wait_for_waiter(self)
        self.hosts[run].crash()
        return other


class Cron(Hosts):
    def start(self) -> str:
        """Let the nightly entry start the job, although it is not 02:00."""
        name = next(self.names)
        crontab = blocks("docs/scheduled-jobs.md", "Once a night")[0]
        line = re.search(r"^0 2 \* \* \* (.*\n)", crontab, re.MULTILINE)[1]
        self.hosts[name].write("/etc/crontab", f"SHELL=/srv/shell\n@reboot root {line}")
        for file in [f"/srv/started-{name}", f"/srv/mail-{name}", self.hosts[name].root / "run/crond.reboot"]:
            pathlib.Path(file).unlink(missing_ok=True)
        self.start_daemon(name)
        wait_for("cron", pathlib.Path(f"/srv/started-{name}").exists)
        return name

    def start_daemon(self, name: str) -> None:
        if name in self.daemons:
            kill(self.daemons[name])
        self.daemons[name] = self.hosts[name].start("cron", "-f")

    def state(self, run: str) -> str:
        # A child of the daemon waits for the job, and sends the mail.
        if self.hosts[run].run("ps", "-eo", "comm=").split().count("cron") > 1:
            return "running"
        return self.read_mail(run)

    def kill_agent(self, run: str) -> str:
        self.start_daemon(run)
        # Until the new daemon appears, `state` takes the old daemon's child for an idle daemon.
        wait_for("the new daemon", lambda: self.state(run) == "running")
        return run


class Anacron(Hosts):
    """It runs the scripts in /etc/cron.daily."""

    def start(self) -> str:
        name = next(self.names)
        self.hosts[name].write(
            "/etc/cron.daily/zz-backup", blocks("docs/other-schedulers.md", "`/etc/cron.daily`")[0], 0o755
        )
        pathlib.Path(f"/srv/mail-{name}").unlink(missing_ok=True)
        self.daemons[name] = self.hosts[name].start("anacron", "-dfnq", "cron.daily")
        return name

    def state(self, run: str) -> str:
        if self.daemons[run].poll() is None:
            return "running"
        return self.read_mail(run)


def each_job_runs_once_per_due_time_through_a_restart(recipe: "EveryMinute") -> None:
    first_minute = int(time.time() + 10) // 60 + 1

    def sleep_until(seconds: int) -> None:
        time.sleep(max(0, first_minute * 60 + seconds - time.time()))

    sleep_until(-10)
    for host in recipe.hosts.values():
        host.start("cron", "-f")

    # Redis is down for 19 seconds around the second due time, and comes back without its data.
    sleep_until(49)
    subprocess.run(["redis-cli", "shutdown", "nosave"], check=True)
    sleep_until(68)
    subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--save", ""], stdout=subprocess.DEVNULL)
    sleep_until(145)

    for job in recipe.jobs:
        starts = pathlib.Path(f"/srv/{job}").read_text().split()
        assert [int(start) // 60 - first_minute for start in starts] == [0, 1, 2], f"{job} ran at {starts}"
    assert [path.name for path in pathlib.Path("/srv").glob("mail-*")] == ["mail-web3"]


class EveryMinute(Hosts):
    """Two hosts with --cron, and one with the long entry, which runs EARLIER_TASKLOCK if that is set."""

    host_names = ("web1", "web2", "web3")
    jobs: ClassVar = {"instant": 0, "short": 2, "long": 20}
    cases: ClassVar = {each_job_runs_once_per_due_time_through_a_restart: "jobs"}

    def __init__(self) -> None:
        super().__init__()
        if earlier := os.environ.get("EARLIER_TASKLOCK"):
            self.hosts["web3"].run("cp", earlier, "/usr/bin/tasklock")

        for name, host in self.hosts.items():
            options = "-q --require-redis --min-hold 50s --schedule" if name == "web3" else "--cron"
            start = f"* * * * * root tasklock {options} '* * * * *'"
            entries = [
                f"{start} --name {job} -c 'date +\\%s >>/srv/{job}; sleep {seconds}'\n"
                for job, seconds in self.jobs.items()
            ]
            host.write("/etc/crontab", "".join(entries))


def only_the_copied_entry_is_reported(recipe: "TenEntries") -> None:
    first_minute = int(time.time() + 10) // 60 + 1
    time.sleep(max(0, first_minute * 60 - 10 - time.time()))
    for host in recipe.hosts.values():
        host.start("cron", "-f")
    time.sleep(first_minute * 60 + 165 - time.time())

    for job, (_, count) in recipe.entries.items():
        starts = pathlib.Path(f"/srv/{job}").read_text().split()
        assert len(starts) == count, f"{job} ran at {starts}"
    assert not pathlib.Path("/srv/mail-web1").exists(), pathlib.Path("/srv/mail-web1").read_text()
    alerts = pathlib.Path("/srv/alerts").read_text().splitlines()
    assert len(alerts) == 1, alerts
    assert alerts[0].startswith('misconfigured "copied" on web1 did not run'), alerts
    assert pathlib.Path("/srv/copied.log").read_text().count("its own --name") == 3


class TenEntries(Hosts):
    """Two hosts with one name, and a third host that runs EARLIER_TASKLOCK if that is set."""

    host_names = ("web1", "web2", "web3")
    cases: ClassVar = {only_the_copied_entry_is_reported: "entries"}
    # What follows the five fields, and how often the job runs in three minutes.
    entries: ClassVar = {
        "instant": ("root TASKLOCK -- JOB 0", 3),
        "other-user": ("nobody TASKLOCK -- JOB 2", 3),
        "long": ("root TASKLOCK -- JOB 70 $(date +\\%N)", 2),
        "with-date": ("root TASKLOCK -- JOB 0 $(date +\\%N)", 3),
        "jitter": ("root TASKLOCK --jitter 10s -c 'cd /srv && JOB 0'", 3),
        "waiting": ("root TASKLOCK --wait 10s -- JOB 2", 3),
        "behind-a-sleep": ("root sleep 30; TASKLOCK -- JOB 0", 3),
        "nested": ("root TASKLOCK -- tasklock --notify= --name db --wait 1m -- JOB 2", 3),
        "once-per": ("root TASKLOCK --once-per 1d --wait 1m -- JOB 2 $(date +\\%N)", 1),
        "once-key": ("root TASKLOCK --once-key week-1 -- JOB 0", 1),
    }

    def __init__(self) -> None:
        super().__init__()
        self.hosts["web2"].run("hostname", "web1")
        if earlier := os.environ.get("EARLIER_TASKLOCK"):
            self.hosts["web3"].run("cp", earlier, "/usr/bin/tasklock")

        def entry(job: str, text: str) -> str:
            text = text.replace("TASKLOCK", f"tasklock --name {job} --cron '* * * * *'")
            return f"* * * * * {text.replace('JOB', f'/usr/bin/job {job}')}\n"

        crontab = "".join(entry(job, text) for job, (text, _) in self.entries.items())
        copies = "".join(entry("copied", f"root TASKLOCK -- JOB 0 {site} >>/srv/copied.log 2>&1") for site in "ab")
        hook = """notify = 'echo "$TASKLOCK_EVENT $TASKLOCK_MESSAGE" >>/srv/alerts'\nnotify-interval = '12h'\n"""
        for name, host in self.hosts.items():
            host.write("/usr/bin/job", '#!/bin/sh\ndate +%s >>"/srv/$1"; sleep "$2"\n', 0o755)
            host.write("/etc/crontab", crontab if name == "web3" else crontab + copies)
            host.write("/etc/tasklock/config.toml", f'url = "redis://redis.example.com"\n{hook}')
