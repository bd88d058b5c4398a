//! One experiment of the model: what the user asks, and what is true.
//!
//! The figures keep a distance from every limit, so that each question has one right answer.

use std::path::Path;

use queuebench_model::Stage;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// The user's rate. The second point of a sweep has twice as much.
pub(super) const RATE: f64 = 200.0;
/// A server takes 20 MiB, and 30 MiB more at this rate. It never gives memory back.
pub(super) const RATE_OF_50_MIB: f64 = 5.0 * RATE;
/// An outage that outlasts its phase.
pub(super) const FOR_EVER: usize = 99;

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) mode: Mode,
    pub(super) load: Load,
    /// The profile's key, as TOML.
    pub(super) trials: &'static str,
    /// The flag's value; `None` leaves the default.
    pub(super) hold: Option<&'static str>,
    pub(super) limits_memory: bool,
    pub(super) gate: Option<Gate>,
    pub(super) subjects: Vec<Truth>,
    pub(super) mishaps: Vec<Mishap>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Comparison,
    Sweep,
    /// With `--headroom 1`.
    Objective,
    /// An objective with the default search.
    Headroom,
    SweptObjective,
    Capacity,
    /// A comparison with `--curve`. Only chosen cases have it.
    Curve,
    /// The same with `--precision 5`.
    PreciseCurve,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Steady,
    /// As long as a step of a curve. Only chosen cases have it.
    OneSecond,
    /// A second phase has a spike of three times the rate.
    Burst,
    /// One second in three has twice the rate, and the others a quarter of it.
    Steps,
    /// The first consumer can do half of the work, and three more join it.
    Join,
    Outage,
    /// Each child of `redis+nats` is paused from one time to another, in milliseconds. Only chosen cases have it.
    Pauses([[u64; 2]; 2]),
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Gate {
    NoneLost,
    NoneDuplicated,
    NoneRejected,
    /// At most 1.5 times the response time of a baseline, which was so many times as fast.
    Latency(f64),
    /// At most ten times the outage of a baseline, which lasted a second.
    Outage,
}

/// What a subject really does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Truth {
    pub(super) name: &'static str,
    pub(super) capacity_per_s: f64,
    /// The share of its capacity that is left after `fresh_s` of load.
    pub(super) lasting_share: f64,
    pub(super) fresh_s: u64,
    pub(super) round_trip_ms: f64,
    /// In its hold, the round trip takes so many times as long from the start.
    pub(super) slowdown_in_hold: f64,
    pub(super) outage_s: usize,
    /// Under a closed load it slows down to half within each minute, as a table does between vacuums.
    pub(super) has_cycle: bool,
    /// It rejects what it cannot carry. Otherwise a backlog grows.
    pub(super) refuses: bool,
    /// Its promise or its durability class allows a loss.
    pub(super) may_lose: bool,
}

/// A subject with no weakness but its capacity.
pub(super) const SOUND: Truth = Truth {
    name: "redis",
    capacity_per_s: 800.0,
    lasting_share: 1.0,
    fresh_s: 20,
    round_trip_ms: 1.0,
    slowdown_in_hold: 1.0,
    outage_s: 1,
    has_cycle: false,
    refuses: false,
    may_lose: false,
};

/// It strikes a subject in every trial of a stage, except the first `spared` ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mishap {
    pub(super) harm: Harm,
    pub(super) stage: Stage,
    pub(super) spared: usize,
    /// An index into the subjects.
    pub(super) subject: usize,
    /// `None` for every point.
    pub(super) point: Option<usize>,
}

/// Those that end a trial come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    Loss,
    Duplicates,
    /// The server reaches a limit of its own, and rejects some messages.
    Rejections,
    /// The outage is a kill, which cuts off the answers to some requests.
    CutOff,
    /// It rejects every message. Only chosen cases have it.
    Death,
    /// The trial gives no result.
    Crash,
    /// Some messages are missing, and the queue cannot be read to its end.
    Unreadable,
    /// Other work on the machine delays the messages.
    Neighbour,
    /// The machine's disk fills halfway through.
    FullMachine,
    CtrlC,
}

impl Harm {
    /// Whether it only changes counts, and leaves the trial whole.
    fn is_counted(self) -> bool {
        matches!(self, Self::Loss | Self::Duplicates | Self::Rejections | Self::CutOff)
    }
}

