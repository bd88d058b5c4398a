"""Makes the scenario of a seed: a theme, which leans towards one kind of edge, and then a mode."""

from collections.abc import Callable

from . import loads, subjects
from .dice import Dice
from .scenario import PROFILE_FILE, SLOWNESS_MS, Harm, Interrupt, Scenario, Tampering

_TIMELINE_MODES = {"plain": 4, "sweep": 1, "objective": 3, "swept objective": 1, "hold": 1}
_ALL_MODES = _TIMELINE_MODES | {"plain": 2, "sweep": 2, "objective": 1, "auto": 1, "headroom": 2, "capacity": 2}
_JUDGING_MODES = {"objective": 1, "swept objective": 1, "hold": 1, "headroom": 1, "capacity": 1}
_HARMS: tuple[Harm, ...] = ("lose", "alter", "slow")


def draw(seed: int) -> Scenario:
    dice = Dice(seed)
    themes: dict[Callable[[Dice], Scenario], int] = {
        _shapes: 3,
        _faults: 4,
        _events: 2,
        _retries: 2,
        _limits: 2,
        _long_jobs: 2,
        _disconnects: 2,
        _tampering: 4,
        _burst: 1,
        _programs: 2,
        _twins: 1,
        _interrupts: 2,
    }
    return dice.weighted(themes)(dice)


def _base(dice: Dice, theme: str, backend: str, seconds: int) -> Scenario:
    profile = loads.profile(dice, seconds)
    profile["subjects"] = {backend: subjects.settings(dice, backend)}
    return Scenario(theme, backend, profile)


def _with_mode(dice: Dice, scenario: Scenario, modes: dict[str, int]) -> Scenario:
    mode = scenario.mode = dice.weighted(modes)
    if mode == "capacity":
        scenario.arguments = ["capacity", "--profile", PROFILE_FILE, "--backends", scenario.subject]
        scenario.arguments += ["--from", "30/s", "--to", "60/s", "--precision", "50", "--step", "1s", "--limit", "6s"]
    scenario.arguments += ["--trials", "auto", "--budget", "5s"] if mode == "auto" else ["--trials", "1"]
    if mode in ("sweep", "swept objective"):
        scenario.arguments += ["--sweep", dice.pick("producers=1,2", "payload=128B,2KiB", "workload.partitions=5,8")]
    if mode in _JUDGING_MODES and not scenario.objective_ms:
        # One limit is far above any latency, and the other is near it.
        scenario.objective_ms = dice.pick(("p50", 60_000), ("p50", 60_000), ("p99", 300))
    if mode in ("objective", "hold", "headroom"):
        scenario.arguments += ["--headroom", "1.2" if mode == "headroom" else "1"]
    if mode == "hold" or (mode in ("plain", "headroom", "capacity") and dice.chance(0.2)):
        scenario.arguments += ["--hold", "3s"]
    if mode not in _JUDGING_MODES:
        scenario.objective_ms = None
    return scenario


def _shapes(dice: Dice) -> Scenario:
    """Several phases, topics, groups and shards."""
    it = _base(dice, "shapes", subjects.backend(dice), 1)
    it.profile["phase"] += loads.further_phases(dice)
    it.profile["workload"] |= dice.some(
        {"topics": [2]} if "retention" in it.settings else {"topics": [2], "groups": [2]}
    )
    if dice.chance(0.5):
        it.profile["consumer"] = loads.consumer(dice) | dice.some({"delay": ["100ms"]})
    elif not any("consumers" in phase for phase in it.profile["phase"]):
        it.profile["shards"] = dice.pick(1, 2, 3)
    return _with_mode(dice, it, _ALL_MODES)


def _faults(dice: Dice) -> Scenario:
    it = _base(dice, "faults", subjects.backend(dice, subjects.SERVED), 4)
    is_replicated = it.subject in subjects.REPLICATED and it.settings.get("kind") != "classic" and dice.chance(0.3)
    if is_replicated:
        it.settings["replicas"] = 3
    fault = loads.fault(dice, is_replicated)
    it.profile["fault"] = [fault]
    if fault["kind"] in ("power-cut", "slow-disk"):
        it.settings["durability"] = "power-loss"
        it.settings.pop("kind", None)
    if fault["kind"] == "kill-consumer":
        # The victim needs a partition with messages.
        it.profile["workload"] |= {"partitions": 6, "keys": {"kind": "uniform", "count": 1000}}
    subjects.shorten_ack_wait(it.subject, it.settings)
    if dice.chance(0.6):
        it.profile["consumer"] = loads.consumer(dice) | (loads.failures(dice) if dice.chance(0.5) else {})
    else:
        it.profile |= dice.some({"shards": [2]})
    if dice.chance(0.3):
        # No fault can hit this one, so the run must be refused.
        it.profile["subjects"]["memory"] = {}
    return _with_mode(dice, it, _TIMELINE_MODES)


