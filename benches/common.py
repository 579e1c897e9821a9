"""Programs, servers and tables that the benchmarks share."""

import argparse
import contextlib
import importlib.util
import json
import os
import pathlib
import platform
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager

ROOT = pathlib.Path(__file__).resolve().parent.parent

Process = subprocess.Popen[str]
Server = AbstractContextManager[Process]


def missing(*names: str) -> list[str]:
    """Return which of these programs are not installed. redis-py is a Python module."""

    def is_installed(name: str) -> bool:
        return bool(importlib.util.find_spec("redis") if name == "redis-py" else shutil.which(name))

    return [name for name in names if not is_installed(name)]


def require(*names: str) -> None:
    if absent := missing(*names):
        raise SystemExit(f"please install {', '.join(absent)}")


def can_measure(row: str, *needs: str) -> bool:
    """Say so if a row is left out of the table."""
    if absent := missing(*needs):
        print(f"without {row}: {', '.join(absent)} not found", file=sys.stderr)
    return not absent


def build(*target: str) -> str:
    """Build tasklock as it is shipped, or an example, and return its path."""
    options = ["--release", "--locked", "--config", "packaging/static.toml", "--quiet", "--message-format", "json"]
    command = ["cargo", "build", *options, *target]
    messages = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return next(filter(None, (json.loads(message).get("executable") for message in messages)))


def scratch() -> tempfile.TemporaryDirectory[str]:
    """Create a directory on a disk. /tmp may be in memory."""
    target = ROOT / "target"
    target.mkdir(exist_ok=True)
    return tempfile.TemporaryDirectory(dir=target)


def free_port() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return str(probe.getsockname()[1])


@contextlib.contextmanager
def server(command: list[str], ready: str) -> Iterator[Process]:
    """Run a server, from the moment when it logs `ready`."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        if not any(ready in line for line in process.stdout):
            raise OSError(f"{command[0]} did not start")
        # A server whose log fills the pipe would stop.
        threading.Thread(target=process.stdout.read, daemon=True).start()
        yield process
    finally:
        process.kill()
        process.wait()


def redis_server(port: str) -> Server:
    command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
    return server(command, "Ready to accept connections")


@contextlib.contextmanager
def etcd_server(port: str) -> Iterator[Process]:
    url = f"http://127.0.0.1:{port}"
    with scratch() as directory:
        command = ["etcd", "--data-dir", directory, "--listen-peer-urls", "http://127.0.0.1:0"]
        command += ["--listen-client-urls", url, "--advertise-client-urls", url]
        with server(command, "ready to serve client requests") as process:
            yield process


def cpu_time(process: Process) -> float:
    """Return for how many seconds the main thread of a process has worked."""
    return int(pathlib.Path(f"/proc/{process.pid}/schedstat").read_text().split()[0]) / 1e9


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True).strip()


def parser(description: str, rounds: int) -> argparse.ArgumentParser:
    options = argparse.ArgumentParser(description=description)
    options.add_argument("--rounds", "--runs", type=int, default=rounds, help="default: %(default)s")
    options.add_argument("--tasklock", metavar="PATH", help="measure this build, instead of building one")
    options.add_argument("--other", action="append", default=[], metavar="PATH", help="another build to compare with")
    return options


def install(options: argparse.Namespace, directory: str) -> dict[str, str]:
    """Return the builds to measure, by what to add to their names in the table.

    A copy, as a package manager writes it, is mapped in larger pieces than a linked file."""
    builds = {"": shutil.copy(options.tasklock or build(), f"{directory}/tasklock")}
    for index, path in enumerate(options.other):
        builds[f", {os.path.basename(path)}"] = shutil.copy(path, f"{directory}/other-{index}")
    return builds


def number(value: float) -> str:
    """Round to about three digits."""
    return f"{value:.{2 if value < 10 else 1 if value < 100 else 0}f}"


def print_table(header: list[str], rows: Iterable[list[str]]) -> None:
    """Print a table in the form that docs/comparison.md has."""

    def line(cells: list[str]) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)

    print(line(["", *header]))
    print("|---" * (len(header) + 1) + "|")
    for row in rows:
        print(line(row))


def version(program: str) -> str:
    numbers = re.findall(r"[0-9]+(?:[.][0-9]+)+", output(program, "--version"))
    return numbers[0]


def print_machine() -> None:
    """Print what the figures depend on."""
    processor = re.search("model name\t: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
    name = processor[1] if processor else platform.machine()
    software = [f"Linux {platform.release().split('-')[0]}"]
    if not missing("redis-server"):
        software.append(f"Redis {version('redis-server')} (in memory)")
    if not missing("etcd"):
        software.append(f"etcd {version('etcd')} (on a disk)")
    print(f"\nMeasured on {os.cpu_count()} cores ({name}), with {', '.join(software)}.")
