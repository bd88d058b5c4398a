//! Describes the effect of faults on each subject.

use indexmap::IndexMap;
use queuebench_model::{Fault, FaultKind, Metric, RecoveryDoubt};

use crate::{
    conclusion::{
        Caveat, Concluded, DeliveryState, Detail, FindingKind, Subject, TrialSeries,
        faults::{Estimate, Unrecovered},
    },
    run::Counted,
    sort::sort_by,
    text::{Clause, and, count, distinct, plural},
    words::fault_cost::{self, MIN_OUTAGE_S},
};

/// The headline has the outages of so many subjects. The table has all.
const OUTAGES_MAX: usize = 4;

/// The subjects that met such a fault and are proven to have lost nothing.
fn kept_all(run: &Concluded, is_meant: fn(&Fault) -> bool) -> Vec<&str> {
    let was_hit = |subject: &Subject| subject.faults().any(is_meant);
    let kept = run
        .each()
        .filter(|(subject, concluded)| was_hit(subject) && concluded.state == DeliveryState::NoneLost);
    kept.map(|(subject, _)| subject.name.as_str()).collect()
}

/// The end of the sentence on allowed losses: who met a fault too, and lost none.
pub(super) fn spared(run: &Concluded) -> Option<String> {
    match &kept_all(run, |_| true)[..] {
        [] => None,
        few @ ([_] | [_, _] | [_, _, _]) => Some(format!("{} lost none", and(few))),
        many => Some(format!("the other {} lost none", many.len())),
    }
}

/// The answer to a power cut, unless the sentence on allowed losses gives it.
pub(super) fn nothing_lost_in_power_cut(run: &Concluded) -> Option<String> {
    let names = kept_all(run, Fault::cut_power);
    let is_said = run.conclusion().has(FindingKind::AllowedLoss);
    (!names.is_empty() && !is_said).then(|| format!("In a power cut, {} lost nothing.", and(&names)))
}

/// Like `When its leader was killed, nats was unavailable for 8.4 s, and kafka for 11.4 s.`
fn outage(run: &Concluded) -> Option<String> {
    let mut outages: Vec<(&Subject, String)> =
        run.subjects.iter().filter_map(|subject| Some((subject, leading_outage(run, subject)?))).collect();
    sort_by(&mut outages, |a, b| outage_s(a.0).total_cmp(&outage_s(b.0)));
    let mut clauses: Vec<Clause> = outages
        .iter()
        .map(|(subject, outage)| Clause::new(&subject.name, "was unavailable", &format!(" for {outage}")))
        .collect();
    if clauses.len() > OUTAGES_MAX {
        let more = clauses.split_off(OUTAGES_MAX - 1).len();
        clauses.push(Clause::whole(format!("{more} more for longer")));
    }
    clauses.first()?;
    Some(format!("{}, {}.", opening(run), Clause::join(&clauses)))
}

/// Names the fault if all were alike.
pub(super) fn opening(run: &Concluded) -> String {
    let faults = run.subjects.iter().flat_map(|subject| subject.faults().map(move |fault| (subject, fault)));
    let occasions: Vec<Option<String>> = faults.map(|(subject, fault)| occasion(subject, fault)).collect();
    let kinds = distinct(run.subjects.iter().flat_map(Subject::faults).map(Fault::name));
    match occasions.first() {
        Some(Some(first)) if occasions.iter().all(|other| other.as_ref() == Some(first)) => first.clone(),
        _ if kinds.len() > 1 => "After the faults".to_owned(),
        _ => "After the fault".to_owned(),
    }
}

/// Like `When its leader was killed`, or `After the power cut`.
fn occasion(subject: &Subject, fault: &Fault) -> Option<String> {
    let verb = match fault.kind {
        _ if fault.is_own() => return None,
        FaultKind::KillConsumer => return Some("When a consumer was killed".to_owned()),
        FaultKind::KillProducer => return Some("When a producer was killed".to_owned()),
        FaultKind::Kill => "killed",
        FaultKind::Pause => "paused",
        FaultKind::Restart => "restarted",
        FaultKind::Cut => return Some("In the network partition".to_owned()),
        FaultKind::RollingRestart => return Some("In the rolling restart".to_owned()),
        _ => return fault.cut_power().then(|| "After the power cut".to_owned()),
    };
    Some(match fault.role() {
        Some(role) => format!("When its {role} was {verb}"),
        None if hit_whole(subject, fault) => format!("When its server was {verb}"),
        None => format!("When {} was {verb}", fault.victim),
    })
}