def _events(dice: Dice) -> Scenario:
    it = _base(dice, "events", subjects.backend(dice), 2)
    it.profile["workload"]["consumers"] = 7
    it.profile["phase"][0]["rate"] = dice.pick("40/s", "150/s")
    it.profile["consumer"] = loads.consumer(dice) | ({"fail": "10%"} if dice.chance(0.3) else {})
    it.consumer["event"] = [loads.event(dice, at_ms, it.subject) for at_ms in (500, 1000, 1500)]
    return _with_mode(dice, it, _TIMELINE_MODES)


def _retries(dice: Dice) -> Scenario:
    it = _base(dice, "retries", subjects.backend(dice), 2)
    if dice.chance(0.6):
        it.profile["consumer"] = loads.consumer(dice) | loads.failures(dice)
        return _with_mode(dice, it, _ALL_MODES)
    # The backoff outlasts both the phase and the ack wait.
    it.profile["phase"][0]["duration"] = "4s"
    it.profile["consumer"] = {"fail": "30%", "max_attempts": 2, "backoff": "5s", "prefetch": 200}
    it.settings.pop("max_ack_pending", None)
    subjects.shorten_ack_wait(it.subject, it.settings)
    return _with_mode(dice, it, {"objective": 1})


def _limits(dice: Dice) -> Scenario:
    """The server's limit on deliveries is at or next to the attempts."""
    it = _base(dice, "limits", subjects.backend(dice, ["nats", "kafka"]), 2)
    it.settings.pop("client", None)
    if it.subject == "kafka":
        it.profile["subjects"]["kafka"] = {"group_type": "share"}
    attempts = dice.pick(2, 3)
    it.profile["consumer"] = loads.consumer(dice) | loads.failures(dice) | {"max_attempts": attempts}
    it.excuse = subjects.limit_deliveries(it.subject, it.settings, attempts + dice.pick(-1, 0, 0, 1))
    subjects.shorten_ack_wait(it.subject, it.settings)
    if dice.chance(0.5):
        # If the other cannot run the profile, the run must not go on with this one.
        it.profile["subjects"]["memory"] = {}
        return _with_mode(dice, it, _ALL_MODES | {"sweep": 6})
    it.profile["phase"][0]["duration"] = "4s" if it.subject == "nats" else "15s"
    it.profile["fault"] = [{"at": "500ms", "kind": "kill-consumer"}]
    return _with_mode(dice, it, _TIMELINE_MODES)


def _slow_workers(dice: Dice, scenario: Scenario, work_ms: int) -> None:
    scenario.profile["phase"] = [loads.phase(loads.MAIN_PHASE, 1, "8/s")]
    scenario.profile["consumer"] = {"work": f"{work_ms}ms", "concurrency": 40}
    if dice.chance(0.5):
        scenario.consumer.update(always_fail="50%", max_attempts=dice.pick(1, 2))
    scenario.objective_ms = ("p50", 60_000)
    subjects.shorten_ack_wait(scenario.subject, scenario.settings)


def _long_jobs(dice: Dice) -> Scenario:
    """The work takes about as long as the ack wait."""
    it = _base(dice, "long jobs", subjects.backend(dice, subjects.SERVED), 1)
    _slow_workers(dice, it, subjects.ACK_WAIT_MS + dice.pick(-100, 0, 100, 1000))
    if dice.chance(0.3):
        it.profile["workload"]["consumers"] = 2
        it.consumer["event"] = [{"at": "700ms", "kind": "leave"}]
    return _with_mode(dice, it, _TIMELINE_MODES)


def _relayed(dice: Dice, theme: str, backend: str, seconds: int) -> Scenario:
    it = _base(dice, theme, backend, seconds)
    # `queuebench up` starts the server in its default class.
    it.settings.pop("durability", None)
    return it


