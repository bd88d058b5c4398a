//! Validates a profile beyond its syntax. Reads no files.

use std::time::Duration;

use queuebench_messages::envelope;
use queuebench_messages::message::MAX_PAYLOAD_BYTES;
use queuebench_messages::units::{Size, Span};
use queuebench_model::condition;

use super::{Arrivals, Consumers, FaultKind, FaultTarget, Keys, Model, Payload, Phase, Profile, RateShape};

/// A broken rule and the path of its key.
pub(super) struct Problem {
    pub(super) path: Vec<Step>,
    pub(super) message: String,
}

impl Problem {
    /// A problem with the `key` of the phase at `index`.
    pub(super) fn in_phase(index: usize, key: &str, message: String) -> Self {
        Self {
            path: vec![Step::Key("phase".to_owned()), Step::Index(index), Step::Key(key.to_owned())],
            message,
        }
    }
}

/// One step from the document's root to a value.
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// The order check costs eight bytes per pair of producer and key in each consumer.
pub(super) const MAX_PRODUCER_KEYS: u64 = 10_000_000;
/// Of topics, of producers and of consumers in one shard. Some subjects allow fewer.
pub(super) const MAX_CLIENTS: u32 = 10_000;
pub(super) const MAX_GROUPS: u32 = 64;
const MAX_PARTITIONS: u32 = 10_000;
/// The most messages in a phase with Poisson arrivals, whose due times are precomputed at eight bytes each.
const MAX_LISTED: u32 = 20_000_000;

pub(super) const SHORTEST_PHASE: Duration = Duration::from_millis(10);
pub(super) const LONGEST_LOAD: Duration = Duration::from_secs(7 * DAY_S);

const DAY_S: u64 = 24 * 3_600;

/// Remembers the first rule that a profile breaks. Later ones often follow from it, so they are not reported.
#[derive(Default)]
pub(super) struct Rules {
    first_broken: Option<Problem>,
}

impl Rules {
    /// Notes that the key at `path` is wrong, unless the rule `holds`. `message` continues a sentence that begins with
    /// the key.
    pub(super) fn require(&mut self, holds: bool, path: &[&str], message: &str) {
        if !holds {
            self.refuse(path, message);
        }
    }

    /// Notes that the key at `path` is wrong, unless an earlier problem is noted. A number in the path is an index into
    /// a list.
    pub(super) fn refuse(&mut self, path: &[&str], message: &str) {
        if self.first_broken.is_some() {
            return;
        }
        let mut steps = Vec::new();
        for &part in path {
            steps.push(match part.parse() {
                Ok(index) => Step::Index(index),
                Err(_) => Step::Key(part.to_owned()),
            });
        }
        self.first_broken = Some(Problem { path: steps, message: message.to_owned() });
    }

    pub(super) fn into_problem(self) -> Option<Problem> {
        self.first_broken
    }
}

/// Checks all rules, roughly in the order of a profile's file. Returns the first that is broken, or `None` if none is.
pub(super) fn first_problem(profile: &Profile) -> Option<Problem> {
    if !profile.workloads.is_empty() {
        return super::workloads::first_problem(profile);
    }
    let mut rules = Rules::default();
    check_top_level(profile, &mut rules);
    check_client_counts(profile, &mut rules);
    check_bodies(profile, &mut rules);
    check_keys(profile, &mut rules);
    check_phases(profile, &mut rules);
    if let Some(Span(length)) = profile.hold_highest_rate {
        rules.require((1..=DAY_S).contains(&length.as_secs()), &["hold_highest_rate"], "must be 1s to 24h");
    }
    super::one_sided::check(profile, &mut rules);
    // The rules on times wait until a trace or a series has given each phase its length.
    let knows_lengths = !profile.phases.iter().any(Phase::lacks_duration);
    if knows_lengths {
        super::user::check(profile, &mut rules);
        super::consumer::check(profile, &mut rules);
    }
    for (index, gate) in profile.gates.iter().enumerate() {
        if let Err(error) = condition::gate(gate) {
            rules.refuse(&["gates", &index.to_string()], &format!("is not a valid gate: {error}"));
        }
    }
    if profile.subjects.keys().any(|name| name.contains(char::is_control)) {
        rules.refuse(&["subjects"], "must have names without control characters");
    }
    rules.require(profile.faults.len() <= 64, &["fault"], "may occur at most 64 times");
    if knows_lengths {
        for index in 0..profile.faults.len() {
            check_fault(profile, index, &mut rules);
        }
    }
    rules.into_problem()
}

