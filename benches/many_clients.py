#!/usr/bin/env python3
"""Measures what many clients cost us. Needs Linux and an otherwise idle machine.

cost      threads, memory, open files and idle CPU of a trial, by its number of topics
latency   our p95 with 512 consumers of Redis, in turns with a bare client on one thread

    cargo build --release --bin queuebench --example bare_consumers
"""

import argparse
import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

PROGRAMS = Path(os.environ.get("PROGRAMS", "target/release"))
QUEUEBENCH = str(PROGRAMS / "queuebench")
LOAD_S = 6
LIMIT_S = 600


@dataclass
class Reading:
    at_s: float
    threads: int
    kib: int
    files: int
    cpu_s: float


@contextlib.contextmanager
def server(name: str) -> Iterator[str]:
    """Yields the value of `--at`."""
    command = [QUEUEBENCH, "up", name, "--via", "native"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            found = re.search(r"\S*127\.0\.0\.1:\d+\S*", process.stdout.readline() if process.stdout else "")
            if not found:
                sys.exit(f"error: {name} did not start")
            yield f"{name}={found[0]}"
        finally:
            process.send_signal(signal.SIGINT)


def start(at: str, rate: int, flags: str, folder: str) -> subprocess.Popen[bytes]:
    profile = Path(folder, "load.toml")
    profile.write_text(
        "name = 'many'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '256B'\n"
        f"phase = [{{ name = 'load', model = 'open', rate = '{rate}/s', duration = '{LOAD_S}s' }}]"
    )
    command = [QUEUEBENCH, "compare", "queues", "--backends", at.split("=")[0], "--at", at, "--profile", str(profile)]
    command += ["--out", folder, *flags.split()]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def finish(run: subprocess.Popen[bytes], folder: str) -> float:
    """Returns the p95 in microseconds."""
    if code := run.wait(LIMIT_S):
        sys.exit(f"error: exit code {code} of {run.args!r}")
    trial = json.loads(Path(folder, "latest/result.json").read_text())["subjects"][0]["trials"][0]
    return float(trial["phases"][0]["end_to_end_us"]["p95"])


def read_trial(runner: int) -> Reading | None:
    """Reads the process of the runner's trial, if its producers have started."""
    with contextlib.suppress(OSError, TypeError):
        for child in " ".join(it.read_text() for it in Path(f"/proc/{runner}/task").glob("*/children")).split():
            process = Path("/proc", child)
            tasks = list((process / "task").iterdir())
            is_trial = "calibration" not in (process / "cmdline").read_text()
            if is_trial and any((task / "comm").read_text().startswith("producer") for task in tasks):
                kib = int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 1024
                cpu_s = sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9
                return Reading(time.monotonic(), len(tasks), kib, len(os.listdir(process / "fd")), cpu_s)
    return None


def cost(at: str, topics: int) -> None:
    """Each topic has one producer and two consumers. The figures are from the calmest three seconds of the load."""
    with tempfile.TemporaryDirectory() as folder:
        begin, readings = time.monotonic(), []
        run = start(at, 20, f"--topics {topics} --consumers 2", folder)
        while run.poll() is None and time.monotonic() < begin + LIMIT_S:
            readings += [it for it in [read_trial(run.pid)] if it]
            time.sleep(1)
        finish(run, folder)
    readings = [it for it in readings if it.files >= 0.98 * max(other.files for other in readings)]
    a, b = min(
        zip(readings, readings[3:], strict=False),
        key=lambda pair: (pair[1].cpu_s - pair[0].cpu_s) / (pair[1].at_s - pair[0].at_s),
    )
    print(
        f"{at.split('=')[0]}, {3 * topics} clients: {b.threads} threads, {b.kib / 1024:.0f} MiB, {b.files} files, "
        f"{(b.cpu_s - a.cpu_s) / (b.at_s - a.at_s):.1%} of a core; "
        f"{time.monotonic() - begin - LOAD_S:.0f} s beside the load",
        flush=True,
    )


def latency(at: str, groups: int, rate: int, pairs: int) -> None:
    consumers, ours, bare = 512 // groups, [], []
    for _ in range(pairs):
        with tempfile.TemporaryDirectory() as folder:
            ours.append(finish(start(at, rate, f"--groups {groups} --consumers {consumers}", folder), folder))
        words = [PROGRAMS / "examples/bare_consumers", re.split("[=/]", at)[-1], groups, consumers, rate, LOAD_S]
        bare.append(float(subprocess.check_output(list(map(str, words)), timeout=LIMIT_S)))
    ratios = sorted(a / b for a, b in zip(ours, bare, strict=True))
    print(
        f"{groups} groups of {consumers} at {rate}/s: p95 {statistics.median(ours):.0f} µs, "
        f"bare {statistics.median(bare):.0f} µs, "
        f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("case", choices=["cost", "latency"])
    parser.add_argument("--servers", nargs="+", default=["nats", "redis", "rabbitmq"])
    parser.add_argument("--topics", nargs="+", type=int, default=[8, 256, 1333])
    parser.add_argument("--pairs", type=int, default=5)
    options = parser.parse_args()
    for name in options.servers if options.case == "cost" else ["redis"]:
        with server(name) as at:
            if options.case == "cost":
                for topics in options.topics:
                    cost(at, topics)
            else:
                latency(at, 64, 100, options.pairs)
                latency(at, 1, 1000, options.pairs)


if __name__ == "__main__":
    main()