def _disconnects(dice: Dice) -> Scenario:
    """All connections break while jobs are in work."""
    it = _relayed(dice, "disconnects", dice.pick(*subjects.RELAYED), 1)
    _slow_workers(dice, it, dice.pick(300, 1500))
    it.tampering = Tampering("disconnect")
    return _with_mode(dice, it, _TIMELINE_MODES)


def _with_harm(dice: Dice, scenario: Scenario, harm: Harm) -> Scenario:
    if harm == "slow":
        scenario.objective_ms = ("p50", SLOWNESS_MS * 3 // 4)
        return _with_mode(dice, scenario, _JUDGING_MODES)
    scenario.objective_ms = ("p50", 60_000)
    return _with_mode(dice, scenario, _ALL_MODES)


def _tampering(dice: Dice) -> Scenario:
    it = _relayed(dice, "tampering", subjects.backend(dice, subjects.RELAYED), 1)
    it.settings.pop("batch_messages", None)
    if dice.chance(0.4):
        it.profile["consumer"] = loads.consumer(dice)
    harm = dice.pick(*_HARMS)
    _with_harm(dice, it, harm)
    if harm == "slow":
        # One slow trial among several need not decide, unless it is the hold.
        it.tampering = Tampering(harm, 2 if it.mode == "hold" else None)
    else:
        it.tampering = Tampering(harm, 1 if it.mode in ("plain", "objective") else dice.pick(1, 2, 2))
    return it


def _burst(dice: Dice) -> Scenario:
    """One of the phases brings two seconds of work within half a second."""
    it = _base(dice, "burst", subjects.backend(dice), 1)
    it.profile["workload"]["consumers"] = 2
    it.profile["consumer"] = {"work": "20ms"}
    burst = loads.phase("burst", 3, {"base": "10/s", "peak": "400/s", "at": "200ms", "lasts": "500ms"})
    it.profile["phase"].insert(dice.pick(0, 1), burst)
    it.planted, it.objective_ms = "slow", ("p99", 700)
    return _with_mode(dice, it, _JUDGING_MODES | {"capacity": 0})


def _programs(dice: Dice) -> Scenario:
    """A user's own workers, honest or lying."""
    it = _base(dice, "programs", "program", 2)
    it.settings.update(subjects.program())
    it.profile["workload"] |= {"consumers": 2, "producers": 1}
    it.profile["consumer"] = {"work": "10ms", "concurrency": dice.pick(1, 4)}
    if dice.chance(0.5):
        it.planted = dice.pick(*_HARMS)
        it.settings["settings"] = {"lie": it.planted} | (
            {"delay_ms": SLOWNESS_MS} if it.planted == "slow" else {"every": 5}
        )
        it.consumer["concurrency"] = 16
        _with_harm(dice, it, it.planted)
    elif dice.chance(0.6):
        it.profile["fault"] = [{"at": "500ms", "kind": "kill-consumer"}]
        it.consumer.update(dice.some({"event": [[{"at": "1s", "kind": kind}] for kind in ("join", "leave")]}))
        _with_mode(dice, it, _TIMELINE_MODES)
    else:
        _with_mode(dice, it, _ALL_MODES)
    it.arguments.append("--allow-programs")
    return it


def _twins(dice: Dice) -> Scenario:
    """One load in each of its forms."""
    it = _relayed(dice, "twins", subjects.backend(dice, subjects.RELAYED), 1)
    it.settings.pop("kind", None)
    it.tampering = Tampering("watch")
    it.flags = {"rate": dice.pick("20/s", "30/s"), "duration": "1s", "consumers": dice.pick("1", "3", "6")}
    it.flags |= {key: value for key, value in [("work", "20ms"), ("payload", "700B")] if dice.chance(0.7)}
    it.swept = sorted({dice.pick(*it.flags), dice.pick(*it.flags)})
    it.arguments = ["compare", "queues", "--backends", it.subject, "--trials", "1"]
    if dice.chance(0.5):
        it.profile["phase"][0]["payload"] = "1KiB"
        it.arguments += ["--profile", PROFILE_FILE]
    return it


def _interrupts(dice: Dice) -> Scenario:
    it = dice.pick(_shapes, _shapes, _faults, _events, _retries, _long_jobs)(dice)
    phase = "probe" if it.mode == "capacity" else loads.MAIN_PHASE
    it.interrupt = Interrupt(dice.pick(it.subject, f": {phase}", f": {phase}"), dice.pick(0.0, 0.3, 0.7, 1.5))
    return it