/// Checks the keys that stand before the first table.
fn check_top_level(profile: &Profile, rules: &mut Rules) {
    rules.require(
        is_name(&profile.name, 60) && !profile.name.starts_with('.'),
        &["name"],
        "must be 1 to 60 letters, digits, `-`, `_` or `.`, since it names the run's folder",
    );
    if profile.trials != Profile::AUTO_TRIALS {
        rules.require((1..=1_000).contains(&profile.trials), &["trials"], "must be 1 to 1000, or \"auto\"");
    }
    rules.require((1..=DAY_S).contains(&profile.budget.0.as_secs()), &["budget"], "must be 1s to 24h");
    if let Some(Span(warm_up)) = profile.warm_up {
        rules.require(warm_up.as_secs() <= 3_600, &["warm_up"], "must be at most 1h");
    }
    rules.require((1..=64).contains(&profile.shards), &["shards"], "must be 1 to 64");
    if let Some(Span(slack)) = profile.pacing_slack {
        rules.require(
            slack <= super::pacing::SLACK_MAX,
            &["pacing_slack"],
            "must be at most 10ms, since every latency includes it",
        );
    }
    if profile.stop_when_behind {
        let can_stop = profile.shards == 1 && !profile.has_faults();
        rules.require(can_stop, &["stop_when_behind"], "needs a single shard and no faults");
    }
    rules.require(profile.window.0.as_millis() >= 50, &["window"], "must be at least 50ms");
    let drain_s = profile.drain_deadline.0.as_secs();
    rules.require((1..=3_600).contains(&drain_s), &["drain_deadline"], "must be 1s to 1h");
}

/// Checks the numbers of topics, partitions, producers and consumers, each alone and multiplied.
fn check_client_counts(profile: &Profile, rules: &mut Rules) {
    let workload = &profile.workload;
    for (key, count, most) in [
        ("producers", workload.producers, MAX_CLIENTS),
        ("consumers", workload.consumers, MAX_CLIENTS),
        ("topics", workload.topics, MAX_CLIENTS),
        ("partitions", workload.partitions, MAX_PARTITIONS),
    ] {
        rules.require(
            (1..=most).contains(&count.into()),
            &["workload", key],
            &format!("must be 1 to {most}"),
        );
    }
    rules.require(u32::from(workload.groups) <= MAX_GROUPS, &["workload", "groups"], "must be 0 to 64");

    let topics = u32::from(workload.topics);
    rules.require(
        topics * u32::from(workload.producers) <= MAX_CLIENTS,
        &["workload", "producers"],
        "times topics must be at most 10000; for more, raise `shards`, since each shard has all of them",
    );
    rules.require(
        producers_of_all_shards(profile) <= u16::MAX.into(),
        &["workload", "producers"],
        "times topics times shards must be at most 65535, since a message has 16 bits for its producer",
    );
    let consumers_of_shard =
        topics.saturating_mul(workload.consumers.into()).saturating_mul(workload.reading_groups().into());
    rules.require(
        consumers_of_shard <= MAX_CLIENTS,
        &["workload", "consumers"],
        "times groups times topics must be at most 10000; for more, raise `shards`, since each shard has all of them",
    );
}

fn producers_of_all_shards(profile: &Profile) -> u32 {
    u32::from(profile.workload.all_producers()) * u32::from(profile.shards)
}

/// Checks `workload.payload`, or the `workload.message` that a service has in its place.
fn check_bodies(profile: &Profile, rules: &mut Rules) {
    let workload = &profile.workload;
    rules.require(
        !workload.is_absent(),
        &["workload"],
        "is missing; add the table `[workload]`, with a line such as `payload = \"256B\"`",
    );
    rules.require(
        workload.consumer.is_none(),
        &["workload", "consumer"],
        "is for one of `workloads`; write `[consumer]`",
    );
    // The parser refuses this too, but a program may have changed the fields since.
    let has_exactly_one = workload.payload.is_some() != workload.message.is_some();
    rules.require(has_exactly_one, &["workload"], "needs either `payload` or `message`");
    if let Some(problem) = payload_problem(workload.payload(), profile) {
        rules.refuse(&["workload", "payload"], &problem);
    }
    let Some(message) = &workload.message else { return };
    if let Some(problem) = message.problem() {
        rules.refuse(&["workload", "message"], &problem);
    }
    if !workload.stamp.is_in_body() {
        rules.refuse(&["workload", "stamp"], "has no effect: a service's messages have no stamp");
    }
    if profile.phases.iter().any(|phase| phase.payload.is_some()) {
        rules.refuse(&["workload", "message"], "does not go with a phase's `payload`");
    }
}

