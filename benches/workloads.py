#!/usr/bin/env python3
"""Divides the CPU time that eight workloads cost us by that of one, at the same total rate. The two take turns.

cargo build --release
"""

import json
import os
import statistics
import subprocess
import tempfile
from pathlib import Path

QUEUEBENCH = Path(os.environ.get("PROGRAMS", "target/release")).resolve() / "queuebench"
WORKLOADS = 8
PAIRS = 3
CASES = [("null", 800), ("null", 8_000), ("nats", 8_000), ("null", 80_000)]
LIMIT_S = 300


def profile(workloads: int, total_per_s: int) -> str:
    if workloads == 1:
        tables = "workload.payload = '256B'\n"
        rate = f"rate = '{total_per_s}/s'"
    else:
        names = [f"w{number}" for number in range(workloads)]
        tables = "".join(f"workloads.{name}.payload = '256B'\n" for name in names)
        each = ", ".join(f"{name} = '{total_per_s // workloads}/s'" for name in names)
        rate = f"rates = {{ {each} }}"
    return f"name = 'cost'\ntrials = 1\n{tables}[[phase]]\nname = 'steady'\nmodel = 'open'\n{rate}\nduration = '3s'\n"


def cpu_s(backend: str, workloads: int, total_per_s: int) -> float:
    """Runs the load, and returns the CPU time of all processes that sent and received it."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "cost.toml").write_text(profile(workloads, total_per_s))
        command = [str(QUEUEBENCH), "compare", "queues", "--profile", "cost.toml", "--backends", backend]
        subprocess.run([*command, "--via", "native"], cwd=folder, capture_output=True, check=True, timeout=LIMIT_S)
        run = Path(folder, "reports/runs/latest")
        total_s = 0.0
        for path in list(run.glob("points/*/result.json")) or [run / "result.json"]:
            trial = json.loads(path.read_text())["subjects"][0]["trials"][0]
            total_s += trial["resources"]["harness"]["cpu_s"]
        return total_s


def main() -> None:
    print("| system | messages/s in all | eight ÷ one |\n|---|--:|--:|")
    for backend, per_s in CASES:
        ratios = [cpu_s(backend, WORKLOADS, per_s) / cpu_s(backend, 1, per_s) for _ in range(PAIRS)]
        spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"| `{backend}` | {per_s:,} | {statistics.median(ratios):.2f} ({spread}) |", flush=True)


if __name__ == "__main__":
    main()
