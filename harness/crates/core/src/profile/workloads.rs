//! A profile with several workloads, which run at the same time on one system: `[workloads.NAME]`, and a phase's `rates`.
//!
//! Such a profile never reaches a trial. It is split into one ordinary profile for each workload, and these run side by side.

use serde::{Deserialize, Serialize};

use super::validate::{self, Problem, Rules, Step};
use super::{FaultKind, Keys, Model, Phase, Profile, RateShape, Workload};
use crate::units::Rate;

/// Each workload has its own processes.
const WORKLOADS_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 30;

/// Says which of a profile's workloads a profile has been split off for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Among {
    /// The workload's own name.
    pub name: String,
    /// The names of all that run at the same time, with its own.
    pub all: Vec<String>,
}

impl Profile {
    /// Returns the ordinary profile of each workload. A profile with a single `[workload]` gives a copy of itself.
    pub fn each_workload(&self) -> Vec<Self> {
        if self.workloads.is_empty() {
            return vec![self.clone()];
        }
        self.workloads.iter().map(|(name, workload)| self.of_workload(name, workload)).collect()
    }

    fn of_workload(&self, name: &str, workload: &Workload) -> Self {
        let mut own = self.clone();
        // What was read of one workload's trace must not serve another.
        own.source = super::error::Source::default();
        own.workload = workload.clone();
        own.consumer = own.workload.consumer.take();
        own.workloads.clear();
        own.among = Some(Among { name: name.to_owned(), all: self.workloads.keys().cloned().collect() });
        for phase in &mut own.phases {
            let rate = std::mem::take(&mut phase.rates).shift_remove(name);
            if phase.model == Model::Open {
                phase.rate = Some(rate.unwrap_or(RateShape::Constant(Rate::NONE)));
            }
        }
        own
    }

    /// Returns how many workloads share the system with this one, itself included.
    pub fn workloads_at_once(&self) -> u16 {
        self.among.as_ref().map_or(1, |among| u16::try_from(among.all.len()).unwrap_or(u16::MAX))
    }

    /// Expands each workload's shorthand for a trace, as is done for `[workload]`.
    pub(super) fn adopt_traces_of_workloads(&mut self) {
        for workload in self.workloads.values_mut() {
            workload.adopt_trace(workload.keys != Keys::default());
        }
    }
}

/// Checks a profile that has `[workloads]`: first its own rules, and then the profile of each workload.
pub(super) fn first_problem(profile: &Profile) -> Option<Problem> {
    let mut rules = Rules::default();
    check_top_level(profile, &mut rules);
    for (name, workload) in &profile.workloads {
        check_workload(profile, name, workload, &mut rules);
    }
    for (index, phase) in profile.phases.iter().enumerate() {
        check_phase(profile, phase, &index.to_string(), &mut rules);
    }
    if let Some(problem) = rules.into_problem() {
        return Some(problem);
    }
    for (name, own) in profile.workloads.keys().zip(profile.each_workload()) {
        if let Some(problem) = validate::first_problem(&own) {
            return Some(in_workload(problem, name));
        }
        if !own.phases.iter().any(|phase| phase.measured && !phase.only_consumes()) {
            let path = vec![Step::Key("workloads".to_owned()), Step::Key(name.clone())];
            return Some(Problem {
                path,
                message: "needs a rate in the `rates` of a measured phase".to_owned(),
            });
        }
    }
    None
}

fn check_top_level(profile: &Profile, rules: &mut Rules) {
    let count = profile.workloads.len();
    rules.require(
        count <= WORKLOADS_MAX,
        &["workloads"],
        &format!("may be {WORKLOADS_MAX}, and are {count}"),
    );
    rules.require(
        profile.workload.is_absent(),
        &["workload"],
        "does not go with `workloads`; give it a name there",
    );
    rules.require(
        profile.consumer.is_none(),
        &["consumer"],
        "does not go with `workloads`; give each workload its own, like `consumer = { work = \"5ms\" }`",
    );
    rules.require(profile.trials != Profile::AUTO_TRIALS, &["trials"], "must be a number with `workloads`");
    for (key, is_given) in [
        ("user", !profile.users.is_empty()),
        ("stop_when_behind", profile.stop_when_behind),
        ("hold_highest_rate", profile.hold_highest_rate.is_some()),
    ] {
        rules.require(!is_given, &[key], "does not go with `workloads`");
    }
    for (index, fault) in profile.faults.iter().enumerate() {
        rules.require(
            !fault.is(FaultKind::KillConsumer) && !fault.is(FaultKind::KillProducer),
            &["fault", &index.to_string(), "kind"],
            "kills a client, and cannot say of which workload; a fault of a server hits them all",
        );
    }
}

fn check_workload(profile: &Profile, name: &str, workload: &Workload, rules: &mut Rules) {
    // A gate has the name between dots.
    let is_name = name.starts_with(char::is_alphabetic)
        && name.chars().count() <= NAME_CHARS_MAX
        && name.chars().all(|c| c != '.' && validate::is_name_char(c));
    let message =
        format!("must have names of up to {NAME_CHARS_MAX} letters, digits, `-` or `_`, from a letter on");
    rules.require(is_name, &["workloads"], &message);
    let is_taken = name == "delivery" || profile.phases.iter().any(|phase| phase.name == name);
    rules.require(
        !is_taken,
        &["workloads", name],
        "must not be called `delivery` or like a phase, for a gate's sake",
    );
    rules.require(
        workload.message.is_none(),
        &["workloads", name, "message"],
        "is for a service, which has one load",
    );
    rules.require(
        workload.payload.is_some(),
        &["workloads", name],
        "needs a line such as `payload = \"256B\"`",
    );
}

