#!/usr/bin/env python3
"""Tries every command of a release's manual on a program.

    released_commands.py SOURCE PROGRAM

A short run on servers that the program starts itself is run, and so are the commands that read runs. Any other run is
planned with `--dry-run`, in a network of its own. Of a command that needs a running server, another machine or a run
that was only planned, just the flags are checked.
"""

import enum
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

PROGRAMS = ("queuebench ", "cargo queuebench ", "cargo journeys ")
MEASURING = {"compare", "run", "load", "capacity"}
READING = {"report", "history", "runs", "profiles"}
SHORT_RUN_SECONDS = 8
# The manual has gates that fail, and faults that lose messages.
VERDICT_EXIT_CODES = {0, 3, 4}
# A change in the form of the manual must not leave this check with nothing to try.
COMMANDS_MIN = 60


class Way(enum.Enum):
    RUN = "run"
    PLAN = "planned"
    PARSE = "parsed"


def pages(source: Path) -> list[Path]:
    manual = [page for page in sorted((source / "docs").rglob("*.md")) if "decisions" not in page.parts]
    return [source / "README.md", *manual]


def commands(page: Path) -> Iterator[list[str]]:
    """The arguments of each command in the page's blocks of code."""
    is_fenced = False
    for line in page.read_text().replace("\\\n", " ").splitlines():
        if line.startswith("```"):
            is_fenced = not is_fenced
        if not is_fenced and not line.startswith("    "):
            continue
        command = line.strip().replace("cargo compare-queues", "queuebench compare queues")
        for program in PROGRAMS:
            # `queuebench = …` is a line of Cargo.toml.
            if command.startswith(program) and not command.startswith("queuebench ="):
                yield shlex.split(command.removeprefix(program), comments=True)


def write_inputs(source: Path, folder: Path) -> None:
    """Writes the files that the commands name: the manual's profiles, and its examples."""
    for page in pages(source):
        for profile, name in re.findall(r'```toml\n(name = "([a-z-]+)"\n.*?)```', page.read_text(), re.DOTALL):
            (folder / f"{name}.toml").write_text(profile)
    examples = source / "harness/examples"
    shutil.copytree(examples, folder / "harness/examples")
    copies = {
        "order.json": "service/order.json",
        "../order.json": "service/order.json",
        "task.json": "service/celery/task.json",
        "message.json": "service/dramatiq/message.json",
        "worker.py": "workers/celery/worker.py",
        "workload.yaml": "omb-workload.yaml",
        "options.json": "k6-options.json",
    }
    for name, example in copies.items():
        shutil.copy(examples / example, folder / name)


def value_of(flag: str, arguments: list[str]) -> str:
    return arguments[arguments.index(flag) + 1] if flag in arguments else ""


def way_to_try(arguments: list[str], folder: Path) -> Way:
    runs = [word for word in arguments if word.endswith("latest")]
    if not all((folder / run).exists() for run in runs):
        return Way.PARSE
    if arguments[0] in READING:
        return Way.RUN
    if arguments[0] not in MEASURING or "--pod-template" in arguments:
        return Way.PARSE
    seconds = re.fullmatch(r"(\d+)s", value_of("--duration", arguments))
    is_short = seconds is not None and int(seconds[1]) <= SHORT_RUN_SECONDS
    is_small = "--topics" not in arguments
    return Way.RUN if is_short and is_small and "--at" not in arguments else Way.PLAN


def failure(program: Path, arguments: list[str], way: Way, folder: Path) -> str | None:
    """The output of the command, if it did not work."""
    command = [str(program), *arguments]
    allowed = {0}
    if way is Way.PARSE:
        command.append("--help")
    elif way is Way.PLAN:
        command = ["unshare", "--net", *command]
        if "--dry-run" not in arguments:
            command.append("--dry-run")
        # Only a published program has an image of its own.
        if value_of("--on", arguments) == "kubernetes" and "--image" not in arguments:
            command += ["--image", "localhost/queuebench"]
    elif arguments[0] in MEASURING:
        allowed = VERDICT_EXIT_CODES
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=900, check=False)
    if result.returncode in allowed:
        return None
    return f"exit code {result.returncode}\n{result.stderr[-2000:]}"


def main() -> int:
    source = Path(sys.argv[1])
    program = Path(sys.argv[2]).resolve()
    tried: Counter[Way] = Counter()
    failures = 0
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary) / "user"
        folder.mkdir()
        write_inputs(source, folder)
        for page in pages(source):
            for arguments in commands(page):
                way = way_to_try(arguments, folder)
                tried[way] += 1
                output = failure(program, arguments, way, folder)
                if output is not None:
                    failures += 1
                    print(f"error: {page.relative_to(source)}: queuebench {shlex.join(arguments)}: {output}")
    counts = ", ".join(f"{count} {way.value}" for way, count in tried.items())
    print(f"{counts}; {failures} failed")
    return 1 if failures or tried.total() < COMMANDS_MIN else 0


if __name__ == "__main__":
    sys.exit(main())
