#!/usr/bin/env python3
"""Compares each broker's tuned client with its stock client, at equal settings. Needs an otherwise idle machine.

    cargo build --release
    benches/clients.py --via native

The clients take turns, and each pair of trials gives one ratio of tuned to stock. The table has the median and the
range of those ratios. A tuned client earns its place if its throughput, its p95 or its CPU time at full load is a
fifth better in the median and better in every pair, and no median of those three is a fifth worse. If one is, but
the pairs disagree about it, the verdict is "undecided".
"""

import argparse
import json
import statistics
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FIFTH = 0.2
# Of two equal clients, one wins all of five pairs in 3 % of the runs.
LEAST_PAIRS = 5
MOST_PAIRS = 50
# A client carries the fixed rate if it delivers this share of it.
CARRIED_SHARE = 0.97
# The time limit of a run: for installing the server, and for each pair.
START_LIMIT_S = 900
PAIR_LIMIT_S = 120


@dataclass(frozen=True)
class Broker:
    # The fixed rate, in messages a second.
    rate: int
    # What both clients get, as lines of a system's table.
    settings: str = ""
    # What only the tuned or only the stock client needs to do as the other does.
    tuned_settings: str = ""
    stock_settings: str = ""
    # The profile's table `[consumer]`, if the default prefetch does not reach both clients.
    consumer: str = ""


BROKERS = {
    # The stock client asks for at most 200 messages at a time.
    "nats": Broker(rate=5_000, consumer="[consumer]\nprefetch = 200"),
    # Only the tuned client can be idempotent, and `acks = 1` turns that off. With one broker it waits no less.
    "kafka": Broker(
        rate=5_000,
        settings="""
            acks = 1
            linger_ms = 1
            batch_bytes = 1_000_000
            batch_messages = 10_000
            max_in_flight = 20_000
            commit_interval_ms = 1_000
            properties = { "fetch.queue.backoff.ms" = "2", "queued.min.messages" = "20000" }
        """,
        tuned_settings="adaptive_linger = false\nconnections = 1",
    ),
    # Both clients of these two share all settings, and the code that batches acknowledgements.
    "redis": Broker(rate=5_000),
    "rabbitmq": Broker(rate=5_000),
    # The stock client has one row in each statement. A flush for each row would hide both clients.
    "postgres": Broker(
        rate=1_000,
        settings='durability = "volatile"\nbatch_messages = 1',
        stock_settings="pool_size = 1",
    ),
}


@dataclass(frozen=True)
class Figure:
    title: str
    unit: str
    more_is_better: bool
    # Whether the verdict depends on it.
    decides: bool = True


THROUGHPUT = Figure("throughput", "/s", more_is_better=True)
P95 = Figure("p95", " µs", more_is_better=False)
CPU_AT_FULL_LOAD = Figure("CPU at full load", " µs", more_is_better=False)
CPU_AT_FIXED_RATE = Figure("CPU at the fixed rate", " µs", more_is_better=False, decides=False)
FIGURES = [THROUGHPUT, P95, CPU_AT_FULL_LOAD, CPU_AT_FIXED_RATE]


@dataclass(frozen=True)
class Comparison:
    """One figure of both clients, in the order of the pairs."""

    figure: Figure
    tuned: list[float]
    stock: list[float]

    def ratios(self) -> list[float]:
        return [tuned / stock for tuned, stock in zip(self.tuned, self.stock, strict=True)]

    def gains(self) -> list[float]:
        """By which share the tuned client is better in each pair. A loss is negative."""
        if self.figure.more_is_better:
            return [ratio - 1 for ratio in self.ratios()]
        return [1 - ratio for ratio in self.ratios()]

    def is_a_fifth_better(self) -> bool:
        return statistics.median(self.gains()) >= FIFTH and min(self.gains()) > 0

    def is_a_fifth_worse(self) -> bool:
        return statistics.median(self.gains()) <= -FIFTH

    def is_worse_in_every_pair(self) -> bool:
        return max(self.gains()) < 0

    def cell(self) -> str:
        ratios = self.ratios()
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"

    def medians(self) -> str:
        tuned = statistics.median(self.tuned)
        stock = statistics.median(self.stock)
        return f"{self.figure.title}: tuned {tuned:,.1f}{self.figure.unit}, stock {stock:,.1f}{self.figure.unit}"


def profile(name: str, broker: Broker, pairs: int) -> str:
    text = f"""
        name = "clients-{name}"
        trials = {pairs}
        warm_up = "10s"

        [workload]
        payload = "256B"
        consumers = 2
        message_ids = "none"

        {broker.consumer}

        [[phase]]
        name = "start"
        model = "open"
        rate = "{broker.rate}/s"
        duration = "500ms"
        measured = false

        [[phase]]
        name = "steady"
        model = "open"
        rate = "{broker.rate}/s"
        duration = "1500ms"

        [[phase]]
        name = "saturation"
        model = "closed"
        in_flight = 500
        duration = "1500ms"

        [subjects.tuned]
        backend = "{name}"
        {broker.settings}
        {broker.tuned_settings}

        [subjects.stock]
        backend = "{name}"
        client = "stock"
        {broker.settings}
        {broker.stock_settings}
    """
    return "\n".join(line.strip() for line in text.splitlines())