/// Checks `workload.keys`.
fn check_keys(profile: &Profile, rules: &mut Rules) {
    let workload = &profile.workload;
    let path = ["workload", "keys"];
    match workload.keys {
        Keys::None => {}
        Keys::Trace => rules.require(workload.trace.is_some(), &path, "needs a [workload.trace]"),
        Keys::Uniform { count } | Keys::Zipf { count, .. } => {
            rules.require(count >= 1, &path, "needs a count of at least 1");
            rules.require(
                u64::from(count) * u64::from(workload.all_producers()) <= MAX_PRODUCER_KEYS,
                &path,
                "times all producers must be at most 10 million, since order is proven for each pair",
            );
        }
    }
    check_exponent(workload.keys, &path, rules);
}

fn check_exponent(keys: Keys, path: &[&str], rules: &mut Rules) {
    if let Keys::Zipf { exponent, .. } = keys {
        rules.require(exponent > 0.0 && exponent <= 10.0, path, "needs an exponent over 0, up to 10");
    }
}

/// Checks the list of phases, and then each phase.
fn check_phases(profile: &Profile, rules: &mut Rules) {
    let phases = &profile.phases;
    rules.require(!phases.is_empty(), &["phase"], "needs at least one [[phase]]");
    rules.require(phases.len() <= 64, &["phase"], "may occur at most 64 times");
    rules.require(profile.planned_duration() <= LONGEST_LOAD, &["phase"], "must last at most a week in all");
    let has_measured = phases.iter().any(|phase| phase.measured);
    rules.require(has_measured, &["phase"], "needs at least one phase with measured = true");

    for index in 0..phases.len() {
        check_phase_name(phases, index, rules);
        check_phase_size(profile, index, rules);
        check_phase_consumers(profile, index, rules);
        check_phase_model(&phases[index], index, rules);
        check_phase_messages(profile, index, rules);
    }
}

fn check_phase_name(phases: &[Phase], index: usize, rules: &mut Rules) {
    let name = &phases[index].name;
    let path = ["phase", &index.to_string(), "name"];
    let is_unique = phases[..index].iter().all(|earlier| earlier.name != *name);
    rules.require(is_unique, &path, "must be unique among the phases");
    rules.require(is_name(name, 40), &path, "must be 1 to 40 letters, digits, `-`, `_` or `.`");
    rules.require(
        name != "delivery",
        &path,
        "must not be `delivery`, which is the ledger of all phases in a gate",
    );
}

/// Checks a phase's `duration` and `in_flight`.
fn check_phase_size(profile: &Profile, index: usize, rules: &mut Rules) {
    let phase = &profile.phases[index];
    let number = index.to_string();
    let path = ["phase", &number, "duration"];
    if phase.lacks_duration() {
        let message = "is missing or zero; add a line such as `duration = \"10s\"`";
        rules.require(profile.has_length_from_file(phase), &path, message);
    } else {
        rules.require(phase.duration.0 >= SHORTEST_PHASE, &path, "must be at least 10ms");
    }
    if let Some(in_flight) = phase.in_flight {
        let path = ["phase", &number, "in_flight"];
        rules.require((1..=1_000_000).contains(&in_flight), &path, "must be 1 to 1,000,000");
        rules.require(
            in_flight >= producers_of_all_shards(profile),
            &path,
            "must be at least the number of producers of all topics and shards",
        );
    }
}

