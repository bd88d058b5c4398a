//! Words what an upgrade or a rollback did to the load.

use queuebench_model::{Unit, UpgradeLatency};

use crate::{
    conclusion::{Concluded, Subject, UpgradeResult},
    text::{Scale, and, count, span},
    words::fault_cost::time,
};

/// Like `nats was upgraded from 2.11.3 to 2.12.1, and was unavailable for …; response p95 …`.
/// `at` names a sweep's points.
pub(super) fn clause(name: &str, result: &UpgradeResult, at: &str) -> String {
    let separator = if result.outages_s.is_empty() { ": " } else { "; " };
    outcome(name, result, at)
        + &latencies(result).map(|words| format!("{separator}{words}")).unwrap_or_default()
}

/// The same without the latencies.
pub(super) fn outcome(name: &str, result: &UpgradeResult, at: &str) -> String {
    let UpgradeResult { child, from, to, .. } = result;
    let verb = if result.is_rollback { "was rolled back" } else { "was upgraded" };
    let who = child.as_ref().map_or_else(|| name.to_owned(), |child| format!("The child {child} of {name}"));
    let outages = outages(result).map(|words| format!(", and was {words}")).unwrap_or_default();
    format!("{who} {verb} from {from} to {to}{at}{outages}")
}

/// Like `nats from 2.11.3 to 2.12.1: response p95 …`.
pub(super) fn latency_sentence(name: &str, result: &UpgradeResult, at: &str) -> Option<String> {
    Some(format!("{name} from {} to {}{at}: {}.", result.from, result.to, latencies(result)?))
}

fn latencies(result: &UpgradeResult) -> Option<String> {
    let response = latency("response", result, result.response_p95_us);
    let both: Vec<String> =
        response.into_iter().chain(latency("end-to-end", result, result.end_to_end_p95_us)).collect();
    (!both.is_empty()).then(|| both.join("; "))
}

fn outages(result: &UpgradeResult) -> Option<String> {
    let length = |&seconds: &f64| match seconds < result.resolution_s {
        true => format!("under {}", time(result.resolution_s)),
        false => time(seconds),
    };
    match &Vec::from_iter(result.outages_s.iter().map(length))[..] {
        [] => None,
        [only] => Some(format!("unavailable for {only}")),
        all if all.iter().all(|step| *step == all[0]) => {
            Some(format!("unavailable for {} at each of {} steps", all[0], all.len()))
        }
        all => Some(format!("unavailable for {} at its {} steps", and(all), all.len())),
    }
}

fn latency(kind: &str, result: &UpgradeResult, p95_us: UpgradeLatency) -> Option<String> {
    let during = if result.members > 1 { "while mixed" } else { "around the restart" };
    let mut parts = Vec::new();
    for (us, period) in [(p95_us.before, "before"), (p95_us.during, during), (p95_us.after, "after")] {
        if let Some(us) = us {
            parts.push(format!("{} {period}", Scale::alone(Unit::Microseconds, us)));
        }
    }
    (!parts.is_empty()).then(|| format!("{kind} p95 {}", parts.join(", ")))
}

/// What the first lines leave out about a subject's upgrades and rolling restarts.
pub(super) fn details(run: &Concluded, subject: &Subject) -> Vec<String> {
    let name = &subject.name;
    let own = run.conclusion().findings.iter().filter(|finding| finding.subject() == Some(name));
    let results: Vec<_> = own.filter_map(|finding| finding.upgrade.as_deref()).collect();
    let mut sentences = Vec::new();
    let carried_over = run.about(subject).carried_over;
    if carried_over > 0 {
        let messages = count(carried_over);
        sentences.push(match results[..] {
            [only] => format!(
                "{name} read on {} all {messages} messages that it had stored on {}.",
                only.to, only.from
            ),
            _ => format!(
                "{name} read at the end all {messages} messages that it had stored before the first upgrade."
            ),
        });
    }
    if let Some(seconds) = subject.extension_s() {
        sentences.push(format!(
            "The load of {name} went on {} longer than planned, until after its last member was back.",
            span(seconds)
        ));
    }
    sentences
}

#[cfg(test)]
mod tests {
    use queuebench_model::{EndedServer, Holding, Upgrade, UpgradeLatency, UpgradeStep, Witness};

    use crate::{
        answer::answer,
        conclusion::{Conclusion, Ending, FindingKind},
        record::Run,
        sample,
        statistics::summarize,
    };

