"""Holds the figures of the portable side against arithmetic, and against those of the side for Linux.

Usage: portable_figures.py LINUX_PROGRAM PORTABLE_PROGRAM. It needs a calm machine.
"""

import json
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

PAIRS = 5
TOLERANCE = 0.1
WORK_US = 20_000
# A job comes every 10 ms and takes 20 ms. With eight workers none waits, so each takes its work and little more.
JOBS = f"--backends memory --rate 100/s --work {WORK_US}us --consumers 8 --duration 3s"
# Large messages give the server much work for each wake-up, so the pacer's rhythm hardly changes its cost.
SERVER = "--backends redis --via native --durability volatile --rate 1000/s --payload 64KiB --duration 5s"
# Large messages would leave the peak of memory to chance.
LIGHT = "--backends redis --via native --rate 200/s --duration 2s"


def figures(program: str) -> dict[str, float]:
    def trial(flags: str) -> str:
        with tempfile.TemporaryDirectory() as out:
            command = [program, "compare", "queues", "--trials", "1", "--out", out, *flags.split()]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=300)
            return (Path(out) / "latest/result.json").read_text()

    jobs, server, light = (json.loads(trial(flags))["subjects"][0]["trials"][0] for flags in (JOBS, SERVER, LIGHT))
    return {
        "p95 of a job in µs": jobs["phases"][-1]["end_to_end_us"]["p95"],
        "the server's CPU in µs": server["resources"]["subject"]["cpu_us_per_message"],
        "the server's memory": light["resources"]["subject"]["rss_peak_bytes"],
        "our memory": light["resources"]["harness"]["rss_peak_bytes"],
    }


def main(linux: str, portable: str) -> int:
    pairs = [(figures(linux), figures(portable)) for _ in range(PAIRS)]
    ratios = {name: [ours[name] / theirs[name] for theirs, ours in pairs] for name in pairs[0][0]}
    ratios["p95 of a job, to its work"] = [ours["p95 of a job in µs"] / WORK_US for _, ours in pairs]
    for name, values in ratios.items():
        print(f"{statistics.median(values):.3f} ({min(values):.3f} to {max(values):.3f})  {name}")
    return int(any(abs(statistics.median(values) - 1) > TOLERANCE for values in ratios.values()))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