/// Checks a phase whose consumers are paused or absent.
fn check_phase_consumers(profile: &Profile, index: usize, rules: &mut Rules) {
    let consumers = profile.phases[index].consumers;
    let path = ["phase", &index.to_string(), "consumers"];
    if consumers != Consumers::Running {
        rules.require(
            profile.shards == 1,
            &path,
            "can be paused in one shard only: a backlog is counted where it is drained",
        );
    }
    if let Some(Span(after)) = profile.phases[index].end_after_drain {
        let path = ["phase", &index.to_string(), "end_after_drain"];
        let drains = matches!(
            &profile.phases[..],
            [.., before, last] if before.consumers != Consumers::Running && profile.consumes_in(last)
        );
        let is_last = index + 1 == profile.phases.len();
        rules.require(
            drains && is_last,
            &path,
            "is for a last phase whose consumers were paused or absent before",
        );
        rules.require(after < profile.phases[index].duration.0, &path, "must be shorter than the `duration`");
    }
    if consumers == Consumers::Absent {
        // A group that subscribes late could miss messages, which the ledger would count as lost.
        rules.require(profile.workload.groups <= 1, &path, "can be absent with one group only");
        let were_always_absent =
            profile.phases[..index].iter().all(|earlier| earlier.consumers == Consumers::Absent);
        let pause_next =
            profile.phases.get(index + 1).is_some_and(|next| next.consumers == Consumers::Paused);
        rules.require(
            were_always_absent && !pause_next,
            &path,
            "can be absent until they run for the first time, and not again",
        );
    }
}

/// Checks that a phase has the keys that its model needs, and none of the other model.
fn check_phase_model(phase: &Phase, index: usize, rules: &mut Rules) {
    let number = index.to_string();
    rules.require(
        phase.rates.is_empty(),
        &["phase", &number, "rates"],
        "is for `[workloads.NAME]`; write `rate`",
    );
    rules.require(
        phase.closed.is_empty(),
        &["phase", &number, "closed"],
        "is for `[workloads.NAME]`; write model = \"closed\" and `in_flight`",
    );
    match phase.model {
        Model::Open => rules.require(
            phase.rate.is_some(),
            &["phase", &number, "model"],
            "is open, so the phase needs a rate like \"10k/s\"",
        ),
        Model::Closed => {
            rules.require(
                phase.rate.is_none(),
                &["phase", &number, "rate"],
                "goes with model = \"open\"; a closed phase runs as fast as it can",
            );
            rules.require(
                phase.in_flight.is_some(),
                &["phase", &number, "model"],
                "is closed, so the phase needs in_flight, for instance 256",
            );
            rules.require(
                phase.arrivals == Arrivals::Constant,
                &["phase", &number, "arrivals"],
                "goes with model = \"open\"",
            );
        }
    }
}

/// Checks a phase's `payload`, `keys` and `rate`.
fn check_phase_messages(profile: &Profile, index: usize, rules: &mut Rules) {
    let phase = &profile.phases[index];
    let number = index.to_string();
    if let Some(payload) = &phase.payload
        && let Some(problem) = payload_problem(payload, profile)
    {
        rules.refuse(&["phase", &number, "payload"], &problem);
    }
    if let Some(keys) = phase.keys {
        let path = ["phase", &number, "keys"];
        let keys_of_workload = profile.workload.keys.count().unwrap_or(0);
        rules.require(
            keys.count().is_some_and(|count| (1..=keys_of_workload).contains(&count)),
            &path,
            "must be uniform or zipf, with a count of at least 1 and at most that of [workload]",
        );
        check_exponent(keys, &path, rules);
    }
    if let Some(problem) = rate_problem(phase, profile.workload.trace.is_some()) {
        rules.refuse(&["phase", &number, "rate"], &problem);
    }
}

/// Checks the fault at `index` against the load and the faults before it.
fn check_fault(profile: &Profile, index: usize, rules: &mut Rules) {
    let fault = &profile.faults[index];
    let number = index.to_string();
    let duration = fault.duration.map(|span| span.0).unwrap_or_default();
    if fault.has_duration() {
        rules.require(
            duration.as_millis() >= 1,
            &["fault", &number, "kind"],
            "needs a duration, for instance \"1s\", after which it is undone",
        );
    } else {
        rules.require(
            fault.duration.is_none(),
            &["fault", &number, "duration"],
            "does not apply to this kind; a restart takes as long as the server does",
        );
    }
    rules.require(
        fault.workload.is_none(),
        &["fault", &number, "workload"],
        "is for `[workloads.NAME]`; take it out",
    );
    if fault.is(FaultKind::Cut) && matches!(fault.target, Some(FaultTarget::Server(_))) {
        rules.refuse(
            &["fault", &number, "target"],
            "of a cut is leader or follower: only a member of a store or a cluster can be cut off from others",
        );
    }
    let load = profile.planned_duration();
    rules.require(
        fault.at.0 + duration < load,
        &["fault", &number, "at"],
        &format!("and duration must end before the load does ({})", Span(load)),
    );
    if profile.faults[..index].iter().any(|earlier| earlier.overlaps(fault)) {
        rules.refuse(&["fault", &number, "at"], "must not overlap another fault on the same server");
    }
}

