"""Measure what each request for a semaphore costs Redis, in tasklock and in a plain sorted set.

The times come from the server's slow log, which records for how long each request has blocked the server."""

import contextlib
import re
import statistics
import subprocess
import time
from collections.abc import Iterator

from common import number, output

SAMPLES = 21
POLL_INTERVAL = 2  # seconds; see lib/retry.lua

# The usual semaphore, whose members are the holders' tokens, scored by the end of their leases.
SORTED_SET_ACQUIRE = (
    "local now = redis.call('TIME')[1] "
    "redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now) "
    "if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 0 end "
    "return redis.call('ZADD', KEYS[1], now + 3600, ARGV[1])"
)
SORTED_SET_RELEASE = "return redis.call('ZREM', KEYS[1], ARGV[1])"
SORTED_SET_FILL = "for i = 1, ARGV[1] do redis.call('ZADD', KEYS[1], '+inf', i) end"


class Pool:
    """A semaphore on an otherwise empty server."""

    def __init__(self, binary: str, port: str, slots: int) -> None:
        self.binary = binary
        self.port = port
        self.slots = slots
        self.lock = ["--url", f"redis://127.0.0.1:{port}", "--name", "pool"]

    def cli(self, *command: str) -> str:
        return output("redis-cli", "-p", self.port, *command)

    def run(self, *options: str) -> list[str]:
        return [self.binary, "-q", *self.lock, "--slots", str(self.slots), *options, "true"]

    def take_slot(self) -> str:
        """Return the token."""
        return output(self.binary, "acquire", *self.lock, "--slots", str(self.slots), "--ttl", "1h").split()[0]

    def script_times(self) -> list[tuple[float, str]]:
        """Return the milliseconds and the arguments of each script since the last call, oldest first."""
        log = self.cli("SLOWLOG", "GET", "100000")
        self.cli("SLOWLOG", "RESET")

        # Each entry begins with its number, its time, and how long it took.
        _, *parts = re.split(r"^\d+\n\d{10}\n(\d+)\n", log, flags=re.MULTILINE)
        entries = zip(parts[::2], parts[1::2], strict=True)
        return [(int(micros) / 1000, command) for micros, command in entries if command.startswith("EVAL")][::-1]

    def medians(self, *commands: list[str], code: int = 0) -> list[float]:
        """Repeat the commands, and return the median time of each of their requests."""
        samples = []
        # The first round loads the scripts.
        for _ in range(SAMPLES + 1):
            for command in commands:
                if subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode != code:
                    raise SystemExit(f"unexpected exit code of {command}")
            samples.append([took for took, _ in self.script_times()])

        usual_length = statistics.mode(map(len, samples))
        usual = [sample for sample in samples[1:] if len(sample) == usual_length]
        return [statistics.median(times) for times in zip(*usual, strict=True)]

    @contextlib.contextmanager
    def waiters(self, count: int) -> Iterator[None]:
        wanted = int(self.cli("ZCARD", "{task_lock:pool}:queue")) + count
        runs = [subprocess.Popen(self.run("--wait", "1h"), stderr=subprocess.DEVNULL) for _ in range(count)]
        try:
            while int(self.cli("ZCARD", "{task_lock:pool}:queue")) < wanted:
                time.sleep(0.1)
            yield
        finally:
            for run in runs:
                run.terminate()
                run.wait()


def poll_times(pool: Pool) -> tuple[float, float]:
    """Return the median time of a poll by the first waiter, and by the waiters behind it."""
    with pool.waiters(1):
        first_id = pool.cli("ZRANGE", "{task_lock:pool}:queue", "0", "0")
        with pool.waiters(4):
            time.sleep(1)
            pool.script_times()
            time.sleep(SAMPLES * POLL_INTERVAL)
            polls = pool.script_times()

    by_first = [took for took, command in polls if first_id in command]
    by_others = [took for took, command in polls if first_id not in command]
    return statistics.median(by_first), statistics.median(by_others)


def measure(binary: str, port: str, slots: int) -> str:
    pool = Pool(binary, port, slots)
    pool.cli("FLUSHALL")
    tokens = [pool.take_slot() for _ in range(slots)]
    pool.cli("EVAL", SORTED_SET_FILL, "1", "set", str(slots - 1))
    pool.cli("CONFIG", "SET", "slowlog-max-len", "100000")
    pool.cli("CONFIG", "SET", "slowlog-log-slower-than", "0")

    times: dict[str, float] = {}
    times["poll of the first waiter"], times["other polls"] = poll_times(pool)
    times["giving up"] = pool.medians(pool.run("--wait", "100ms"), code=75)[-1]
    times["skip"], times["search for ancestors"] = pool.medians(pool.run(), code=75)

    # Free slot 0, because a release has to look further if that slot has no holder.
    output(binary, "release", *pool.lock, "--token", tokens[0])
    times["acquire"], times["release"] = pool.medians(pool.run())

    script = ["redis-cli", "-p", port, "EVAL"]
    times["sorted set: acquire"], times["sorted set: release"] = pool.medians(
        [*script, SORTED_SET_ACQUIRE, "1", "set", "token", str(slots)],
        [*script, SORTED_SET_RELEASE, "1", "set", "token"],
    )

    pool.cli("CONFIG", "SET", "slowlog-log-slower-than", "10000")
    pool.cli("FLUSHALL")
    return ", ".join(f"{request} {number(took)} ms" for request, took in times.items())
