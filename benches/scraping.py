#!/usr/bin/env python3
"""Runs one load in turns without `--metrics` and under scrapes, and prints the ratio of their p95 with its interval."""

import argparse
import json
import math
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

# Student's t for 95%, at the fewest pairs that it holds for.
T_95 = {5: 2.78, 10: 2.26, 20: 2.09, 30: 2.05}


def scrape_until_end(run: subprocess.Popen[str], interval_s: float) -> int:
    """Returns the number of scrapes."""
    assert run.stderr is not None
    lines = (line.split()[-1] for line in run.stderr if line.startswith("serving metrics at "))
    url = next(lines, None)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    scrapes = 0
    while url and run.poll() is None:
        try:
            with opener.open(url, timeout=10) as response:
                response.read()
        except OSError:
            break
        scrapes += 1
        time.sleep(interval_s)
    return scrapes


def p95_us(options: argparse.Namespace, is_scraped: bool) -> float:
    with tempfile.TemporaryDirectory() as folder:
        command = [options.program, "compare", "queues", "--backends", options.backend, "--rate", options.rate]
        command += ["--duration", options.duration, "--trials", "1", "--require", "all", "--out", folder]
        if is_scraped:
            command += ["--metrics", "127.0.0.1:0"]
        run = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        scrapes = scrape_until_end(run, options.interval) if is_scraped else 0
        said = run.communicate()[1]
        if run.returncode or (is_scraped and scrapes < 2):
            sys.exit(f"{said}error: the run ended with exit code {run.returncode} after {scrapes} scrapes")
        trial = json.loads(Path(folder, "latest/result.json").read_text())["subjects"][0]["trials"][0]
        return float(next(phase for phase in trial["phases"] if phase["measured"])["end_to_end_us"]["p95"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", default="target/release/queuebench")
    parser.add_argument("--backend", default="memory", help="the memory queue has the lowest latency to add to")
    parser.add_argument("--rate", default="10k/s")
    parser.add_argument("--duration", default="3s")
    parser.add_argument("--pairs", type=int, default=10)
    parser.add_argument("--interval", type=float, default=1.0, help="seconds between two scrapes")
    options = parser.parse_args()
    if options.pairs < min(T_95):
        parser.error(f"--pairs: want at least {min(T_95)}")
    logarithms = []
    for pair in range(options.pairs):
        order = (False, True) if pair % 2 == 0 else (True, False)
        p95 = {is_scraped: p95_us(options, is_scraped) for is_scraped in order}
        print(f"end-to-end p95: {p95[False]:.1f} µs without, {p95[True]:.1f} µs scraped", flush=True)
        logarithms.append(math.log(p95[True] / p95[False]))
    t = min(value for pairs, value in T_95.items() if pairs <= options.pairs)
    mean = statistics.mean(logarithms)
    margin = t * statistics.stdev(logarithms) / math.sqrt(options.pairs)
    low, high = math.exp(mean - margin), math.exp(mean + margin)
    print(f"scraped / without: {math.exp(mean):.3f} (95% interval {low:.3f} to {high:.3f})")


if __name__ == "__main__":
    main()