const TRACE_PATH: &str = "can have the path of a .jsonl, .json or .csv file in [workload]; for any other trace, \
    [workload.trace] says how it is read";

/// Whether `c` may appear in a name: letters and digits of any script, `-`, `_` and `.`. Names are used in gates and
/// folder names.
pub(super) fn is_name_char(c: char) -> bool {
    if c.is_ascii() {
        c.is_ascii_alphanumeric() || "-_.".contains(c)
    } else {
        // Combining marks are separate characters, which `is_alphanumeric` excludes.
        !c.is_whitespace() && !c.is_control()
    }
}

fn is_name(name: &str, most_chars: usize) -> bool {
    (1..=most_chars).contains(&name.chars().count()) && name.chars().all(is_name_char)
}

/// Describes what is wrong with the payload of the workload or of a phase, or returns `None` if it is valid.
fn payload_problem(payload: &Payload, profile: &Profile) -> Option<String> {
    if let Payload::Mixed(mix) = payload {
        return mix.problem().or_else(|| mix.parts().find_map(|(part, _)| payload_problem(&part, profile)));
    }
    let has_trace = profile.workload.trace.is_some();
    if let Payload::Trace { path, .. } = payload {
        // `adopt_trace` has already moved the workload's path to [workload.trace] if its extension is known.
        match path {
            Some(_) if has_trace => {
                return Some("must not have a path beside that of [workload.trace]".to_owned());
            }
            Some(_) => return Some(TRACE_PATH.to_owned()),
            None if !has_trace => return Some("needs a path, or a [workload.trace]".to_owned()),
            None => {}
        }
    }
    let Size(size) = payload.size()?;
    if size < envelope::LEN as u64 && profile.workload.stamp.is_in_body() {
        let least = Size(envelope::LEN as u64);
        return Some(format!(
            "must be at least {least}, since the body begins with a stamp; `workload.stamp = \"header\"` allows less"
        ));
    }
    if size == 0 {
        return Some("must be at least 1B".to_owned());
    }
    if size > MAX_PAYLOAD_BYTES {
        return Some(format!("must be at most {}", Size(MAX_PAYLOAD_BYTES)));
    }
    if let Payload::Random { random_ratio, .. } = payload
        && !(0.0..=1.0).contains(random_ratio)
    {
        return Some("needs a random_ratio from 0 to 1".to_owned());
    }
    None
}

/// Describes what is wrong with the rate of a phase. Returns `None` if the rate is valid, or the phase has none.
fn rate_problem(phase: &Phase, has_trace: bool) -> Option<String> {
    let seconds = phase.duration.0.as_secs_f64();
    let shape = phase.rate.as_ref()?;
    match shape {
        RateShape::Steps(steps) if steps.is_empty() => return Some("needs at least one step".to_owned()),
        RateShape::Steps(_) | RateShape::Ramp { .. } if shape.peak_per_s() == Some(0.0) => {
            return Some("is zero throughout; for a pause, write \"0/s\"".to_owned());
        }
        RateShape::Spike { at, lasts, .. } if at.0 + lasts.0 > phase.duration.0 => {
            return Some(format!("has a spike that ends after the phase ({})", phase.duration));
        }
        RateShape::Series(series) if let Some(problem) = series.problem(phase.duration) => {
            return Some(problem);
        }
        RateShape::Trace(_) if !has_trace => return Some("needs a [workload.trace]".to_owned()),
        RateShape::Trace(pace) if !(pace.speed > 0.0 && pace.speed.is_finite()) => {
            return Some("needs a speed over 0".to_owned());
        }
        RateShape::Trace(_) if phase.arrivals == Arrivals::Poisson => {
            return Some("has its own arrivals, so it cannot be poisson".to_owned());
        }
        _ => {}
    }
    let peak_per_s = shape.peak_per_s()?;
    if phase.arrivals == Arrivals::Poisson && peak_per_s * seconds > f64::from(MAX_LISTED) {
        return Some("times duration must be at most 20 million messages with poisson arrivals".to_owned());
    }
    None
}
