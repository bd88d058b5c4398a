//! A profile with several workloads, which run at the same time on one system: `[workloads.NAME]`, and a phase's `rates`.
//!
//! Such a profile never reaches a trial. It is split into one ordinary profile for each workload, and these run side by side.

use queuebench_messages::units::Rate;
use serde::{Deserialize, Serialize};

use super::validate::{self, Problem, Rules, Step};
use super::{Arrivals, FaultKind, Keys, Model, Phase, Profile, RateShape, ScheduledFault, Workload};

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
        for (index, phase) in own.phases.iter_mut().enumerate() {
            // The load of a workload waits before and after its closed phase, and all must stay in step.
            let borders_on_closed =
                index > 0 && self.phases[index - 1..=index].iter().any(|it| !it.closed.is_empty());
            phase.drain_first |= borders_on_closed;
            phase.keep_only(name);
        }
        own.faults.retain(|fault| self.hits_workload(fault, name));
        for fault in &mut own.faults {
            fault.workload = None;
        }
        own
    }

    /// Whether the workload `name` gets this fault. A client can be killed at work only while its workload sends.
    fn hits_workload(&self, fault: &ScheduledFault, name: &str) -> bool {
        if !fault.hits_client() {
            return true;
        }
        let is_meant = fault.workload.as_deref().is_none_or(|named| named == name);
        let has_client =
            fault.is(FaultKind::KillProducer) || self.workloads.get(name).is_some_and(|it| it.groups > 0);
        let index = (0..self.phases.len()).find(|index| fault.at.0 < self.planned_start(index + 1));
        let sends = index.is_some_and(|index| {
            let mut phase = self.phases[index].clone();
            phase.keep_only(name);
            !phase.only_consumes()
        });
        is_meant && has_client && sends
    }

    /// The name of the one of several workloads that this profile has been split off for.
    pub fn workload_name(&self) -> Option<&str> {
        self.among.as_ref().map(|among| among.name.as_str())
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

impl Phase {
    /// Makes it the ordinary phase of the workload `name`.
    fn keep_only(&mut self, name: &str) {
        let rate = std::mem::take(&mut self.rates).shift_remove(name);
        if let Some(in_flight) = std::mem::take(&mut self.closed).shift_remove(name) {
            self.model = Model::Closed;
            self.in_flight = Some(in_flight);
            self.arrivals = Arrivals::Constant;
        } else if self.model == Model::Open {
            self.rate = Some(rate.unwrap_or(RateShape::Constant(Rate::NONE)));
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
    // The other rules wait until the series have given each phase its length.
    if profile.phases.iter().any(Phase::lacks_duration) {
        return rules.into_problem();
    }
    for (index, fault) in profile.faults.iter().enumerate() {
        check_fault(profile, fault, &index.to_string(), &mut rules);
    }
    if let Some(problem) = rules.into_problem() {
        return Some(problem);
    }
    for (name, own) in profile.workloads.keys().zip(profile.each_workload()) {
        if let Some(problem) = validate::first_problem(&own) {
            return Some(in_workload(problem, profile, name));
        }
        if !own.phases.iter().any(|phase| phase.measured && !phase.only_consumes()) {
            let path = vec![Step::Key("workloads".to_owned()), Step::Key(name.clone())];
            return Some(Problem {
                path,
                message: "needs a rate in the `rates` of a measured phase, or a place in its `closed`"
                    .to_owned(),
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
}

/// Refuses a fault that would kill no client, since the run would pass without it.
fn check_fault(profile: &Profile, fault: &ScheduledFault, number: &str, rules: &mut Rules) {
    if let Some(name) = &fault.workload {
        check_name(profile, name, &["fault", number, "workload"], rules);
    }
    let who = fault.workload.as_deref().unwrap_or("a workload");
    let consumers = if fault.is(FaultKind::KillConsumer) { " to a consumer" } else { "" };
    rules.require(
        profile.workloads.keys().any(|name| profile.hits_workload(fault, name)),
        &["fault", number, "at"],
        &format!("must lie in a phase in which {who} sends{consumers}"),
    );
}

fn check_name(profile: &Profile, name: &str, path: &[&str], rules: &mut Rules) {
    if !profile.workloads.contains_key(name) {
        let known = Vec::from_iter(profile.workloads.keys().map(String::as_str));
        rules.refuse(path, &format!("has `{name}`, which is none of the workloads {}", known.join(", ")));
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
            let has_load = !phase.rates.is_empty() || !phase.closed.is_empty();
            rules.require(has_load, &["phase", number, "model"], &message);
        }
        Model::Closed => {
            let message = "goes with model = \"open\"; in a closed phase, each workload has `in_flight` messages in flight";
            rules.require(phase.rates.is_empty(), &["phase", number, "rates"], message);
            rules.require(phase.closed.is_empty(), &["phase", number, "closed"], message);
        }
    }
    for name in phase.rates.keys() {
        check_name(profile, name, &["phase", number, "rates"], rules);
    }
    for name in phase.closed.keys() {
        let path = ["phase", number, "closed"];
        check_name(profile, name, &path, rules);
        let message = format!("has `{name}`, and so has `rates`; take it out of one");
        rules.require(!phase.rates.contains_key(name), &path, &message);
    }
    rules.require(
        !phase.lacks_duration() || phase.first_series().is_some(),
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
fn in_workload(mut problem: Problem, profile: &Profile, name: &str) -> Problem {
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
        [Step::Key(_), Step::Index(index), Step::Key(last)]
            if last == "in_flight" && profile.phases[*index].closed.contains_key(name) =>
        {
            problem.path.splice(2.., [key("closed"), key(name)]);
        }
        [Step::Key(table), Step::Index(among_own), ..] if table == "fault" => {
            let mut own = (0..profile.faults.len())
                .filter(|index| profile.hits_workload(&profile.faults[*index], name));
            problem.path[1] = Step::Index(own.nth(*among_own).unwrap_or(*among_own));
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

    fn with_faults(faults: &str) -> Result<Profile, String> {
        Profile::parse(&format!("fault = [{faults}]\n{PLATFORM}"), "platform")
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_client_is_killed_in_the_workload_that_is_named_or_else_in_each_that_sends() {
        for (keys, wanted) in
            [("at = '1s'", [1, 0]), ("at = '6s'", [1, 1]), ("at = '6s', workload = 'export'", [0, 1])]
        {
            let profile = with_faults(&format!("{{ kind = 'kill-consumer', {keys} }}")).unwrap();
            assert_eq!(
                Vec::from_iter(profile.each_workload().iter().map(|own| own.faults.len())),
                wanted,
                "{keys}"
            );
        }
        for (keys, wanted) in [
            ("at = '1s', workload = 'export'", "in which export sends to a consumer"),
            ("at = '15s'", "in which a workload sends"),
            ("at = '6s', workload = 'exports'", "none of the workloads payments, export"),
        ] {
            let error = with_faults(&format!("{{ kind = 'kill-consumer', {keys} }}")).unwrap_err();
            assert!(error.contains(wanted), "{keys}: {error}");
        }
        let second_is_wrong =
            "{ kind = 'kill-consumer', at = '6s', workload = 'export' },\n{ kind = 'kill', at = '1s' }";
        let error = with_faults(second_is_wrong).unwrap_err();
        assert!(error.contains("line 2") && error.contains("needs a duration"), "{error}");
    }

    #[test]
    fn a_closed_workload_runs_in_step_with_an_open_one() {
        let text = PLATFORM
            .replace(", export = { from = \"10/s\", to = \"200/s\" } }", " }\nclosed = { export = 8 }");
        let after =
            "[[phase]]\nname = 'after'\nmodel = 'open'\nrates = { payments = '5/s' }\nduration = '1s'";
        let profile = Profile::parse(&format!("{text}\n{after}"), "platform").unwrap();
        let [payments, export] = &profile.each_workload()[..] else { panic!("two workloads") };
        let bulk = [payments, export].map(|own| (own.phases[1].model, own.phases[1].in_flight));
        assert_eq!(bulk, [(Model::Open, None), (Model::Closed, Some(8))]);
        assert_eq!([payments, export].map(Profile::segments), [[0..1, 1..2, 2..3], [0..1, 1..2, 2..3]]);
        for (closed, wanted) in
            [("export = 0", ".closed.export` must be 1 to"), ("payments = 8", "and so has `rates`")]
        {
            let error =
                Profile::parse(&text.replace("export = 8", closed), "platform").unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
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
