"""Runs the scenario of one seed, and gathers its findings."""

import shutil
import tempfile
import textwrap
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from . import checks, twins
from .draw import draw
from .program import Finding, Program
from .relay import relay_to
from .scenario import PROFILE_FILE, Scenario

# The servers' data is in the scenario's folder. `/tmp` may be in memory, where nothing survives a loss of power.
_DISK = "/var/tmp"
_PLAYS_MAX = 3


@dataclass
class Outcome:
    findings: list[str] = field(default_factory=list)
    # The run left out a subject that cannot run the profile, and said so.
    is_refused: bool = False
    # The run ended before the planted harm, so it has proved nothing.
    is_skipped: bool = False
    text: str = ""

    @property
    def word(self) -> str:
        if self.findings:
            return "FAILED"
        return "refused" if self.is_refused else "skipped" if self.is_skipped else "passed"


def play(path: Path, seed: int) -> Outcome:
    """A busy machine can end a run before the planted harm. Only such a scenario is played again."""
    for _ in range(_PLAYS_MAX - 1):
        outcome = _play_once(path, seed)
        if outcome.word != "skipped":
            return outcome
    return _play_once(path, seed)


def _play_once(path: Path, seed: int) -> Outcome:
    """The folder of a scenario stays only if it has findings."""
    scenario, outcome, started = draw(seed), Outcome(), time.monotonic()
    folder = Path(tempfile.mkdtemp(prefix=f"scenario-{seed}-", dir=_DISK))
    (folder / PROFILE_FILE).write_text(scenario.profile_text())
    program = Program(path, folder)
    try:
        _run(scenario, program, ["--seed", str(seed)], outcome)
    except Finding as finding:
        outcome.findings.append(str(finding))
    except (LookupError, ValueError, FileNotFoundError) as error:
        outcome.findings.append(f"the program's output cannot be read: {error!r}")
    finally:
        outcome.findings += program.clean_up()
        if not outcome.findings:
            shutil.rmtree(folder)
    outcome.text = f"{seed} {outcome.word} in {time.monotonic() - started:.0f} s: {scenario.title()}"
    if outcome.findings:
        lines = [f"✗ {finding}" for finding in dict.fromkeys(outcome.findings)]
        lines += [f"# {folder / PROFILE_FILE}", scenario.profile_text(), *program.commands]
        lines.append(f"# all of it again: just scenarios {seed} 1")
        outcome.text += "\n" + textwrap.indent("\n".join(lines), "    ")
    return outcome


def _run(scenario: Scenario, program: Program, shared: list[str], outcome: Outcome) -> None:
    relay, harm, tampering = None, scenario.planted, scenario.tampering
    with ExitStack() as stack:
        if tampering:
            address, port = stack.enter_context(program.server(scenario.subject))
            relay = stack.enter_context(relay_to(port, tampering))
            relayed = address.replace(f"127.0.0.1:{port}", f"127.0.0.1:{relay.server_address[1]}")
            shared = [*shared, "--at", f"{scenario.subject}={relayed}"]
            if scenario.flags:
                outcome.findings += twins.compare(scenario, program, relay, shared)
                return
        result = program.measure(scenario.arguments + scenario.objective_flags() + shared, scenario.interrupt)
    outcome.is_refused = result.is_refused(scenario.subject)
    if outcome.is_refused and not result.summary:
        return
    if not outcome.is_refused and not result.was_interrupted and (reason := result.why_absent(scenario.subject)):
        raise Finding(f"{scenario.subject} did not start: {reason}")
    if relay and tampering and tampering.kind not in ("watch", "disconnect"):
        harm = relay.harm_done
        # A run may end before a later trial, as when the first one misses the objective.
        outcome.is_skipped = not harm
        if not harm and tampering.trial in (None, 1):
            raise Finding(f"the relay found no message to harm: {result.last_words()}")
    if result.was_interrupted:
        outcome.findings += checks.interrupted(result)
    else:
        outcome.findings += checks.caught(harm, result) if harm else checks.sound(scenario, result)
        outcome.findings += checks.objective(scenario, result)
        outcome.findings += checks.jobs(scenario, result)
    outcome.findings += checks.stored(program, result)
