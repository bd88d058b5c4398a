//! Validates a profile beyond its syntax. Reads no files.

use queuebench_model::condition;

use super::{Arrivals, Consumers, FaultKind, Keys, Model, Payload, Phase, Profile, RateShape};
use crate::envelope;
use crate::units::{Size, Span};

/// A broken rule and the path of its key.
pub(super) struct Problem {
    pub(super) path: Vec<Step>,
    pub(super) message: String,
}

/// One step from the document's root to a value.
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// The largest message, envelope included.
pub(super) const MAX_PAYLOAD_BYTES: u64 = 16 << 20;
/// The order check costs eight bytes per pair of producer and key in each consumer.
pub(super) const MAX_PRODUCER_KEYS: u64 = 10_000_000;
/// Of topics, of producers and of consumers in one shard. Some subjects allow fewer.
pub(super) const MAX_CLIENTS: u32 = 10_000;
pub(super) const MAX_GROUPS: u32 = 64;
const MAX_PARTITIONS: u32 = 10_000;
/// The most messages in a phase with Poisson arrivals, whose due times are precomputed at eight bytes each.
const MAX_LISTED: u32 = 20_000_000;

/// The first broken rule, in the order of the document.
pub(super) fn first_problem(profile: &Profile) -> Option<Problem> {
    let mut found = None;
    let mut check = |holds: bool, path: &[&str], message: &str| {
        if !holds && found.is_none() {
            let path =
                path.iter().map(|step| step.parse().map_or(Step::Key((*step).to_owned()), Step::Index));
            found = Some(Problem { path: path.collect(), message: message.to_owned() });
        }
    };

    let name_ok = !profile.name.is_empty()
        && profile.name.chars().count() <= 60
        && !profile.name.starts_with('.')
        && profile.name.chars().all(is_name_char);
    check(
        name_ok,
        &["name"],
        "must be 1 to 60 letters, digits, `-`, `_` or `.`, since it names the run's folder",
    );
    let trials_ok = (1..=1_000).contains(&profile.trials) || profile.trials == Profile::AUTO_TRIALS;
    check(trials_ok, &["trials"], "must be 1 to 1000, or \"auto\"");
    check((1..=24 * 3_600).contains(&profile.budget.0.as_secs()), &["budget"], "must be 1s to 24h");
    let warm_up_ok = profile.warm_up.is_none_or(|span| span.0.as_secs() <= 3_600);
    check(warm_up_ok, &["warm_up"], "must be at most 1h");
    check((1..=64).contains(&profile.shards), &["shards"], "must be 1 to 64");
    let slack_ok = profile.pacing_slack.is_none_or(|span| span.0 <= super::pacing::SLACK_MAX);
    check(slack_ok, &["pacing_slack"], "must be at most 10ms, since every latency includes it");
    let can_stop = profile.shards == 1 && !profile.has_faults();
    check(can_stop || !profile.stop_when_behind, &["stop_when_behind"], "needs a single shard and no faults");
    check(profile.window.0.as_millis() >= 50, &["window"], "must be at least 50ms");
    check((1..=3_600).contains(&profile.drain_deadline.0.as_secs()), &["drain_deadline"], "must be 1s to 1h");

    let workload = &profile.workload;
    for (key, value, most) in [
        ("producers", workload.producers, MAX_CLIENTS),
        ("consumers", workload.consumers, MAX_CLIENTS),
        ("topics", workload.topics, MAX_CLIENTS),
        ("partitions", workload.partitions, MAX_PARTITIONS),
    ] {
        check((1..=most).contains(&value.into()), &["workload", key], &format!("must be 1 to {most}"));
    }
    check(u32::from(workload.groups) <= MAX_GROUPS, &["workload", "groups"], "must be 0 to 64");
    let topics = u32::from(workload.topics);
    check(
        topics * u32::from(workload.producers) <= MAX_CLIENTS,
        &["workload", "producers"],
        "times topics must be at most 10000; for more, raise `shards`, since each shard has all of them",
    );
    check(
        u32::from(workload.all_producers()) * u32::from(profile.shards) <= u16::MAX.into(),
        &["workload", "producers"],
        "times topics times shards must be at most 65535, since a message has 16 bits for its producer",
    );
    check(
        topics.saturating_mul(workload.consumers.into()).saturating_mul(workload.reading_groups().into())
            <= MAX_CLIENTS,
        &["workload", "consumers"],
        "times groups times topics must be at most 10000; for more, raise `shards`, since each shard has all of them",
    );
    if let Some(message) = payload_problem(workload.payload(), profile) {
        check(false, &["workload", "payload"], &message);
    }
    if let Some(message) = profile.message() {
        if let Some(problem) = message.problem() {
            check(false, &["workload", "message"], &problem);
        }
        check(
            profile.stamp().is_in_body(),
            &["workload", "stamp"],
            "has no effect: a service's messages have no stamp",
        );
        let has_payloads = profile.phases.iter().any(|phase| phase.payload.is_some());
        check(!has_payloads, &["workload", "message"], "does not go with a phase's `payload`");
    }
    match workload.keys {
        Keys::None => {}
        Keys::Trace => check(workload.trace.is_some(), &["workload", "keys"], "needs a [workload.trace]"),
        Keys::Uniform { count } | Keys::Zipf { count, .. } => {
            check(count >= 1, &["workload", "keys"], "needs a count of at least 1");
            check(
                u64::from(count) * u64::from(workload.all_producers()) <= MAX_PRODUCER_KEYS,
                &["workload", "keys"],
                "times all producers must be at most 10 million, since order is proven for each pair",
            );
        }
    }
    check(has_valid_exponent(workload.keys), &["workload", "keys"], EXPONENT);

    check(!profile.phases.is_empty(), &["phase"], "needs at least one [[phase]]");
    check(profile.phases.len() <= 64, &["phase"], "may occur at most 64 times");
    check(
        profile.planned_duration().as_secs() <= 7 * 24 * 3_600,
        &["phase"],
        "must last at most a week in all",
    );
    check(
        profile.phases.iter().any(|p| p.measured),
        &["phase"],
        "needs at least one phase with measured = true",
    );
    for (position, phase) in profile.phases.iter().enumerate() {
        let index = position.to_string();
        let at = |key: &'static str| ["phase", index.as_str(), key];
        let first = profile.phases.iter().position(|p| p.name == phase.name);
        check(first == Some(position), &at("name"), "must be unique among the phases");
        let named = !phase.name.is_empty()
            && phase.name.chars().count() <= 40
            && phase.name.chars().all(is_name_char);
        check(named, &at("name"), "must be 1 to 40 letters, digits, `-`, `_` or `.`");
        let message = "must not be `delivery`, which is the ledger of all phases in a gate";
        check(phase.name != "delivery", &at("name"), message);
        check(phase.duration.0.as_millis() >= 10, &at("duration"), "must be at least 10ms");
        check((1..=1_000_000).contains(&phase.in_flight()), &at("in_flight"), "must be 1 to 1,000,000");
        check(
            phase
                .in_flight
                .is_none_or(|most| most >= u32::from(workload.all_producers()) * u32::from(profile.shards)),
            &at("in_flight"),
            "must be at least the number of producers of all topics and shards",
        );
        check(
            phase.consumers == Consumers::Running || profile.shards == 1,
            &at("consumers"),
            "can be paused in one shard only: a backlog is counted where it is drained",
        );
        if phase.consumers == Consumers::Absent {
            // A group that subscribes late could miss messages, which the ledger would count as lost.
            check(workload.groups <= 1, &at("consumers"), "can be absent with one group only");
            let before = &profile.phases[..position];
            let after = profile.phases.get(position + 1).map(|next| next.consumers);
            check(
                before.iter().all(|phase| phase.consumers == Consumers::Absent)
                    && after != Some(Consumers::Paused),
                &at("consumers"),
                "can be absent until they run for the first time, and not again",
            );
        }
        match phase.model {
            Model::Open => {
                check(
                    phase.rate.is_some(),
                    &at("model"),
                    "is open, so the phase needs a rate like \"10k/s\"",
                );
            }
            Model::Closed => {
                check(
                    phase.rate.is_none(),
                    &at("rate"),
                    "goes with model = \"open\"; a closed phase runs as fast as it can",
                );
                check(
                    phase.in_flight.is_some(),
                    &at("model"),
                    "is closed, so the phase needs in_flight, for instance 256",
                );
                check(phase.arrivals == Arrivals::Constant, &at("arrivals"), "goes with model = \"open\"");
            }
        }
        if let Some(payload) = &phase.payload
            && let Some(message) = payload_problem(payload, profile)
        {
            check(false, &at("payload"), &message);
        }
        if let Some(keys) = phase.keys {
            let known = workload.keys.count().unwrap_or(0);
            check(
                keys.count().is_some_and(|count| (1..=known).contains(&count)),
                &at("keys"),
                "must be uniform or zipf, with a count of at least 1 and at most that of [workload]",
            );
            check(has_valid_exponent(keys), &at("keys"), EXPONENT);
        }
        if let Some(message) = rate_problem(phase, workload.trace.is_some()) {
            check(false, &at("rate"), &message);
        }
    }
    let hold_ok = profile.hold_highest_rate.is_none_or(|span| (1..=24 * 3_600).contains(&span.0.as_secs()));
    check(hold_ok, &["hold_highest_rate"], "must be 1s to 24h");
    super::one_sided::rules(profile, &mut check);
    super::user::rules(profile, &mut check);
    super::consumer::rules(profile, &mut check);
    for (index, gate) in profile.gates.iter().enumerate() {
        if let Err(error) = condition::gate(gate) {
            check(false, &["gates", &index.to_string()], &format!("is not a valid gate: {error}"));
        }
    }
    let plain_names = profile.subjects.keys().all(|name| !name.contains(char::is_control));
    check(plain_names, &["subjects"], "must have names without control characters");
    let timeline = profile.timeline();
    check(timeline.len() <= 64, &["fault"], "may occur at most 64 times");
    for (index, fault) in timeline.iter().enumerate() {
        let place = index.to_string();
        let at = |key: &'static str| ["fault", place.as_str(), key];
        let duration = fault.duration.map(|span| span.0);
        match fault.has_duration() {
            false => check(
                duration.is_none(),
                &at("duration"),
                "does not apply to this kind; a restart takes as long as the server does",
            ),
            true => check(
                duration.is_some_and(|span| span.as_millis() >= 1),
                &at("kind"),
                "needs a duration, for instance \"1s\", after which it is undone",
            ),
        }
        check(
            !fault.is(FaultKind::Cut) || fault.target.is_none() || fault.member().is_some(),
            &at("target"),
            "of a cut is leader or follower: only a member of a store or a cluster can be cut off from others",
        );
        check(
            fault.at.0 + duration.unwrap_or_default() < profile.planned_duration(),
            &at("at"),
            &format!("and duration must end before the load does ({})", Span(profile.planned_duration())),
        );
        check(
            timeline[..index].iter().all(|earlier| !earlier.overlaps(fault)),
            &at("at"),
            "must not overlap another fault on the same server",
        );
    }
    found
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

const EXPONENT: &str = "needs an exponent over 0, up to 10";

fn has_valid_exponent(keys: Keys) -> bool {
    !matches!(keys, Keys::Zipf { exponent, .. } if !(exponent > 0.0 && exponent <= 10.0))
}

fn payload_problem(payload: &Payload, profile: &Profile) -> Option<String> {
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
    if size < envelope::LEN as u64 && profile.stamp().is_in_body() {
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
    let random =
        matches!(payload, Payload::Random { random_ratio, .. } if !(0.0..=1.0).contains(random_ratio));
    random.then(|| "needs a random_ratio from 0 to 1".to_owned())
}

fn rate_problem(phase: &Phase, has_trace: bool) -> Option<String> {
    let seconds = phase.duration.0.as_secs_f64();
    let peak = match phase.rate.as_ref()? {
        RateShape::Constant(rate) => rate.get(),
        RateShape::Ramp { from, to } => from.get().max(to.get()),
        RateShape::Steps(steps) if steps.is_empty() => return Some("needs at least one step".to_owned()),
        RateShape::Steps(steps) => steps.iter().map(|r| r.get()).fold(0.0, f64::max),
        RateShape::Spike { base, peak, at, lasts } => {
            if at.0 + lasts.0 > phase.duration.0 {
                return Some(format!("has a spike that ends after the phase ({})", phase.duration));
            }
            base.get().max(peak.get())
        }
        RateShape::Trace(_) if !has_trace => return Some("needs a [workload.trace]".to_owned()),
        RateShape::Trace(pace) if !(pace.speed > 0.0 && pace.speed.is_finite()) => {
            return Some("needs a speed over 0".to_owned());
        }
        RateShape::Trace(_) if phase.arrivals == Arrivals::Poisson => {
            return Some("has its own arrivals, so it cannot be poisson".to_owned());
        }
        RateShape::Trace(_) => return None,
    };
    if phase.arrivals == Arrivals::Poisson && peak * seconds > f64::from(MAX_LISTED) {
        return Some("times duration must be at most 20 million messages with poisson arrivals".to_owned());
    }
    None
}