def run(name: str, options: argparse.Namespace) -> Any:
    """Runs both clients of a broker, and returns the record."""
    folder = options.out / name
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / "clients.toml"
    file.write_text(profile(name, BROKERS[name], options.pairs))
    limit_s = START_LIMIT_S + options.pairs * PAIR_LIMIT_S
    # At its limit `timeout` sends SIGTERM, so that the run stops its servers.
    command = ["timeout", "--foreground", "-k", "60", str(limit_s), options.program, "run", file]
    command += ["--via", options.via, "--require", "all", "--no-curve", "--out", folder]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    if ended.returncode:
        sys.exit(f"{ended.stderr}{ended.stdout}error: the run of {name} ended with exit code {ended.returncode}")
    return json.loads((folder / "latest/result.json").read_text())


def cpu_us_per_message(phase: Any) -> float:
    """The CPU time of the trial's process. A message that was published and not yet received counts half."""
    messages = (phase["achieved_per_s"] + phase["received_per_s"]) / 2 * (phase["end_s"] - phase["start_s"])
    return float(phase["extra"]["harness_cpu_us"] / messages)


def figures_in_trial(trial: Any) -> dict[Figure, float]:
    phases = {phase["name"]: phase for phase in trial["phases"]}
    return {
        THROUGHPUT: phases["saturation"]["received_per_s"],
        P95: phases["steady"]["end_to_end_us"]["p95"],
        CPU_AT_FULL_LOAD: cpu_us_per_message(phases["saturation"]),
        CPU_AT_FIXED_RATE: cpu_us_per_message(phases["steady"]),
    }


def compare(record: Any) -> list[Comparison]:
    trials = {subject["name"]: subject["trials"] for subject in record["subjects"]}
    tuned = [figures_in_trial(trial) for trial in trials["tuned"]]
    stock = [figures_in_trial(trial) for trial in trials["stock"]]
    return [Comparison(figure, [it[figure] for it in tuned], [it[figure] for it in stock]) for figure in FIGURES]


def doubts(record: Any) -> list[str]:
    """What makes the ratios of a run less certain."""
    found = []
    for subject in record["subjects"]:
        for number, trial in enumerate(subject["trials"], start=1):
            for phase in trial["phases"]:
                if not phase["measured"]:
                    continue
                where = f"{subject['name']}, trial {number}, {phase['name']}"
                if phase["name"] == "steady" and phase["received_per_s"] < CARRIED_SHARE * phase["offered_per_s"]:
                    found.append(f"{where}: delivered only {phase['received_per_s']:,.0f}/s")
                if phase["extra"].get("disturbance", {}).get("disturbed"):
                    found.append(f"{where}: the machine was disturbed")
    return found


def verdict(comparisons: list[Comparison]) -> str:
    """Whether the tuned client earns its place."""
    deciding = [it for it in comparisons if it.figure.decides]
    if not any(it.is_a_fifth_better() for it in deciding):
        return "no"
    worse = [it for it in deciding if it.is_a_fifth_worse()]
    if any(it.is_worse_in_every_pair() for it in worse):
        return "no"
    return "undecided" if worse else "yes"


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--brokers", nargs="+", choices=BROKERS, default=list(BROKERS), help="default: all")
    parser.add_argument("--pairs", type=int, default=LEAST_PAIRS, help="default: %(default)s")
    parser.add_argument("--via", choices=["auto", "docker", "native"], default="auto", help="default: %(default)s")
    parser.add_argument("--program", type=Path, default="target/release/queuebench", help="default: %(default)s")
    parser.add_argument("--out", type=Path, default="reports/runs/clients", help="default: %(default)s")
    options = parser.parse_args()
    if not LEAST_PAIRS <= options.pairs <= MOST_PAIRS:
        parser.error(f"--pairs: want {LEAST_PAIRS} to {MOST_PAIRS}")
    if not options.program.is_file():
        parser.error(f"--program: {options.program} is no file; first run `cargo build --release`")
    options.program = options.program.resolve()
    return options


def main() -> None:
    options = read_options()
    rows = []
    for name in options.brokers:
        print(f"{name}, with a fixed rate of {BROKERS[name].rate:,}/s", flush=True)
        record = run(name, options)
        comparisons = compare(record)
        for line in [it.medians() for it in comparisons] + doubts(record):
            print(f"  {line}", flush=True)
        rows.append([name, *(it.cell() for it in comparisons), verdict(comparisons)])
    print()
    print("| " + " | ".join(["broker", *(figure.title for figure in FIGURES), "earns its place"]) + " |")
    print("|---|" + "--:|" * len(FIGURES) + "---|")
    for row in rows:
        print("| " + " | ".join(row) + " |")


if __name__ == "__main__":
    main()
