"""The locks that benches/speed compares."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import NamedTuple

from common import (
    Process,
    can_measure,
    etcd_server,
    free_port,
    output,
    redis_server,
    require,
)

TIMEOUT_AND_CHRONIC = ["timeout", "2h", "chronic"]


class Lock(NamedTuple):
    """How to run a command under a lock, and to wait for it if another run holds the lock."""

    run: list[str]
    # The same, and the command also gets a time limit, and is silent unless it fails.
    limited: list[str]
    wait: list[str]
    count_waiters: Callable[[], int]
    # How to run it under another lock, and the exit code if a run holds that one. Zero: it would wait.
    hold: list[str]
    refused: int


def file_waiters(path: str) -> int:
    """Count the processes that wait for a lock on this file."""
    inode = f":{os.stat(path).st_ino} "
    locks = pathlib.Path("/proc/locks").read_text().splitlines()
    return sum("->" in lock and inode in lock for lock in locks)


def flock(directory: str) -> Lock:
    path = f"{directory}/flock.lock"
    hold = ["flock", "-n", f"{path}-held"]
    run = ["flock", path]
    return Lock(run, [*run, *TIMEOUT_AND_CHRONIC], run, lambda: file_waiters(path), hold, 1)


def tasklock(binary: str, name: str, url: str, count_waiters: Callable[[], int]) -> Lock:
    run = [binary, "--quiet", "--url", url, "--name", name]
    limited = [*run, "--max-runtime", "2h", "--output-on-failure"]
    return Lock(run, limited, [*run, "--wait", "10m"], count_waiters, [*run[:-1], f"{name}-held"], 75)


def tasklock_in_files(binary: str) -> Lock:
    name, directory = os.path.basename(binary), f"{binary}.locks"
    os.mkdir(directory)

    def count_waiters() -> int:
        # Each waiter has a ticket file.
        return len(list(pathlib.Path(directory).glob(f"{name}.wait.*")))

    return tasklock(binary, name, f"local:{directory}", count_waiters)


def tasklock_in_redis(binary: str, port: str) -> Lock:
    name = os.path.basename(binary)
    queue = ["redis-cli", "-p", port, "ZCARD", f"{{task_lock:{name}}}:queue"]
    return tasklock(binary, name, f"redis://127.0.0.1:{port}", lambda: int(output(*queue)))


def etcdctl(port: str) -> Lock:
    client = ["etcdctl", "--endpoints", f"127.0.0.1:{port}"]
    lock = [*client, "lock", "bench", "--"]
    # Each run has a key, the holder, too.
    keys = [*client, "get", "--prefix", "--keys-only", "bench/"]
    return Lock(lock, [*lock, *TIMEOUT_AND_CHRONIC], lock, lambda: len(output(*keys).split()) - 1, lock, 0)


@contextlib.contextmanager
def locks(builds: dict[str, str], directory: str) -> Iterator[dict[str, Lock]]:
    """Start the servers, and return the locks by their name in the table.

    `builds` has what to add to that name for each build of tasklock, and its path. Its locks are named
    after its file, so that no build reads the records of another."""
    require("flock")
    found = {"flock": flock(directory)}
    for suffix, binary in builds.items():
        found[f"tasklock, local files{suffix}"] = tasklock_in_files(binary)
    with contextlib.ExitStack() as stack:
        if can_measure("tasklock on Redis", "redis-server", "redis-cli"):
            port = free_port()
            stack.enter_context(redis_server(port))
            for suffix, binary in builds.items():
                found[f"tasklock, Redis on the same host{suffix}"] = tasklock_in_redis(binary, port)
        if can_measure("etcdctl lock", "etcd", "etcdctl"):
            port = free_port()
            stack.enter_context(etcd_server(port))
            found["etcdctl lock"] = etcdctl(port)
        yield found


@contextlib.contextmanager
def held(lock: list[str]) -> Iterator[Process]:
    """Hold a lock until the block ends."""
    with tempfile.TemporaryDirectory() as directory:
        # etcdctl gives its command no stdin, so a named pipe has to end it.
        end = f"{directory}/end"
        os.mkfifo(end)
        command = [*lock, "sh", "-c", 'echo; cat "$0"', end]
        holder = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        if not holder.stdout.readline():
            raise SystemExit(f"{lock[0]} failed")
        try:
            yield holder
        finally:
            open(end, "w").close()
            holder.communicate()