fn check_phase(profile: &Profile, phase: &Phase, number: &str, rules: &mut Rules) {
    let first = profile.workloads.keys().next().map(String::as_str).unwrap_or_default();
    let example = format!("`rates = {{ {first} = \"50/s\" }}`");
    rules.require(
        phase.rate.is_none(),
        &["phase", number, "rate"],
        &format!("names no workload; write {example}"),
    );
    match phase.model {
        Model::Open => {
            let message = format!("is open, so the phase needs {example}; for a pause, write \"0/s\"");
            rules.require(!phase.rates.is_empty(), &["phase", number, "model"], &message);
        }
        Model::Closed => rules.require(
            phase.rates.is_empty(),
            &["phase", number, "rates"],
            "goes with model = \"open\"; in a closed phase, each workload has `in_flight` messages in flight",
        ),
    }
    for name in phase.rates.keys().filter(|name| !profile.workloads.contains_key(*name)) {
        let known = Vec::from_iter(profile.workloads.keys().map(String::as_str));
        let message = format!("has `{name}`, which is none of the workloads {}", known.join(", "));
        rules.refuse(&["phase", number, "rates"], &message);
    }
    rules.require(
        !phase.lacks_duration(),
        &["phase", number, "duration"],
        "is missing or zero; all workloads share it, so add a line such as `duration = \"10s\"`",
    );
    for (key, is_given) in [("payload", phase.payload.is_some()), ("keys", phase.keys.is_some())] {
        rules.require(
            !is_given,
            &["phase", number, key],
            "belongs to a workload; set it in [workloads.NAME]",
        );
    }
    rules.require(
        phase.end_after_drain.is_none(),
        &["phase", number, "end_after_drain"],
        "does not go with `workloads`, whose phases end together",
    );
}

/// Moves a problem of a workload's own profile to the key of the profile that the user wrote.
fn in_workload(mut problem: Problem, name: &str) -> Problem {
    let key = |text: &str| Step::Key(text.to_owned());
    match &problem.path[..] {
        [Step::Key(table), ..] if table == "workload" => {
            problem.path.splice(..1, [key("workloads"), key(name)]);
        }
        [Step::Key(table), ..] if table == "consumer" => {
            problem.path.splice(..0, [key("workloads"), key(name)]);
        }
        [Step::Key(_), Step::Index(_), Step::Key(last)] if last == "rate" => {
            problem.path.splice(2.., [key("rates"), key(name)]);
        }
        _ => {}
    }
    problem
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLATFORM: &str = include_str!("../../../../examples/platform.toml");

    #[test]
    fn each_workload_gets_its_own_messages_consumers_and_rates() {
        let profile = Profile::parse(PLATFORM, "platform").unwrap();
        let [payments, export] = &profile.each_workload()[..] else { panic!("two workloads") };
        let messages =
            |own: &Profile| Vec::from_iter(own.phases.iter().map(|phase| own.planned_messages(phase)));
        assert_eq!(messages(payments), [Some(250.0), Some(500.0)]);
        assert_eq!(messages(export), [Some(0.0), Some(1_050.0)]);
        assert_eq!([payments, export].map(Profile::longest_message), [300, 100 << 10]);
        assert_eq!([payments, export].map(Profile::worker_limit_per_s), [None, Some(400.0)]);
        assert_eq!(payments.segments(), export.segments());
        for profile in [&profile, export] {
            assert_eq!(Profile::parse(&toml::to_string(profile).unwrap(), "shown").unwrap(), *profile);
        }
    }

    #[test]
    fn a_mistake_is_named_by_the_key_that_the_user_wrote() {
        for (from, to, wanted) in [
            ("consumers = 2", "consumers = 0", "`workloads.export.consumers` must be 1 to"),
            ("\"300B\"", "\"3B\"", "`workloads.payments.payload` must be at least 48B"),
            ("work = \"5ms\"", "concurrency = 0", "`workloads.export.consumer.concurrency`"),
            ("payload = \"300B\"", "", "`workloads.payments` needs a line such as"),
            (
                "rates = { payments = \"50/s\" }",
                "rate = \"50/s\"",
                "names no workload; write `rates = { payments",
            ),
            (
                "rates = { payments = \"50/s\" }",
                "rates = { pay = \"50/s\" }",
                "none of the workloads payments, export",
            ),
            (", export = { from = \"10/s\", to = \"200/s\" }", "", "`workloads.export` needs a rate"),
            ("\"calm\"", "\"export\"", "like a phase"),
            ("[workloads.payments]", "[workload]", "does not go with `workloads`"),
        ] {
            assert!(PLATFORM.contains(from), "{from}");
            let error = Profile::parse(&PLATFORM.replace(from, to), "platform").unwrap_err().to_string();
            assert!(error.contains(wanted) && error.contains("line"), "{to}: {error}");
        }
    }
}
