"""docs/scheduled-jobs.md, Once a night and /etc/cron.daily: two hosts, whose users see only mails."""

import itertools
import pathlib
import re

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
    def __init__(self) -> None:
        self.host = Host("server")
        self.hosts = {name: Host(name) for name in ["web1", "web2"]}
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
        return run


class Anacron(Hosts):
    """It runs the scripts in /etc/cron.daily."""

    def start(self) -> str:
        name = next(self.names)
        self.hosts[name].write(
            "/etc/cron.daily/zz-backup", blocks("docs/scheduled-jobs.md", "`/etc/cron.daily`")[0], 0o755
        )
        pathlib.Path(f"/srv/mail-{name}").unlink(missing_ok=True)
        self.daemons[name] = self.hosts[name].start("anacron", "-dfnq", "cron.daily")
        return name

    def state(self, run: str) -> str:
        if self.daemons[run].poll() is None:
            return "running"
        return self.read_mail(run)