impl Mishap {
    fn can_meet(&self, other: &Self) -> bool {
        self.subject == other.subject && self.point.zip(other.point).is_none_or(|(one, other)| one == other)
    }
}

fn pick<T: Copy>(dice: &mut Pcg64, choices: &[T]) -> T {
    choices[dice.random_range(0..choices.len())]
}

impl Truth {
    fn draw(dice: &mut Pcg64, name: &'static str, load: Load) -> Self {
        Self {
            name,
            capacity_per_s: (RATE
                * pick(dice, &[0.5, 1.5, 1.5, 4.0, 4.0, 30.0])
                * dice.random_range(0.92..1.08))
            .round(),
            lasting_share: pick(dice, &[1.0, 1.0, 1.0, 0.4, 0.1]),
            fresh_s: SOUND.fresh_s,
            round_trip_ms: pick(dice, &[0.5, 1.0, 2.0, 5.0, 40.0, 150.0]),
            slowdown_in_hold: SOUND.slowdown_in_hold,
            outage_s: pick(dice, &[1, 1, 1, 4, FOR_EVER]),
            has_cycle: dice.random_bool(0.4),
            refuses: load != Load::Steps && dice.random_bool(0.3),
            may_lose: dice.random_bool(0.5),
        }
    }
}

impl Case {
    pub(super) fn draw(seed: u64) -> Self {
        use Load::{Burst, Closed, Join, Outage, Steady, Steps};
        use Mode::{Capacity, Comparison, Curve, Headroom, Objective, PreciseCurve, Sweep, SweptObjective};
        let dice = &mut Pcg64::seed_from_u64(seed);
        let mode = pick(
            dice,
            &[
                Comparison,
                Comparison,
                Sweep,
                Objective,
                Objective,
                Objective,
                Headroom,
                Headroom,
                SweptObjective,
                Capacity,
            ],
        );
        let load = match mode {
            Comparison => pick(dice, &[Steady, Outage, Closed]),
            Objective => pick(dice, &[Steady, Burst, Steps, Join, Outage]),
            Headroom => pick(dice, &[Steady, Steady, Burst, Join]),
            Sweep | SweptObjective | Capacity | Curve | PreciseCurve => Steady,
        };
        let against_baseline = match (mode, load) {
            (Sweep | SweptObjective, _) => Gate::NoneLost,
            (_, Outage) => Gate::Outage,
            _ => Gate::Latency(pick(dice, &[1.0, 10.0])),
        };
        let gate = pick(dice, &[Gate::NoneLost, Gate::NoneDuplicated, Gate::NoneRejected, against_baseline]);
        let names = pick::<&[_]>(dice, &[&["nats"], &["redis"], &["postgres"], &["redis", "rabbitmq"]]);
        let mut case = Self {
            mode,
            load,
            trials: if mode == Comparison && dice.random_bool(0.1) {
                "'auto'"
            } else {
                pick(dice, &["1", "1", "3"])
            },
            hold: match load {
                Closed => pick(dice, &[Some("2m"), Some("10m")]),
                _ => pick(dice, &[None, None, Some("0s"), Some("45s"), Some("45s")]),
            },
            limits_memory: mode != Capacity && dice.random_bool(0.3),
            gate: dice.random_bool(0.6).then_some(gate),
            subjects: names.iter().map(|name| Truth::draw(dice, name, load)).collect(),
            mishaps: Vec::new(),
        };
        // One trial decides no gate against a baseline.
        if case.trials == "1" && matches!(case.gate, Some(Gate::Latency(_) | Gate::Outage)) {
            case.trials = "3";
        }
        for _ in 0..pick(dice, &[0, 1, 1, 2, 3, 3]) {
            let mishap = case.draw_mishap(dice);
            if case.mishaps.iter().all(|known| case.has_one_answer(known, &mishap)) {
                case.mishaps.push(mishap);
            }
        }
        case
    }

