#!/usr/bin/env python3
"""Checks short rounds on real servers. Needs an otherwise idle machine.

calm       the default comparison: time, disturbance, headline, pairs
neighbour  the same beside processes that take every core in bursts, for a third of the time
awake      the same beside processes that keep every core awake at idle priority
lengths    short rounds against three long trials, by percentiles over all messages and by rate

Other arguments go to `queuebench compare queues`.
"""

import argparse
import contextlib
import json
import multiprocessing
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PROGRAM = ROOT / os.environ.get("PROGRAMS", "target/release") / "queuebench"
LIMIT_S = 900
MAIN = [("steady-2k", "end_to_end_p95_us"), ("steady-10k", "end_to_end_p95_us"), ("saturation", "received_per_s")]


def occupy(case, core, seed, start):
    """Spins on one core until the limit, or until the script has gone. One seed gives all cores the same bursts."""
    os.sched_setaffinity(0, {core})
    if case == "awake":
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    lengths, at = random.Random(seed), start
    while at < start + LIMIT_S and multiprocessing.parent_process().is_alive():
        burst = lengths.uniform(1, 8)
        while time.monotonic() < at + burst:
            pass
        at += burst if case == "awake" else 3 * burst
        time.sleep(max(0, at - time.monotonic()))


@contextlib.contextmanager
def beside(case, seed):
    cores, start = os.sched_getaffinity(0) if case in ("neighbour", "awake") else [], time.monotonic()
    spinners = [multiprocessing.Process(target=occupy, args=(case, core, seed, start), daemon=True) for core in cores]
    for spinner in spinners:
        spinner.start()
    try:
        yield
    finally:
        for spinner in spinners:
            spinner.terminate()
            spinner.join()


def record(folder):
    return json.loads((folder / "result.json").read_text())


def compare(out, arguments):
    """Runs one comparison, which prints its answer, and returns its folder."""
    start = time.monotonic()
    command = ["timeout", "--foreground", "-k", "60", str(LIMIT_S), PROGRAM, "compare", "queues", "--out", out]
    if code := subprocess.run(command + arguments, check=False).returncode:
        sys.exit(code)
    folder = (out / "latest").resolve()
    run = record(folder)
    print(f"took {time.monotonic() - start:.0f} s, stolen CPU {run['environment'].get('cpu_stolen_share') or 0:.1%}")
    for subject in run["subjects"]:
        for name in subject["summary"]:
            phases = [phase for trial in subject["trials"] for phase in trial["phases"] if phase["name"] == name]
            found = [phase["extra"]["disturbance"] for phase in phases]
            medians = ", ".join(
                f"{signal} {statistics.median(one[signal + '_share'] or 0 for one in found):.1%}"
                for signal in ("foreign", "stolen", "hiccup")
            )
            disturbed = sum(one["disturbed"] for one in found)
            print(f"{subject['name']} {name}: {disturbed} of {len(found)} disturbed; medians: {medians}")
    return folder


def pairs(folder):
    main = (pair for pair in record(folder)["comparisons"] if (pair["phase"], pair["metric"]) in MAIN)
    return {f"{pair['a']} to {pair['b']}, {pair['phase']} {pair['metric']}": pair for pair in main}


def print_pairs(folder, reference):
    """Says of each pair that is twice apart in the reference whether the run decided it the same way."""
    found = pairs(folder)
    for name, calm in pairs(reference).items():
        if name in found and not 0.5 < calm["ratio"] < 2:
            pair = found[name]
            met = pair["verdict"] in ("better", "worse") and (pair["ratio"] > 1) == (calm["ratio"] > 1)
            print(f"{name}: {pair['ratio']:.3g}, reference {calm['ratio']:.3g}: {'decided' if met else 'MISSED'}")


def figures(folder):
    found = {}
    for subject in record(folder)["subjects"]:
        for phase, metric in MAIN:
            found[f"{subject['name']} {phase} median {metric}"] = subject["summary"][phase][metric]["median"]
    with tempfile.TemporaryDirectory() as out:
        export = [PROGRAM, "report", folder, "--format", "hgrm", "--out", out]
        subprocess.run(export, check=True, timeout=LIMIT_S, stdout=subprocess.DEVNULL)
        for path in sorted(Path(out).rglob("*end.hgrm")):
            name = str(path.relative_to(out).with_suffix(""))
            rows = [line.split() for line in path.read_text().splitlines()[2:] if not line.startswith("#")]
            for level in (0.5, 0.95, 0.99, 0.999) if "steady" in name else ():
                found[f"{name} p{level * 100:g}"] = next(float(row[0]) for row in rows if float(row[1]) >= level)
    return found


def print_lengths(short, long):
    of_long = figures(long)
    for name, value in figures(short).items():
        if of_long.get(name):
            print(f"{name}: short {value:.4g}, long {of_long[name]:.4g}, ratio {value / of_long[name]:.2f}")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False
    )
    parser.add_argument("case", choices=["calm", "neighbour", "awake", "lengths"])
    parser.add_argument("--runs", type=int, default=1, choices=range(1, 11), metavar="1..10")
    parser.add_argument("--calm", type=Path, metavar="RUN", help="the folder of a calm default run to compare with")
    parser.add_argument("--out", type=Path, default=ROOT / "reports/runs")
    options, arguments = parser.parse_known_args()
    calm = options.calm and options.calm.resolve()
    if calm and not (calm / "result.json").is_file():
        parser.error(f"--calm: {calm} is not a run's folder")
    sys.stdout.reconfigure(line_buffering=True)
    for seed in range(options.runs):
        if options.case == "lengths":
            # 21 short trials measure each open phase for as long as three long ones.
            short = calm or compare(options.out, ["--trials", "21", *arguments])
            print_lengths(short, compare(options.out, ["--profile", "long", "--trials", "3", *arguments]))
        else:
            with beside(options.case, seed):
                folder = compare(options.out, arguments)
            print_pairs(folder, calm or folder)


if __name__ == "__main__":
    main()