    /// nats is silent for 1.5 s in the second of two steps.
    fn upgraded(refusal: Option<EndedServer>) -> Run {
        let (mut run, _) = sample::raw(1);
        run.subjects.retain(|subject| subject.name == "nats");
        run.skipped.clear();
        let trial = &mut run.subjects[0].trials[0];
        for window in &mut trial.series.windows {
            window.acknowledged = if (7.0..8.5).contains(&window.start_s) { 0 } else { 1_000 };
            window.response_p95_us = Some(900.0);
        }
        let step = |member: &str, start_s, end_s| UpgradeStep {
            member: member.to_owned(),
            start_s,
            end_s,
            outage_s: None,
        };
        let upgrade = Upgrade {
            from: "2.11.3".to_owned(),
            to: "2.12.1".to_owned(),
            members: 2,
            steps: vec![step("node-1", 5.0, 7.0), step("node-2", 7.0, 9.0)],
            refusal,
            response_p95_us: UpgradeLatency { before: Some(900.0), during: Some(1.4e6), after: None },
            ..Upgrade::default()
        };
        trial.faults = vec![sample::fault("upgrade", "nats", 5.0, 9.0)];
        if let Some(cause) = upgrade.failure() {
            trial.set_not_verified(cause);
        }
        trial.edit(|trial| trial.upgrades = vec![upgrade]);
        summarize(&mut run);
        run
    }

    #[test]
    fn the_answer_leads_with_the_outage_of_each_step_and_a_finding_has_the_p95_of_each_period() {
        let said = answer(&upgraded(None));
        let wanted = "nats was upgraded from 2.11.3 to 2.12.1, and was unavailable for under 0.5 s and 1.5 s at its 2 steps.";
        assert!(said.headline.contains(wanted), "{said:?}");
        let details = said.details.concat().replace(['\u{a0}', '\u{202f}'], " ");
        assert!(
            details.contains("nats from 2.11.3 to 2.12.1: response p95 900 µs before, 1.40 s while mixed."),
            "{details}"
        );
    }

    #[test]
    fn the_page_stresses_the_outage_and_rounds_the_rate_of_an_extended_load() {
        let mut run = upgraded(None);
        for phase in &mut run.subjects[0].trials[0].phases {
            phase.offered_per_s = phase.offered_per_s.map(|rate| rate + 0.095);
        }
        let page = crate::render::html(&run, &crate::histograms::Histograms::default()).unwrap();
        assert!(page.contains("steps.</b>"));
        assert!(page.contains("ms at 10,000&#x2f;s") && !page.contains("at 10.000"));
    }

    #[test]
    fn a_member_that_refuses_the_data_is_the_one_finding_with_its_log() {
        let how = "it ended with exit status: 1".to_owned();
        let run = upgraded(Some(EndedServer {
            name: "nats-1".to_owned(),
            how,
            last_lines: vec!["bad format".to_owned()],
        }));
        let conclusion = Conclusion::of_record(&run);
        assert_eq!(conclusion.ending, Ending::NotVerified);
        let [finding] = &conclusion.findings[..] else { panic!("{:?}", conclusion.findings) };
        assert_eq!(finding.kind(), FindingKind::UpgradeRefused);
        assert_eq!(finding.log.as_ref().unwrap().lines, ["bad format"]);
        let headline = answer(&run).headline;
        assert!(
            headline.starts_with("nats failed to change its version: node-2 was not serving on 2.12.1"),
            "{headline}"
        );
    }

    #[test]
    fn stored_messages_survived_an_upgrade_only_if_every_child_kept_them() {
        for (lost_of_witness, is_said) in [(0, true), (5, false)] {
            let mut run = upgraded(None);
            let trial = &mut run.subjects[0].trials[0];
            let delivery = trial.delivery.clone();
            let violation_kinds = Vec::new();
            trial.edit(|trial| {
                trial.witness = Some(Witness {
                    delivery,
                    not_verified: None,
                    is_apart: true,
                    before_fault: 12,
                    violation_kinds,
                })
            });
            trial.edit(|trial| {
                trial.holdings = vec![Holding { lost_of_witness, is_read_to_end: true, ..Holding::default() }]
            });
            assert_eq!(answer(&run).details.concat().contains("all 12 messages"), is_said);
        }
    }
}
