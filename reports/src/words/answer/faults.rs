//! Describes the effect of faults on each subject.

use indexmap::IndexMap;
use queuebench_model::{Fault, FaultKind, RecoveryDoubt};

use crate::{
    conclusion::{
        Caveat, Concluded, DeliveryState, Detail, FindingKind, Subject,
        faults::{FaultResult, Unrecovered},
    },
    run::Counted,
    text::{Clause, and, count, distinct, plural},
    words::fault_cost,
};

mod slowdown;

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
    let length_s = |subject: &Subject| subject.unavailable_s().unwrap_or(0.0);
    outages.sort_by(|a, b| length_s(a.0).total_cmp(&length_s(b.0)));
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
        FaultKind::SlowLink => return Some("When a link became slow".to_owned()),
        FaultKind::SlowDisk => return Some("When the disk became slow".to_owned()),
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

/// `None` if there is none to tell, or if the sentence on an upgrade or on a missing recovery has it.
fn leading_outage(run: &Concluded, subject: &Subject) -> Option<String> {
    if still_missing(run, subject).is_some() || subject.faults().all(|fault| fault.is_upgrade()) {
        return None;
    }
    let mut results = fault_cost::results(run, subject);
    if results.is_empty() {
        let bound = if subject.outage_outlasts_phase() { "at least " } else { "" };
        return Some(format!("{bound}{:.1} s", subject.unavailable_s()?));
    }
    results.retain(|result| !result.is_only_slow());
    let is_outage = results.iter().any(|result| result.is_outage);
    is_outage.then(|| fault_cost::total_outage(&results) + &fault_cost::worst_part(&results))
}

/// Names the subjects whose recovery is not decided, in a sentence for each cause.
pub(super) fn undecided(run: &Concluded) -> Vec<String> {
    let mut sentences = Vec::new();
    for (doubt, cause) in [
        (RecoveryDoubt::NoCalmTime, "no normal load came before the fault"),
        (RecoveryDoubt::TooLittleLoad, "too little load followed the fault"),
        (RecoveryDoubt::OwnBacklog, "a backlog was there before, or the load rose meanwhile"),
    ] {
        let doubted = run.subjects.iter().filter(|subject| subject.recovery_doubt() == Some(doubt));
        let names: Vec<&str> = doubted.map(|subject| subject.name.as_str()).collect();
        if !names.is_empty() {
            sentences.push(format!("The recovery of {} is inconclusive: {cause}.", and(&names)));
        }
    }
    sentences
}

/// The outages, who did not recover, and the latency in a fault that only slows.
pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    // An objective on the outage has its figure in the table.
    let outage = outage(run).filter(|_| run.objective().is_none());
    let opening = if outage.is_some() { "" } else { "After the fault, " };
    let unrecovered = unrecovered(run).map(|text| format!("{opening}{text}."));
    let slowdown = slowdown::sentence(run);
    // The answer has room for two, and a failure comes before a figure.
    let all = if outage.is_some() { [outage, unrecovered, slowdown] } else { [slowdown, unrecovered, None] };
    all.into_iter().flatten().collect()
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
    let text =
        format!("queuebench restarted the killed server of {} before another replica answered.", and(&names));
    (!names.is_empty()).then(|| Caveat::new("No failover", text))
}

fn still_missing(run: &Concluded, subject: &Subject) -> Option<Unrecovered> {
    match run.finding(subject, FindingKind::NotRecovered)?.detail {
        Detail::Unrecovered(state) => Some(state),
        _ => None,
    }
}

/// What a subject's faults did, beyond the figures of the tables; `None` if there is nothing more.
pub(super) fn sentence(run: &Concluded, subject: &Subject) -> Option<String> {
    subject.faults().next()?;
    let only_clients = subject.faults().all(|fault| fault.hit_client());
    // The modules `failover` and `program` describe these.
    if subject.failovers().next().is_some() || only_clients && subject.kind.has_workers {
        return None;
    }
    let results = fault_cost::results(run, subject);
    let mut facts = Vec::from_iter(limit_of_record(subject, &results));
    if !only_clients && !subject.faults().all(|fault| fault.is_upgrade()) {
        let outages = Vec::from_iter(results.iter().copied().filter(|result| !result.is_only_slow()));
        facts.extend(fault_cost::shorter_sides(&outages));
        facts.extend(election(&results));
    }
    if let Some(dead_s) = subject.killed_for_s() {
        facts.push(format!("queuebench had the server running again after {dead_s:.1} s"));
    }
    facts.extend(repeats_and_order(run, subject));
    if subject.needs_longer_load() {
        facts.push("a longer --duration may show its recovery".to_owned());
    }
    let faults: Vec<String> = subject.faults().map(|fault| describe_fault(subject, fault)).collect();
    (!facts.is_empty())
        .then(|| format!("{} ({}): {}.", subject.name, and(&distinct(&faults)), facts.join("; ")))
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

/// What an earlier release did not measure of a fault.
fn limit_of_record(subject: &Subject, results: &[&FaultResult]) -> Option<String> {
    let words = if results.iter().any(|result| result.publishing.is_none()) {
        "this record shows only outages of the whole load"
    } else if subject.has_fault_costs()
        || subject.faults().all(|fault| fault.is_upgrade() || fault.hit_client())
    {
        return None;
    } else if subject.has_recovery_estimate() {
        "its times are estimates from the record's windows"
    } else {
        "too little data before the fault to measure recovery"
    };
    Some(words.to_owned())
}

/// Like `a new leader after 0.6 s, at an election timeout of 0.5 s`.
fn election(results: &[&FaultResult]) -> Option<String> {
    let times: Vec<String> =
        results.iter().filter_map(|result| result.new_leader_s).map(fault_cost::time).collect();
    times.first()?;
    let timeout = results[0].election_timeout_s.map(fault_cost::time);
    let timeout = timeout.map(|time| format!(", at an election timeout of {time}")).unwrap_or_default();
    Some(format!("a new leader after {}{timeout}", and(&times)))
}

/// Like `12 duplicated, none reordered in 3 trials`. The table has what was lost.
fn repeats_and_order(run: &Concluded, subject: &Subject) -> Option<String> {
    let counts = run.about(subject).in_trials;
    let [duplicated, reordered] = [counts.duplicated, counts.reordered]
        .map(|messages| if messages == 0 { "none".to_owned() } else { count(messages) });
    let hit = subject.hit_trials().count();
    let trials = if hit > 1 { format!(" in {}", plural(hit, "trial")) } else { String::new() };
    (run.counted == Counted::Messages)
        .then(|| format!("{duplicated} duplicated, {reordered} reordered{trials}"))
}
