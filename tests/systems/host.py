"""Hosts with processes and files of their own. They share a network, a Redis server and the directory /srv."""

import os
import pathlib
import re
import signal
import subprocess
import time
from collections.abc import Callable

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAMS = ROOT / "target/systems"
JOB = pathlib.Path(__file__).with_name("job")

# A host has the files of this machine, and can change them for itself.
ENTER = """
mount -t tmpfs tmpfs /mnt
mkdir /mnt/changes /mnt/work /mnt/root
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/changes,workdir=/mnt/work /mnt/root
cd /mnt/root
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount --rbind /sys sys
mount --rbind /dev dev
for own in dev/shm run tmp; do mount -t tmpfs -o mode=1777 tmpfs $own; done
mount --bind /srv srv
mkdir -p ".$1"
mount --bind -o ro "$1" ".$1"
cp "$1"/target/debug/tasklock usr/bin
mkdir -p etc/tasklock
echo 'url = "redis://redis.example.com"' >etc/tasklock/config.toml
cp srv/hosts etc/hosts
# Nomad runs jobs as nobody. With the same IDs, this machine's nobody could take them over and reach root.
sed -i s/65534/65533/g etc/passwd etc/group
hostname "$0"
echo "$0" >etc/hostname
pivot_root . mnt
umount -l /mnt
cd /
touch /run/ready
shift
exec "$@"
"""
# The first process has to reap orphans.
INIT = ("sh", "-c", "sleep infinity & wait")


class Host:
    def __init__(self, name: str, *init: str) -> None:
        namespaces = ["--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child"]
        self.name = name
        self.process = subprocess.Popen(["unshare", *namespaces, "sh", "-ec", ENTER, name, str(ROOT), *(init or INIT)])
        wait_for("a host", lambda: child(self.process) or self.has_ended())
        self.pid = child(self.process)
        # Its files, seen from outside
        self.root = pathlib.Path(f"/proc/{self.pid}/root")
        wait_for("the files of a host", lambda: (self.root / "run/ready").exists() or self.has_ended())

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def start(self, *command: str, **options: object) -> subprocess.Popen[str]:
        enter = ["nsenter", "--target", self.pid, "--all", "--root", "--wd"]
        return subprocess.Popen([*enter, *command], text=True, **options)

    def run(self, *command: str, check: bool = True) -> str:
        process = self.start(*command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = process.communicate(timeout=120)
        if check and process.returncode:
            raise AssertionError(f"{' '.join(command)}: exit {process.returncode}\n{output}")
        return output

    def crash(self) -> None:
        self.process.kill()
        self.process.wait()

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def install_job(self, path: str) -> None:
        """Install a program that writes to the journal what it does."""
        self.write(path, JOB.read_text(), 0o755)


def child(process: subprocess.Popen[str]) -> str:
    """Return the pid of the program that unshare or nsenter has started, or "" if it is not running."""
    if process.returncode is not None:
        return ""
    return pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().strip()


def kill(process: subprocess.Popen[str]) -> None:
    if process.poll() is None:
        os.kill(int(child(process)), signal.SIGKILL)
        process.wait()


def wait_for(what: str, condition: Callable[[], object], seconds: float = 30) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds:g} s for {what}")
        time.sleep(0.05)


def blocks(page: str, heading: str) -> list[str]:
    """Return the code blocks below this heading."""
    section = (ROOT / page).read_text().split(f"# {heading}\n", 1)[1]
    section = re.split(r"^##", section, maxsplit=1, flags=re.MULTILINE)[0]
    return re.findall(r"^```\w*\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
