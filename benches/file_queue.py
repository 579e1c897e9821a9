"""Measure a long queue for one lock file, for benches/scale."""

import itertools
import os
import pathlib
import shutil
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import NamedTuple

from common import ROOT
from locks import Lock, held

# How long the waiters may take to join the queue.
QUEUE_SECONDS = 300
# For how long the CPU time of the waiters is measured.
IDLE_SECONDS = 4


class Queue(NamedTuple):
    # The mean time from the start of one command to the start of the next, in milliseconds.
    handover: float
    # The median of the same times among the first 100 waiters, for which the queue is longest.
    early_handover: float
    # The CPU time that all waiters together use while they wait, as a share of one core.
    cores: float

    def __str__(self) -> str:
        return (
            f"handover {self.early_handover:.2f} ms at first (median), {self.handover:.2f} ms overall (mean), "
            f"{self.cores:.1%} of a core while they wait"
        )


def cpu_seconds(pids: list[int]) -> float:
    """Return for how long all threads of these processes have worked."""
    threads = (path for pid in pids for path in pathlib.Path(f"/proc/{pid}/task").iterdir())
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def measure(lock: Lock, count: int, options: Callable[[int], list[str]]) -> Queue:
    """Let a queue build up behind a holder, then end the holder. Each waiter gets the `options` for its number."""
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile() as times:
        child = f"{directory}/child"
        subprocess.run(["cc", "-O2", "-nostartfiles", "-static", "-o", child, ROOT / "benches/child.c"], check=True)

        waiters: list[subprocess.Popen[bytes]] = []
        try:
            with held(lock.run):
                program, *arguments = lock.wait
                for number in range(count):
                    command = [shutil.which(program) or program, *arguments, *options(number), child]
                    waiters.append(subprocess.Popen(command, stdout=times))
                wait_for_queue(lock, count)

                pids = [waiter.pid for waiter in waiters]
                start, before = time.perf_counter(), cpu_seconds(pids)
                time.sleep(IDLE_SECONDS)
                elapsed = time.perf_counter() - start
                cores = (cpu_seconds(pids) - before) / elapsed

            if any(waiter.wait() for waiter in waiters):
                raise SystemExit(f"{os.path.basename(program)} failed")
        finally:
            for waiter in waiters:
                waiter.kill()

        times.seek(0)
        starts = [seconds * 1e3 + nanos / 1e6 for seconds, nanos in struct.iter_unpack("qq", times.read())]

    assert len(starts) == count, "each command runs once"
    handovers = [after - before for before, after in itertools.pairwise(starts)]
    return Queue(statistics.mean(handovers), statistics.median(handovers[:100]), cores)


def wait_for_queue(lock: Lock, count: int) -> None:
    deadline = time.monotonic() + QUEUE_SECONDS
    while lock.count_waiters() < count:
        if time.monotonic() > deadline:
            raise SystemExit(f"{lock.run[0]}: only {lock.count_waiters()} of {count} runs are waiting")
        time.sleep(0.2)
