//! Converts a scenario to phases: open phases for arrival rates, closed phases for numbers of users.

use std::time::Duration;

use queuebench_messages::units::{Rate, Span};

use crate::profile::document::{Item, Mapping};
use crate::profile::import::{closed_phase, open_phase, slug};
use crate::profile::validate::SHORTEST_PHASE;
use crate::profile::{Phase, ProfileError, RateShape};

/// Scenario keys without effect here: they configure the script and how k6 stops it.
const WITHOUT_EFFECT: [&str; 6] = ["exec", "env", "tags", "options", "gracefulStop", "gracefulRampDown"];
/// The most phases that approximate a ramp of users, since a closed phase has a fixed number in flight. Each lasts at
/// least a second.
const RAMP_STEPS: u32 = 4;
/// Replaces a rate of zero at the start or end of a ramp.
const MIN_RATE_PER_S: f64 = 1.0 / 60.0;
/// Leaves room for the stage's number within the 40 characters of a phase name.
const NAME_LEN: usize = 32;

const EXECUTORS: &str = "constant-arrival-rate, ramping-arrival-rate, constant-vus or ramping-vus";
const STAGES_FORM: &str = "must be a list like [{ \"duration\": \"30s\", \"target\": 10 }]";
const FIXED_WORK: &str =
    "is a fixed amount of work, and a phase lasts a fixed time: give a `duration` instead";

/// A k6 scenario, with the consecutive phases that it becomes.
pub(super) struct Scenario<'a> {
    pub(super) name: String,
    /// The table that describes it.
    pub(super) table: Mapping<'a>,
    /// The key that defines its phases, for errors.
    pub(super) load_key: &'static str,
    pub(super) start: Duration,
    pub(super) length: Duration,
    pub(super) phases: Vec<Phase>,
    /// Whether steps stand for a ramp of users.
    has_steps: bool,
}

/// A k6 stage: a duration and the rate or number of users to reach.
struct Stage {
    duration: Span,
    target: u32,
}

impl<'a> Scenario<'a> {
    /// The scenario that the top-level shortcut keys define.
    pub(super) fn from_shortcuts(options: &Mapping<'a>) -> Result<Self, ProfileError> {
        let mut scenario = Self::new("default", options.clone());
        if options.has("iterations") {
            return Err(options.about("iterations", FIXED_WORK));
        }
        if options.has("duration") && options.has("stages") {
            return Err(
                options.about("duration", "cannot be combined with `stages`, which have their own durations")
            );
        }
        if options.has("duration") {
            scenario.constant_users()?;
        } else if options.has("stages") {
            scenario.ramping_users("vus")?;
        } else {
            let message =
                "is missing, and so are `stages` and `vus` with `duration`: k6 would run one iteration";
            return Err(options.about("scenarios", message));
        }
        scenario.complete()
    }

    /// Reads the scenario `name` from the `scenarios` table.
    pub(super) fn read(scenarios: &Mapping<'a>, name: &str) -> Result<Self, ProfileError> {
        let Some(table) = scenarios.table(name)? else {
            return Err(scenarios.about(name, "is missing"));
        };
        let mut scenario = Self::new(name, table);
        let table = &scenario.table;
        let Some(executor) = table.text("executor")? else {
            return Err(table.about("executor", &format!("is missing; it is {EXECUTORS}")));
        };
        let keys: &[&str] = match executor {
            "constant-arrival-rate" => &["rate", "timeUnit", "duration", "preAllocatedVUs", "maxVUs"],
            "ramping-arrival-rate" => &["startRate", "timeUnit", "stages", "preAllocatedVUs", "maxVUs"],
            "constant-vus" => &["vus", "duration"],
            "ramping-vus" => &["startVUs", "stages"],
            "per-vu-iterations" | "shared-iterations" => {
                let message = format!("{executor} {FIXED_WORK}, with the executor constant-vus");
                return Err(table.about("executor", &message));
            }
            "externally-controlled" => {
                let message =
                    format!("is controlled from outside, which cannot be repeated; say {EXECUTORS}");
                return Err(table.about("executor", &message));
            }
            _ => return Err(table.about("executor", &format!("must be {EXECUTORS}"))),
        };
        table.refuse_unknown(&[&["executor", "startTime"], keys, &WITHOUT_EFFECT].concat())?;
        table.remark_no_effect(&WITHOUT_EFFECT);
        scenario.start = span(table, "startTime")?.map_or(Duration::ZERO, |span| span.0);
        match executor {
            "constant-arrival-rate" => scenario.constant_rate()?,
            "ramping-arrival-rate" => scenario.ramping_rate()?,
            "constant-vus" => scenario.constant_users()?,
            _ => scenario.ramping_users("startVUs")?,
        }
        scenario.complete()
    }

