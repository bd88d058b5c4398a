"""Runs the program in a folder of its own, within a deadline, and finds what it leaves behind."""

import ctypes
import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .result import Result
from .scenario import Interrupt

# Most commands take seconds. These limits allow for a very busy machine.
_DEADLINE_S = 420
_STOP_DEADLINE_S = 90
_ORPHAN_DEADLINE_S = 15
_PR_SET_CHILD_SUBREAPER = 36
# These variables would send the load to a server of the user's, or turn a skip into a failure.
_HIDDEN = re.compile(r"(NATS|KAFKA|REDIS|POSTGRES|AMQP|ETCD)_|QUEUEBENCH_REQUIRE")


class Finding(Exception):
    """A fault after which the scenario cannot go on."""


class Program:
    """A process may have only one at a time, since it takes all of the process's children for its own."""

    def __init__(self, path: Path, folder: Path) -> None:
        self.commands: list[str] = []
        self._path = path
        self._folder = folder
        self._temporary = folder / "tmp"
        self._temporary.mkdir()
        # Under root, PostgreSQL runs as another user.
        folder.chmod(0o755)
        self._temporary.chmod(0o755)
        # Orphans now become our children, whatever their process group or environment.
        if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
            raise OSError(ctypes.get_errno(), "cannot adopt orphans")

    def measure(self, arguments: list[str], interrupt: Interrupt | None = None) -> Result:
        """Runs a command that makes a run."""
        via = [] if "--at" in arguments else ["--via", "native"]
        return self.call([*arguments, *via, "--json", "--out", self._next(".runs").name], interrupt)

    def call(self, arguments: list[str], interrupt: Interrupt | None = None) -> Result:
        runs, was_interrupted = self._next(".runs"), False
        with self._start(arguments) as (process, stdout, stderr):
            if interrupt:
                _until(lambda: process.poll() is not None or interrupt.text in _log(runs), _DEADLINE_S)
                time.sleep(interrupt.after_s)
                was_interrupted = process.poll() is None
                process.send_signal(signal.SIGINT)
            process.wait(_STOP_DEADLINE_S if interrupt else _DEADLINE_S)
        return Result(process.returncode, stdout.read_text(), stderr.read_text(), was_interrupted, runs)

    @contextmanager
    def server(self, backend: str) -> Iterator[tuple[str, int]]:
        """Starts a server, and yields its address with any log-in, and its port on loopback."""
        with self._start(["up", backend, "--via", "native"]) as (process, stdout, stderr):
            _until(lambda: process.poll() is not None or "\n" in stdout.read_text(), _DEADLINE_S)
            address = re.search(r"\S*127\.0\.0\.1:(\d+)\S*", stdout.read_text())
            if not address:
                raise Finding(f"{backend} did not start: {stderr.read_text()}")
            yield address[0], int(address[1])

    def clean_up(self) -> list[str]:
        """Kills the processes that stayed behind. Returns them as findings, with panics and temporary files."""
        _until(lambda: not _children(), _ORPHAN_DEADLINE_S)
        found = []
        for pid, name in _children().items():
            os.kill(pid, signal.SIGKILL)
            found.append(f"a process stayed behind: {name}")
        found += [f"a temporary file stayed behind: {path.name}" for path in self._temporary.iterdir()]
        for log in [*self._folder.glob("*.stderr"), *self._folder.glob("*.runs/**/log.txt")]:
            found += re.findall(r"panicked at .*\n?.*", log.read_text(errors="replace"))
        return found

    def _next(self, suffix: str) -> Path:
        return self._folder / f"{len(self.commands) + 1}{suffix}"

    @contextmanager
    def _start(self, arguments: list[str]) -> Iterator[tuple[subprocess.Popen[bytes], Path, Path]]:
        stdout, stderr = self._next(".stdout"), self._next(".stderr")
        command = shlex.join(["queuebench", *arguments])
        self.commands.append(command)
        variables = {name: value for name, value in os.environ.items() if not _HIDDEN.match(name)}
        with stdout.open("w") as out, stderr.open("w") as err:
            process = subprocess.Popen(
                [self._path, *arguments],
                cwd=self._folder,
                env=variables | dict.fromkeys(["TMPDIR", "QUEUEBENCH_DATA_DIR"], str(self._temporary)),
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                # A Ctrl-C at the terminal would otherwise reach it twice, and it would not clean up.
                process_group=0,
            )
        try:
            try:
                yield process, stdout, stderr
            finally:
                process.terminate()
                process.wait(_STOP_DEADLINE_S)
        except subprocess.TimeoutExpired as late:
            raise Finding(f"no end within {late.timeout:.0f} s: {command}") from late
        finally:
            process.kill()
            process.wait()


def _log(runs: Path) -> str:
    """What the run in this folder has logged. Only the log has the progress within a trial."""
    try:
        return "".join(log.read_text(errors="replace") for log in runs.glob("*/log.txt"))
    except FileNotFoundError:
        # The run has ended, and renamed its folder.
        return ""


def _until(holds: Callable[[], bool], deadline_s: float) -> None:
    end = time.monotonic() + deadline_s
    while not holds() and time.monotonic() < end:
        time.sleep(0.05)


def _children() -> dict[int, str]:
    """Reaps the children that have ended, and names the others."""
    children = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            name, _, fields = stat.read_text(errors="replace").partition("(")[2].rpartition(")")
            pid = int(stat.parent.name)
            if int(fields.split()[1]) == os.getpid() and os.waitpid(pid, os.WNOHANG)[0] == 0:
                children[pid] = name
    return children
