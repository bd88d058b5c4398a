#!/usr/bin/env python3
"""Loads one nginx with `queuebench load --url`, k6 and oha in turns. The server has one core, and the load the other.

cargo build --release; k6, oha and nginx must be on the PATH
"""

import getpass
import grp
import json
import os
import resource
import socket
import statistics
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

QUEUEBENCH = Path(os.environ.get("PROGRAMS", "target/release")).resolve() / "queuebench"
ROUNDS = 3
SECONDS = 6
# Each tool also runs for so long, and that cost is subtracted. So neither a start nor a report counts.
SHORT_SECONDS = 1
# Each rate with further flags of ours. With that slack, one wake-up sends the requests of a millisecond.
STEADY: list[tuple[int, list[str]]] = [(1_000, []), (10_000, []), (10_000, ["--set", "pacing_slack=1ms"])]
CONNECTIONS = 64
GROWTH = 1.25
LIMIT_S = 120
BODY = '{"order_id": "1234567890123456", "total": 12.5}'

NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; user USER;
events { worker_connections 4096; }
http {
    access_log off; keepalive_requests 100000000;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server { listen 127.0.0.1:PORT backlog=4096; return 202; }
}
"""
K6 = """import http from 'k6/http';
export const options = { discardResponseBodies: true };
export default function () { http.post(__ENV.URL, __ENV.BODY, { headers: { 'Content-Type': 'application/json' } }); }
"""


def run(folder: Path, *command: object) -> tuple[str, float]:
    """Runs a tool on the load's core. Returns its output, and the CPU time of all its processes."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    pinned = ["taskset", "-c", "0", *map(str, command)]
    done = subprocess.run(pinned, cwd=folder, capture_output=True, text=True, check=False, timeout=LIMIT_S)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode != 0:
        raise SystemExit(f"{command[0]} failed: {done.stdout}{done.stderr}")
    return done.stdout, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def queuebench(folder: Path, url: str, per_s: int, seconds: int, *flags: str) -> tuple[Any, float]:
    """Returns the trial, and the CPU time."""
    load = ["--url", url, "--message", "order.json", "--rate", f"{per_s}/s", "--duration", f"{seconds}s"]
    _, cpu_s = run(folder, QUEUEBENCH, "load", *load, *flags)
    return json.loads((folder / "reports/runs/latest/result.json").read_text())["subjects"][0]["trials"][0], cpu_s


def our_cpu_s(folder: Path, url: str, per_s: int, seconds: int, *flags: str) -> float:
    trial, cpu_s = queuebench(folder, url, per_s, seconds, *flags)
    if trial["delivery"]["acknowledged"] != per_s * seconds:
        raise SystemExit(f"not all requests were accepted: {trial['delivery']}")
    return cpu_s


def oha_cpu_s(folder: Path, url: str, per_s: int, seconds: int) -> float:
    load = ["-q", per_s, "-n", per_s * seconds, "-c", CONNECTIONS, "--latency-correction"]
    return run(folder, "oha", "--no-tui", *load, "-m", "POST", "-T", "application/json", "-d", BODY, url)[1]


def k6_per_s(folder: Path, url: str) -> float:
    load = ["--vus", CONNECTIONS, "--duration", f"{SECONDS}s", "-e", f"URL={url}", "-e", f"BODY={BODY}"]
    run(folder, "k6", "run", "--quiet", "--no-usage-report", "--summary-export", "k6.json", *load, "k6.js")
    return float(json.loads((folder / "k6.json").read_text())["metrics"]["http_reqs"]["rate"])


def our_highest_per_s(folder: Path, url: str, first_per_s: float) -> float:
    """Raises the rate until a request is not accepted, or the p95 from the due time exceeds 100 ms."""
    highest, per_s = 0, int(first_per_s)
    while True:
        trial, _ = queuebench(folder, url, per_s, SECONDS)
        is_whole = trial["delivery"]["acknowledged"] == per_s * SECONDS
        if not is_whole or trial["phases"][0]["response_us"]["p95"] > 100_000:
            return highest
        highest, per_s = per_s, int(per_s * GROWTH)


def print_row(what: str, pairs: list[tuple[float, float]]) -> None:
    ratios = [ours / theirs for ours, theirs in pairs]
    ours, theirs = (statistics.median(figures) for figures in zip(*pairs, strict=True))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"| {what} | {ours:,.0f} | {theirs:,.0f} | {statistics.median(ratios):.2f} ({spread}) |", flush=True)


def compare(folder: Path, url: str) -> None:
    print("| | queuebench | the other | ratio |\n|---|--:|--:|--:|")
    for per_s, flags in STEADY:
        pairs = []
        for _ in range(ROUNDS):
            ours = our_cpu_s(folder, url, per_s, SECONDS, *flags) - our_cpu_s(folder, url, per_s, SHORT_SECONDS, *flags)
            theirs = oha_cpu_s(folder, url, per_s, SECONDS) - oha_cpu_s(folder, url, per_s, SHORT_SECONDS)
            requests = per_s * (SECONDS - SHORT_SECONDS)
            pairs.append((ours / requests * 1e6, theirs / requests * 1e6))
        load = " ".join([f"{per_s:,}/s", *flags])
        print_row(f"µs of CPU for a request at {load}, against oha", pairs)
    pairs = []
    for _ in range(ROUNDS):
        theirs = k6_per_s(folder, url)
        pairs.append((our_highest_per_s(folder, url, theirs * GROWTH**2), theirs))
    print_row("the highest rate, against k6", pairs)


def main() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        user = f"{getpass.getuser()} {grp.getgrgid(os.getgid()).gr_name}"
        (folder / "nginx.conf").write_text(NGINX.replace("PORT", str(port)).replace("USER", user))
        (folder / "k6.js").write_text(K6)
        (folder / "order.json").write_text(BODY.replace("1234567890123456", "{{id}}"))
        nginx = ["nginx", "-e", "stderr", "-p", name, "-c", f"{name}/nginx.conf"]
        with subprocess.Popen(["taskset", "-c", "1", *nginx]) as server:
            try:
                time.sleep(1)
                compare(folder, f"http://127.0.0.1:{port}/orders")
            finally:
                server.terminate()


if __name__ == "__main__":
    main()