    fn new(name: &str, table: Mapping<'a>) -> Self {
        Self {
            name: name.to_owned(),
            table,
            load_key: "duration",
            start: Duration::ZERO,
            length: Duration::ZERO,
            phases: Vec::new(),
            has_steps: false,
        }
    }

    /// Returns the finished scenario, or an error if it sends nothing.
    fn complete(self) -> Result<Self, ProfileError> {
        if self.phases.iter().all(Phase::only_consumes) {
            return Err(self.table.about(self.load_key, "offers no load"));
        }
        Ok(self)
    }

    /// Adds the one open phase of the executor `constant-arrival-rate`.
    fn constant_rate(&mut self) -> Result<(), ProfileError> {
        let per_s = self.table.number("rate")?.unwrap_or(0);
        if per_s == 0 {
            return Err(self.table.about("rate", "must be over 0"));
        }
        let rate = Rate::per_second(f64::from(per_s) / self.unit_s()?);
        let duration = self.duration()?;
        self.open(&slug(&self.name, NAME_LEN), RateShape::Constant(rate), duration)
    }

    /// Adds an open phase for each stage of the executor `ramping-arrival-rate`.
    fn ramping_rate(&mut self) -> Result<(), ProfileError> {
        self.load_key = "stages";
        let unit_s = self.unit_s()?;
        let mut from = self.table.number("startRate")?.unwrap_or(0);
        for (index, Stage { duration, target }) in self.stages()?.into_iter().enumerate() {
            let rate = if from == target {
                RateShape::Constant(stage_rate(target, unit_s))
            } else {
                RateShape::Ramp { from: stage_rate(from, unit_s), to: stage_rate(target, unit_s) }
            };
            if from == 0 && target == 0 {
                self.pause(index, duration);
            } else if !duration.0.is_zero() {
                self.open(&self.stage_name(index), rate, duration)?;
            }
            from = target;
        }
        Ok(())
    }

    /// Adds the one closed phase of the executor `constant-vus`, with one message in flight for each user.
    fn constant_users(&mut self) -> Result<(), ProfileError> {
        let users = self.table.number("vus")?.unwrap_or(1);
        if users == 0 {
            return Err(self.table.about("vus", "must be over 0"));
        }
        let duration = self.duration()?;
        self.closed(&slug(&self.name, NAME_LEN), users, duration);
        self.remark_users("vus");
        Ok(())
    }

    /// Adds closed phases for the stages of the executor `ramping-vus`. A ramp becomes a few steps. `start_key` is the
    /// key that has the number of users at the start.
    fn ramping_users(&mut self, start_key: &str) -> Result<(), ProfileError> {
        self.load_key = "stages";
        let mut from = self.table.number(start_key)?.unwrap_or(1);
        for (index, Stage { duration, target }) in self.stages()?.into_iter().enumerate() {
            let steps = steps(from, target, duration.0);
            self.has_steps |= from != target && !duration.0.is_zero();
            if from == 0 && target == 0 {
                self.pause(index, duration);
            } else if !duration.0.is_zero() {
                let each = Span(duration.0 / u32::try_from(steps.len()).unwrap_or(1));
                for (step, &users) in steps.iter().enumerate() {
                    let name = self.stage_name(index);
                    let name = if steps.len() > 1 { format!("{name}.{}", step + 1) } else { name };
                    self.closed(&name, users, each);
                }
            }
            from = target;
        }
        self.remark_users("stages");
        Ok(())
    }

    /// Says how the phases differ from the scenario, if they do.
    pub(super) fn difference(&self) -> Option<String> {
        if !self.has_steps {
            return None;
        }
        Some(format!(
            "the users of scenario `{}` ramp in up to {RAMP_STEPS} steps with the same mean",
            self.name
        ))
    }

    /// Tells the user, in a remark about `key`, that the imported users do not sleep between their requests.
    fn remark_users(&self, key: &str) {
        let message = "counts users who send again as soon as they have an answer: a `sleep` of the script is not in its options. For think time, use [[user]] in a profile";
        self.table.remark(key, message);
    }

