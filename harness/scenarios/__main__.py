"""Runs generated scenarios. Exits with 1 if any has a finding, or does not end as `--expect` says."""

import argparse
import os
import sys
from collections import Counter
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from itertools import chain, islice
from pathlib import Path

from .draw import draw
from .play import Outcome, play
from .result import Exit


def _seeds(text: str) -> list[int]:
    if not all(word.isdecimal() and int(word) < 2**62 for word in text.split(",")):
        raise argparse.ArgumentTypeError("want a whole number below 2^62, or several with commas between them")
    return [int(word) for word in text.split(",")]


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError("want a whole number from 1")
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(prog="just scenarios", description=__doc__)
    parser.add_argument("seed", type=_seeds, help="the first seed, or several with commas between them")
    parser.add_argument("count", type=_count, help="how many seeds to run from each")
    parser.add_argument("--program", type=Path, default=Path("target/debug/queuebench"), help="default: %(default)s")
    parser.add_argument("--jobs", type=_count, default=2, help="scenarios side by side; default: %(default)s")
    parser.add_argument("--list", action="store_true", help="name the scenarios, and run none")
    parser.add_argument("--expect", choices=["passed", "refused"], help="fail unless every scenario ends so")
    options = parser.parse_args()
    seeds = chain.from_iterable(range(first, first + options.count) for first in options.seed)
    if options.list:
        for seed in seeds:
            print(seed, draw(seed).title())
        return Exit.DONE
    path = options.program.resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        parser.error(f"--program: {options.program} is no program; `cargo build -p queuebench` makes one")

    counts: Counter[str] = Counter()
    running: set[Future[Outcome]] = set()
    with ProcessPoolExecutor(options.jobs) as pool:
        # Nothing waits in the pool, so nothing starts after Ctrl-C.
        while running := running | {pool.submit(play, path, it) for it in islice(seeds, options.jobs - len(running))}:
            done, running = wait(running, return_when=FIRST_COMPLETED)
            for outcome in (it.result() for it in done):
                counts[outcome.word] += 1
                print(outcome.text, flush=True)
    print(", ".join(f"{count} {word}" for word, count in counts.most_common()))
    if options.expect and set(counts) != {options.expect}:
        print(f"error: every scenario must end as {options.expect}", file=sys.stderr)
        return Exit.FAILED
    return Exit.FAILED if counts["FAILED"] else Exit.DONE


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(Exit.INTERRUPTED)