fn hit_whole(subject: &Subject, fault: &Fault) -> bool {
    [&subject.name, &subject.backend].contains(&&fault.victim.to_string())
}

fn outage_s(subject: &Subject) -> f64 {
    let phases = subject.summary.values().filter_map(|figures| figures.get(Metric::Unavailable.key()));
    phases.map(|figure| figure.median).sum::<f64>() / 1e6
}

/// `None` if there is none to tell, or if the sentence on an upgrade or on a missing recovery has it.
fn leading_outage(run: &Concluded, subject: &Subject) -> Option<String> {
    if still_missing(run, subject).is_some() || subject.faults().all(|fault| fault.is_upgrade()) {
        return None;
    }
    let seconds = outage_s(subject);
    let results = fault_cost::results(run, subject);
    if results.is_empty() {
        let is_lower_bound = subject.estimated_recovery().is_some_and(|estimate| estimate.outlasts_phase);
        let bound = if is_lower_bound { "at least " } else { "" };
        return (seconds >= MIN_OUTAGE_S).then(|| format!("{bound}{seconds:.1} s"));
    }
    // Nobody expects an outage of a killed client.
    let is_news = seconds >= MIN_OUTAGE_S || !subject.faults().all(|fault| fault.hit_client());
    is_news.then(|| fault_cost::total_outage(&results) + &fault_cost::worst_part(&results))
}

/// Names the subjects whose recovery is not decided, in a sentence for each cause.
pub(super) fn undecided(run: &Concluded) -> Vec<String> {
    let mut sentences = Vec::new();
    for (doubt, cause) in [
        (RecoveryDoubt::NoCalmTime, "no calm time came before the fault"),
        (RecoveryDoubt::TooLittleLoad, "too little load followed the fault"),
        (RecoveryDoubt::OwnBacklog, "a backlog was there before, or the load rose meanwhile"),
    ] {
        let doubted = run.subjects.iter().filter(|subject| subject.recovery_doubt() == Some(doubt));
        let names: Vec<&str> = doubted.map(|subject| subject.name.as_str()).collect();
        if !names.is_empty() {
            sentences.push(format!("The recovery of {} is not decided: {cause}.", and(&names)));
        }
    }
    sentences
}

/// The figures of a subject's recovery that the answer or its table gives.
#[derive(Clone, Copy)]
struct Said {
    outage: bool,
    recovery: bool,
}

impl Said {
    fn about(run: &Concluded, subject: &Subject) -> Self {
        let outage = match still_missing(run, subject) {
            Some(state) => !state.outage().is_empty(),
            None => leading_outage(run, subject).is_some(),
        };
        let (events, _) = run.ranking_metrics();
        let recovery = events
            .iter()
            .any(|(metric, phase)| *metric == Metric::Recovery && subject.figure(phase, *metric).is_some());
        Self { outage, recovery }
    }
}

/// The outages, and who did not recover.
pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    // An objective on the outage has its figure in the table.
    let outage = outage(run).filter(|_| run.objective().is_none());
    let opening = if outage.is_some() { "" } else { "After the fault, " };
    outage.into_iter().chain(unrecovered(run).map(|text| format!("{opening}{text}."))).collect()
}