    /// Adds an open phase. k6's limit on the number of users becomes its bound on messages in flight.
    fn open(&mut self, name: &str, rate: RateShape, duration: Span) -> Result<(), ProfileError> {
        // k6 drops iterations that are due while all users are busy. Here the schedule waits and reports the lag.
        let most = self.table.number("maxVUs")?.or(self.table.number("preAllocatedVUs")?);
        let phase = Phase { in_flight: most.filter(|&most| most > 0), ..open_phase(name, rate, duration) };
        self.length += duration.0;
        self.phases.push(phase);
        Ok(())
    }

    fn closed(&mut self, name: &str, users: u32, duration: Span) {
        self.length += duration.0;
        self.phases.push(closed_phase(name, users, duration));
    }

    /// Puts a pause of this `length` before the scenario's phases.
    pub(super) fn pause_before(&mut self, length: Span) {
        if !length.0.is_zero() {
            self.phases.insert(0, pause(&format!("{}-pause", slug(&self.name, NAME_LEN)), length));
        }
    }

    /// Adds the stage at `index`, which has no load.
    fn pause(&mut self, index: usize, duration: Span) {
        if !duration.0.is_zero() {
            self.length += duration.0;
            self.phases.push(pause(&self.stage_name(index), duration));
        }
    }

    fn stage_name(&self, index: usize) -> String {
        format!("{}-{}", slug(&self.name, NAME_LEN), index + 1)
    }

    fn duration(&self) -> Result<Span, ProfileError> {
        span(&self.table, "duration")?.ok_or_else(|| self.table.about("duration", "is missing"))
    }

    /// Reads `timeUnit`, the time to which the scenario's rates refer, in seconds. The default is 1.
    fn unit_s(&self) -> Result<f64, ProfileError> {
        let unit = span(&self.table, "timeUnit")?.map_or(1.0, |unit| unit.0.as_secs_f64());
        if unit > 0.0 { Ok(unit) } else { Err(self.table.about("timeUnit", "must be over 0")) }
    }

    fn stages(&self) -> Result<Vec<Stage>, ProfileError> {
        let mut stages = Vec::new();
        for item in self.table.items("stages")? {
            let Item::Table(stage) = item else { return Err(self.table.about("stages", STAGES_FORM)) };
            stage.refuse_unknown(&["duration", "target"])?;
            let duration = span(&stage, "duration")?.ok_or_else(|| stage.about("duration", "is missing"))?;
            let target = stage.number("target")?.ok_or_else(|| stage.about("target", "is missing"))?;
            stages.push(Stage { duration, target });
        }
        if stages.is_empty() { Err(self.table.about("stages", STAGES_FORM)) } else { Ok(stages) }
    }
}

/// Converts `count` iterations in `unit_s` seconds to a rate. Zero becomes `MIN_RATE_PER_S`.
fn stage_rate(count: u32, unit_s: f64) -> Rate {
    Rate::per_second((f64::from(count) / unit_s).max(MIN_RATE_PER_S))
}

/// Builds an unmeasured phase without load, in which the subject works off its backlog.
fn pause(name: &str, duration: Span) -> Phase {
    let rate = RateShape::Constant(Rate::NONE);
    let duration = Span(duration.0.max(SHORTEST_PHASE));
    Phase { measured: false, ..open_phase(name, rate, duration) }
}

/// Returns the numbers of users for the steps that approximate a ramp. Each is the ramp's value in the middle of its
/// step, which preserves the average.
fn steps(from: u32, to: u32, duration: Duration) -> Vec<u32> {
    let seconds = u32::try_from(duration.as_secs()).unwrap_or(u32::MAX);
    // A step lasts at least a second, and differs from the one before by at least one user.
    let useful_steps = from.abs_diff(to).min(seconds);
    let count = u64::from(useful_steps.clamp(1, RAMP_STEPS));
    let half_steps = 2 * count;
    let mut users = Vec::new();
    for step in 0..count {
        let half_steps_passed = 2 * step + 1;
        let weighted_sum =
            u64::from(from) * (half_steps - half_steps_passed) + u64::from(to) * half_steps_passed;
        let rounded_mean = (weighted_sum + half_steps / 2) / half_steps;
        // A closed phase needs at least one user.
        users.push(u32::try_from(rounded_mean).unwrap_or(u32::MAX).max(1));
    }
    users
}

/// Reads a duration as k6 does: a number without a unit is in milliseconds.
pub(super) fn span(table: &Mapping<'_>, key: &str) -> Result<Option<Span>, ProfileError> {
    let Some(text) = table.text(key)? else { return Ok(None) };
    let is_number = text.parse::<f64>().is_ok();
    let text = if is_number { format!("{text}ms") } else { text.to_owned() };
    text.parse().map(Some).map_err(|error| table.about(key, &format!("cannot be used: {error}")))
}