    /// A case of two or three rivals, for what the answer says of each. One mishap may strike any of them.
    pub(super) fn draw_rivals(seed: u64) -> Self {
        use Harm::{Crash, CtrlC, Loss};
        let dice = &mut Pcg64::seed_from_u64(seed);
        let mode =
            pick(dice, &[Mode::Comparison, Mode::Comparison, Mode::Sweep, Mode::Sweep, Mode::SweptObjective]);
        let load = match mode {
            Mode::Comparison => pick(dice, &[Load::Steady, Load::Steady, Load::Outage, Load::Closed]),
            _ => Load::Steady,
        };
        let names = &["redis", "rabbitmq", "nats"][..pick(dice, &[2, 2, 3])];
        let rival = |name: &&'static str| Truth {
            slowdown_in_hold: pick(dice, &[1.0, 1.0, 1.0, 20.0]),
            outage_s: 1,
            has_cycle: false,
            ..Truth::draw(dice, name, load)
        };
        let subjects = Vec::from_iter(names.iter().map(rival));
        let hold = pick(dice, &["0s", "45s", "45s"]);
        let trials = pick(dice, &["1", "3", "3"]);
        let stage = if hold == "0s" { Stage::Rounds } else { pick(dice, &[Stage::Rounds, Stage::Holds]) };
        let mishap =
            pick(dice, &[None, None, None, Some(CtrlC), Some(CtrlC), Some(Crash), Some(Loss)]).map(|harm| {
                Mishap {
                    harm,
                    stage,
                    spared: if stage == Stage::Rounds { pick(dice, &[0, 0, 1]) } else { 0 },
                    subject: dice.random_range(0..subjects.len()),
                    point: if mode == Mode::Comparison { None } else { pick(dice, &[None, Some(1)]) },
                }
            });
        let mishaps = Vec::from_iter(mishap);
        Self { mode, load, trials, hold: Some(hold), limits_memory: false, gate: None, subjects, mishaps }
    }

    /// Whether the right answer to two mishaps is beyond dispute. It is not for a miss in a trial that proves nothing.
    fn has_one_answer(&self, one: &Mishap, other: &Mishap) -> bool {
        match (one.harm.is_counted(), other.harm.is_counted()) {
            (true, true) => true,
            (false, false) => false,
            _ => !self.is_judged() || !one.can_meet(other),
        }
    }

    fn draw_mishap(&self, dice: &mut Pcg64) -> Mishap {
        use Harm::{Crash, CtrlC, Duplicates, FullMachine, Loss, Neighbour, Rejections, Unreadable};
        let mut stages = Vec::from_iter((self.mode != Mode::Capacity).then_some(Stage::Rounds));
        stages.extend(matches!(self.mode, Mode::Headroom | Mode::Capacity).then_some(Stage::Probes));
        stages.extend([Stage::Holds; 2].into_iter().filter(|_| self.has_hold()));
        let stage = pick(dice, &stages);
        let harm = pick(
            dice,
            &[
                Loss,
                Loss,
                Loss,
                Duplicates,
                Rejections,
                Rejections,
                Crash,
                Unreadable,
                Neighbour,
                FullMachine,
                CtrlC,
                CtrlC,
            ],
        );
        // An objective on an outage does not mind slow messages.
        let harm = if (harm, self.load) == (Neighbour, Load::Outage) { Loss } else { harm };
        let is_killed = (self.load, stage) == (Load::Outage, Stage::Rounds) && dice.random_bool(0.3);
        let harm = if is_killed { Harm::CutOff } else { harm };
        let is_swept = matches!(self.mode, Mode::Sweep | Mode::SweptObjective);
        let may_come_late = harm == CtrlC
            || (stage, self.mode) == (Stage::Probes, Mode::Headroom)
            || stage == Stage::Rounds
                && self.trials == "3"
                && matches!(harm, Loss | Duplicates | Crash | Unreadable);
        Mishap {
            harm,
            stage,
            spared: if may_come_late { pick(dice, &[0, 0, 1, 2]) } else { 0 },
            subject: if harm.is_counted() { dice.random_range(0..self.subjects.len()) } else { 0 },
            point: if is_swept && harm.is_counted() { pick(dice, &[None, Some(0), Some(1)]) } else { None },
        }
    }

    pub(super) fn is_judged(&self) -> bool {
        !matches!(self.mode, Mode::Comparison | Mode::Sweep | Mode::Curve | Mode::PreciseCurve)
    }

    pub(super) fn has_hold(&self) -> bool {
        self.hold.map_or(self.is_judged(), |length| length != "0s")
    }

    /// The earlier run that its gate compares with.
    pub(super) fn baseline(&self) -> Option<Self> {
        let faster = match self.gate? {
            Gate::Latency(faster) => faster,
            Gate::Outage => 1.0,
            _ => return None,
        };
        let earlier = |now: &Truth| Truth { round_trip_ms: now.round_trip_ms / faster, outage_s: 1, ..*now };
        Some(Self {
            mode: if self.mode == Mode::Capacity { self.mode } else { Mode::Comparison },
            hold: Some("0s"),
            gate: None,
            mishaps: Vec::new(),
            subjects: self.subjects.iter().map(earlier).collect(),
            ..*self
        })
    }

    pub(super) fn profile(&self) -> String {
        let open = |name, rate, seconds| {
            format!("[[phase]]\nname = '{name}'\nmodel = 'open'\nrate = {rate}\nduration = '{seconds}s'\n")
        };
        let steady = |seconds| open("steady", "'200/s'", seconds);
        let load = match self.load {
            Load::Steady => steady(4),
            Load::OneSecond => steady(1),
            Load::Burst => {
                steady(4) + &open("burst", "{ base = '200/s', peak = '600/s', at = '1s', lasts = '1s' }", 3)
            }
            Load::Steps => open("day", "{ steps = ['50/s', '400/s', '50/s'] }", 3),
            Load::Join => {
                steady(4) + "[consumer]\nwork = '10ms'\nevent = [{ at = '1ms', kind = 'join', count = 3 }]"
            }
            Load::Outage => steady(10) + "[[fault]]\nat = '2s'\nkind = 'pause'\nduration = '1s'",
            Load::Pauses(periods_ms) => {
                let fault = |(target, [from, to]): (&str, [u64; 2])| {
                    let length = to - from;
                    format!(
                        "[[fault]]\nat = '{from}ms'\nkind = 'pause'\ntarget = '{target}'\nduration = '{length}ms'\n"
                    )
                };
                steady(10) + &["redis", "nats"].into_iter().zip(periods_ms).map(fault).collect::<String>()
            }
            Load::Closed => {
                "[[phase]]\nname = 'full'\nmodel = 'closed'\nin_flight = 8\nduration = '5s'".to_owned()
            }
        };
        format!(
            "name = 'model'\ntrials = {}\nbudget = '1m'\nworkload = {{ payload = '256B', consumers = 1 }}\n{load}",
            self.trials
        )
    }

    pub(super) fn command(&self, profile: &Path, baseline: Option<&Path>) -> Vec<String> {
        let command = match self.mode {
            Mode::Comparison | Mode::Headroom => "compare queues",
            Mode::Curve => "compare queues --curve",
            Mode::PreciseCurve => "compare queues --curve --precision 5",
            Mode::Objective => "compare queues --headroom 1",
            Mode::Sweep | Mode::SweptObjective => "compare queues --sweep rate=200/s,400/s",
            Mode::Capacity => "capacity --from 400/s --growth 4 --precision 20",
        };
        let slo = match self.load {
            Load::Steps => "end_to_end_p99_us < 2s",
            Load::Outage => "unavailable_us < 3s",
            _ => "end_to_end_p99_us < 100ms",
        };
        let gate = self.gate.map(|gate| match gate {
            Gate::NoneLost => "*.delivery.lost == 0",
            Gate::NoneDuplicated => "*.delivery.duplicated == 0",
            Gate::NoneRejected => "*.delivery.rejected == 0",
            Gate::Latency(_) => "*.*.response_p95_us <= 1.5x baseline",
            Gate::Outage => "*.*.unavailable_us <= 10x baseline",
        });
        let names = Vec::from_iter(self.subjects.iter().map(|it| it.name)).join(",");
        let flags = [
            ("--backends", Some(names.as_str())),
            // Nothing starts, but the portable side would refuse PostgreSQL as a child process.
            ("--via", Some(if queuebench_os::IS_PORTABLE { "docker" } else { "native" })),
            ("--profile", profile.to_str()),
            ("--slo", self.is_judged().then_some(slo)),
            ("--slo", (self.is_judged() && self.limits_memory).then_some("rss_peak_bytes < 50MiB")),
            ("--hold", self.hold),
            ("--gate", gate),
            ("--baseline", baseline.and_then(Path::to_str)),
        ];
        let flags = flags.into_iter().filter_map(|(flag, value)| Some([flag, value?])).flatten();
        ["queuebench"].into_iter().chain(command.split(' ')).chain(flags).map(str::to_owned).collect()
    }
}