/// Names every subject that did not recover.
fn unrecovered(run: &Concluded) -> Option<String> {
    let mut by_fate: IndexMap<String, Vec<String>> = IndexMap::new();
    for subject in &run.subjects {
        if let Some(state) = still_missing(run, subject) {
            by_fate.entry(state.fate()).or_default().push(format!("{}{}", subject.name, state.outage()));
        }
    }
    let clauses: Vec<String> = by_fate.iter().map(|(fate, names)| format!("{} {fate}", and(names))).collect();
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// Names the subjects whose outage is that of a restart, although they have replicas.
pub(super) fn no_failover(run: &Concluded) -> Option<Caveat> {
    let has_waited = |subject: &&Subject| subject.awaited_restart() && still_missing(run, subject).is_none();
    let names: Vec<&str> =
        run.subjects.iter().filter(has_waited).map(|subject| subject.name.as_str()).collect();
    let text = format!(
        "The harness restarted the killed server of {} before another replica answered.",
        and(&names)
    );
    (!names.is_empty()).then(|| Caveat::new("No failover", text))
}

fn still_missing(run: &Concluded, subject: &Subject) -> Option<Unrecovered> {
    match run.finding(subject, FindingKind::NotRecovered)?.detail {
        Detail::Unrecovered(state) => Some(state),
        _ => None,
    }
}

/// Describes the faults that hit a subject and their effect; `None` if none did.
pub(super) fn sentence(run: &Concluded, subject: &Subject) -> Option<String> {
    // The `failover` module describes a cluster's node failures.
    if subject.failovers().next().is_some() {
        return None;
    }
    let hit: Vec<&TrialSeries> = subject.trials.iter().filter(|trial| !trial.faults.is_empty()).collect();
    let descriptions: Vec<String> = subject.faults().map(|fault| describe_fault(subject, fault)).collect();
    if descriptions.is_empty() {
        return None;
    }
    let estimate = subject.estimated_recovery();
    let only_clients = subject.faults().all(|fault| fault.hit_client());
    // The `program` module says what a kill did to its jobs.
    if only_clients && subject.is_program {
        return None;
    }
    // The first lines have the outages of upgrades.
    if subject.faults().all(|fault| fault.is_upgrade()) {
        let trials =
            if hit.len() > 1 { format!(" in {}", plural(hit.len(), "trial")) } else { String::new() };
        let faults = and(&distinct(&descriptions));
        let counts = delivery_counts(run, subject).join(", ");
        return (!counts.is_empty()).then(|| format!("{} ({faults}): {counts}{trials}.", subject.name));
    }
    let is_estimated = !only_clients && !subject.has_fault_costs();
    let effect = if only_clients {
        match subject.slowest_delivery_s() {
            Some(seconds) => format!("every delivery came within {:.1} s", (seconds * 10.0).ceil() / 10.0),
            None => "some deliveries had not come when the trial ended".to_owned(),
        }
    } else if is_estimated {
        estimated_recovery(estimate, Said::about(run, subject))
    } else {
        total_outage(run, subject)
    };
    let dead_s = subject.killed_for_s();
    let mut text = format!("{} ({}): {effect}", subject.name, and(&distinct(&descriptions)));
    text.extend(
        dead_s.map(|dead_s| format!("; the harness had the server running again after {dead_s:.1} s")),
    );
    let counts = delivery_counts(run, subject);
    if !counts.is_empty() {
        text.push_str(&format!("; {}", counts.join(", ")));
    }
    if hit.len() > 1 {
        text.push_str(&format!(" in {}", plural(hit.len(), "trial")));
    }
    text.push('.');
    if is_estimated && estimate.is_some() {
        text.push_str(" These times are estimates from the record's windows.");
    }
    if fault_cost::results(run, subject).iter().any(|result| result.publishing.is_none()) {
        text.push_str(" This record shows only outages of the whole load.");
    }
    if subject.needs_longer_load() {
        text.push_str(" A longer --duration may show its recovery.");
    }
    Some(text)
}

/// Describes a fault, like `killed`, `leader killed`, or `kafka paused` for a composite.
pub(crate) fn describe_fault(subject: &Subject, fault: &Fault) -> String {
    if fault.is_own() {
        return fault.name().to_owned();
    }
    let noun = fault.name().replace('-', " ");
    let verb = match fault.kind {
        FaultKind::KillConsumer => return "a consumer killed".to_owned(),
        FaultKind::KillProducer => return "a producer killed".to_owned(),
        FaultKind::Kill => "killed",
        FaultKind::Pause => "paused",
        FaultKind::Restart => "restarted",
        FaultKind::Cut => "in a network partition",
        FaultKind::RollingRestart => "restarted in turn",
        FaultKind::CutOneWay => "cut off one way",
        _ => &noun,
    };
    match fault.role() {
        Some(role) if verb == noun => format!("{noun} of the {role}"),
        Some(role) => format!("{role} {verb}"),
        None if hit_whole(subject, fault) => verb.to_owned(),
        None => format!("{} {verb}", fault.victim),
    }
}

/// The table has the other figures, fault by fault.
fn total_outage(run: &Concluded, subject: &Subject) -> String {
    let results = fault_cost::results(run, subject);
    let mut text =
        format!("unavailable for {}{}", fault_cost::total_outage(&results), fault_cost::sides(&results));
    let elections: Vec<String> =
        results.iter().filter_map(|result| result.new_leader_s).map(fault_cost::time).collect();
    if !elections.is_empty() {
        text.push_str(&format!(", with a new leader after {}", and(&elections)));
        if let Some(timeout_s) = results[0].election_timeout_s {
            text.push_str(&format!(" at an election timeout of {}", fault_cost::time(timeout_s)));
        }
    }
    text
}

/// Describes the recovery in a record before 0.1.5.
fn estimated_recovery(estimate: Option<Estimate>, said: Said) -> String {
    let Some(Estimate { faults, unavailable_s, outlasts_phase, rate_s, p95_s, delivery_s }) = estimate else {
        return "too little data before the fault to measure recovery".to_owned();
    };
    if unavailable_s < MIN_OUTAGE_S && [rate_s, p95_s, delivery_s] == [Some(0.0); 3] {
        return "no measurable effect".to_owned();
    }
    let is_later = delivery_s.unwrap_or(f64::INFINITY) > rate_s.unwrap_or(f64::INFINITY);
    let mut times = vec![("the offered rate", rate_s), ("the old p95", p95_s)];
    if is_later {
        times.push(("delivery to consumers", delivery_s));
    }
    let times = times_back(&times, said.recovery);
    let outage = if unavailable_s < MIN_OUTAGE_S {
        "kept answering".to_owned()
    } else if outlasts_phase {
        format!("unavailable for at least {unavailable_s:.1} s")
    } else {
        format!("unavailable for {unavailable_s:.1} s")
    };
    match (faults, said.outage) {
        (1, true) => times,
        (1, false) => format!("{outage}, {times}"),
        (faults, true) => format!("at worst of {faults} faults, {times}"),
        (faults, false) => format!("{outage} over {faults} faults; at worst, {times}"),
    }
}

/// Says when each thing was back. The longest time is the time to recover, so it is left out if that `is_ranked`.
fn times_back(times: &[(&str, Option<f64>)], is_ranked: bool) -> String {
    let all_s: Option<Vec<f64>> = times.iter().map(|(_, after_s)| *after_s).collect();
    let longest_s = all_s.filter(|_| is_ranked).and_then(|all_s| all_s.into_iter().reduce(f64::max));
    let mut clauses = Vec::new();
    let mut last = Vec::new();
    for &(what, after_s) in times {
        match after_s {
            None => clauses.push(format!("{what} not back when the phase ended")),
            Some(_) if after_s == longest_s => last.push(what),
            Some(after_s) => clauses.push(format!("{what} back after {after_s:.1} s")),
        }
    }
    if !last.is_empty() {
        let when = if clauses.is_empty() { "at the same time" } else { "last" };
        clauses.push(format!("{} back {when}", and(&last)));
    }
    clauses.join(", ")
}

/// The delivery counts, like `none lost, 12 duplicated, 3 reordered`. The first lines have those of a loss.
fn delivery_counts(run: &Concluded, subject: &Subject) -> Vec<String> {
    let concluded = run.about(subject);
    let mut parts = Vec::new();
    match concluded.state {
        DeliveryState::NotVerified => parts.push("loss not verified".to_owned()),
        // The run does not know what the calls of an operation did.
        DeliveryState::NoneLost if !subject.is_function() => parts.push("none lost".to_owned()),
        _ => {}
    }
    if run.counted == Counted::Messages {
        for (messages, label) in
            [(concluded.in_trials.duplicated, "duplicated"), (concluded.in_trials.reordered, "reordered")]
        {
            let number = if messages == 0 { "none".to_owned() } else { count(messages) };
            parts.push(format!("{number} {label}"));
        }
    }
    parts
}
