"""What must hold of a run. Each check yields its findings.

A busy machine can make any subject miss an objective. So no check asks for "met" unless the record shows that no
message waited.
"""

import json
import re
import signal
from collections.abc import Iterator

from .program import Program
from .result import Exit, Result
from .scenario import Harm, Scenario, Table

# The default ack wait is 30 s.
_STRANDED_US = 28e6
_PROMPT_US = 50e3


def sound(scenario: Scenario, result: Result) -> Iterator[str]:
    """A sound server keeps its promise."""
    causes = result.warnings("not-verified")
    unexcused = [cause for cause in causes if not (scenario.excuse and scenario.excuse in cause)]
    allowed = {Exit.FAILED if causes else Exit.DONE} | ({Exit.MISSED} if scenario.objective_ms else set())
    if unexcused:
        yield f"a sound server is not verified: {unexcused[0]}"
    elif result.code not in allowed:
        yield f"a sound server ends with exit code {result.code}: {result.last_words()}"
    elif not causes and not result.trials(scenario.subject) and not result.is_refused(scenario.subject):
        yield f"{scenario.subject} has no trial: {result.last_words()}"


def caught(harm: Harm, result: Result) -> Iterator[str]:
    """Planted harm is never kept or met."""
    if result.code != (Exit.MISSED if harm == "slow" else Exit.BROKEN):
        yield f"planted harm ({harm}) ends with exit code {result.code}: {result.last_words()}"
    if harm != "slow" and result.summary.get("verdicts", {}).get("delivery") == "kept":
        yield f"planted harm ({harm}) is kept"
    met = [judgement["verdict"] == "met" for _, judgement in result.judgements()]
    # Harm to one point of a sweep says nothing of the others.
    if met and all(met):
        yield f"planted harm ({harm}) meets the objective"


def interrupted(result: Result) -> Iterator[str]:
    """Ctrl-C blames nobody, and keeps what was measured."""
    was_complete = result.summary and not result.summary["partial"]
    if result.code not in (Exit.INTERRUPTED, -signal.SIGINT) and not was_complete:
        yield f"Ctrl-C ends with exit code {result.code}: {result.last_words()}"
    if any(record["verdicts"]["delivery"] == "violated" for record in result.records):
        yield f"Ctrl-C breaks a promise: {result.last_words()}"
    for cause in result.warnings("not-verified"):
        if re.search(r"trial \d+ failed", cause):
            yield f"Ctrl-C fails a trial: {cause}"


def objective(scenario: Scenario, result: Result) -> Iterator[str]:
    """The verdict on an objective agrees with the run's own figures, and the exit code with the verdict."""
    judgements = result.judgements()
    if not scenario.objective_ms or not judgements:
        return
    percentile, limit_ms = scenario.objective_ms
    metric = f"end_to_end_{percentile}_us"
    judged = [it["name"] for it in scenario.profile["phase"] if it["model"] == "open" and it.get("measured", True)]
    for subject, judgement in judgements:
        name, trials = subject["name"], result.trials(subject["name"])
        medians = {it: subject["summary"].get(it, {}).get(metric, {}).get("median", 0) for it in judged}
        above = [phase for phase, median in medians.items() if median > limit_ms * 1000]
        if judgement["verdict"] == "met":
            if above:
                yield f"{name} meets the objective, but is above its limit in phase {above[0]}"
            if subject["delivery"]["verdict"] != "kept":
                yield f"{name} meets the objective, but has not kept its promise"
            if "fault" in scenario.profile and not any(trial["faults"] for trial in trials):
                yield f"{name} meets the objective, but was spared the fault"
            if (judgement["headroom"] or 1) < 1:
                yield f"{name} meets the objective with a headroom of {judgement['headroom']}"
        elif "backlog grew" in " ".join(judgement["reasons"]) and all(map(_is_prompt, trials)):
            yield f"{name} is said to have a backlog, but no message waited for a worker"
    # The in-process queue counts only if the run has no server.
    of_servers = [judgement for subject, judgement in judgements if subject["backend"] != "memory"]
    is_met = any(it["verdict"] == "met" for it in of_servers or [judgement for _, judgement in judgements])
    if result.code == (Exit.MISSED if is_met else Exit.DONE):
        yield f"exit code {result.code} contradicts the objective's verdicts: {result.last_words()}"


def _longest_waits_us(trial: Table) -> list[float]:
    figures = (phase.get("extra", {}).get("consumers") for phase in trial["phases"])
    return [it["waiting_us"]["max"] for it in figures if it]


def _is_prompt(trial: Table) -> bool:
    return max(_longest_waits_us(trial), default=_PROMPT_US) < _PROMPT_US


def jobs(scenario: Scenario, result: Result) -> Iterator[str]:
    """Duplicates are in the answer, and a consumer that leaves returns what it was sent, or the answer says why not."""
    for point in result.points if scenario.consumer and result.code == Exit.DONE else []:
        duplicates = sum(subject["delivery"]["duplicated"] for subject in point["subjects"])
        if duplicates and not re.search("duplicate|twice|more than once", json.dumps(point["answer"])):
            yield f"the answer leaves out {duplicates} duplicates"
    if any(event["kind"] == "leave" for event in scenario.consumer.get("event", [])):
        waits = (wait for trial in result.trials(scenario.subject) for wait in _longest_waits_us(trial))
        answers = json.dumps([point["answer"] for point in result.points])
        # Only a library that we do not control may do that.
        is_explained = scenario.settings.get("client") == "stock" and "cannot return the messages" in answers
        if (longest := max(waits, default=0)) > _STRANDED_US and not is_explained:
            yield f"a message waited {longest / 1e6:.0f} s after a consumer left"


def stored(program: Program, result: Result) -> Iterator[str]:
    """The stored run says what the run itself said."""
    if not result.summary:
        return
    again = program.call(["report", f"{result.runs.name}/latest", "--format", "json"])
    if again.summary.get("verdicts") != result.summary["verdicts"] or _verdicts(again) != _verdicts(result):
        yield f"`report` gives other verdicts than the run: {again.last_words()}"
    if result.code != Exit.DONE and "✓" in program.call(["runs", "--in", result.runs.name]).stdout:
        yield f"`runs` ticks a run that ended with exit code {result.code}"


def _verdicts(result: Result) -> list[str]:
    return [judgement["verdict"] for _, judgement in result.judgements()]
