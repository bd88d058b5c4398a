//! Says what went wrong with single messages and with the clients.

use crate::{
    conclusion::{Concluded, Subject},
    text::count,
};

mod messages;

/// What became of single messages.
pub(super) fn findings(run: &Concluded) -> Vec<String> {
    run.subjects
        .iter()
        .flat_map(|subject| [where_messages_lie(subject), file_of_stages(subject)])
        .flatten()
        .collect()
}

pub(crate) fn where_messages_lie(subject: &Subject) -> Option<String> {
    let owner = messages::Owner { name: &subject.name, kind: subject.kind };
    messages::sentences(owner, &subject.trials)
}

/// Points to the evidence of a warm-up, probe or hold whose trial is not in this record.
fn file_of_stages(subject: &Subject) -> Option<String> {
    let (fate, file) = subject.evidence_of_stages.as_ref()?;
    let is_named = subject
        .trials
        .iter()
        .flat_map(|trial| &trial.evidence)
        .any(|found| found.file.as_ref() == Some(file));
    (!is_named).then(|| format!("For {} messages of {}, see {file}.", fate.word(), subject.name))
}

/// Quotes a client's most frequent error, if errors repeated.
pub(super) fn client_errors(subject: &Subject) -> Option<String> {
    let (total, error) = subject.repeated_client_errors()?;
    let total = count(total);
    Some(format!(
        "The client of {} met {total} errors, most often: {}.",
        subject.name,
        error.trim_end_matches('.')
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        answer::answer,
        conclusion::gate::Gate,
        record::{Run, Warning},
        sample,
        statistics::summarize,
    };

    fn changed(change: impl FnOnce(&mut Run)) -> Run {
        let (mut run, _) = sample::raw(1);
        change(&mut run);
        summarize(&mut run);
        summarize(&mut run);
        run
    }

    #[test]
    fn without_evidence_no_part_of_the_report_clears_a_subject() {
        let failure = Warning {
            code: "trial-failed".to_owned(),
            subject: None,
            text: "nats trial 2: it did not start again\n  | its log".to_owned(),
        };
        let cut = sample::fault("power-cut", "nats", 5.0, 6.0);
        for (run, cause) in [
            (changed(|run| run.subjects[1].trials[0].set_not_verified("it hung")), "it hung."),
            (changed(|run| run.subjects[1].trials[0].delivery.acknowledged = 0), "nothing was acknowledged."),
            (changed(|run| run.warnings.push(failure)), "trial 2 failed: it did not start again."),
            (changed(|run| run.subjects[1].trials[0].faults.push(cut)), "consumers had the messages"),
        ] {
            let headline = answer(&run).headline;
            assert!(headline.starts_with(&format!("nats is not verified: {cause}")), "{headline}");
            assert!(!headline.contains("lost no"), "{headline}");
            assert_eq!(run.verdicts.delivery, None);
            assert_eq!(run.warnings.iter().filter(|warning| warning.code == "not-verified").count(), 1);
            let summary = crate::terminal::summary_within(&run, None, 100);
            assert!(summary.contains("? not"), "{summary}");
        }
    }

    #[test]
    fn a_gate_on_loss_needs_evidence() {
        let run = changed(|run| run.subjects[1].trials[0].set_not_verified("it hung"));
        let holds = |gate: &str| gate.parse::<Gate>().unwrap().evaluate(&run, None).unwrap()[0].result.holds;
        assert!(!holds("nats.delivery.lost == 0") && holds("kafka.delivery.lost == 0"));
    }

    #[test]
    fn client_errors_are_quoted_when_they_repeat() {
        let details = |errors| {
            answer(&changed(|run| {
                run.subjects[1].trials[0].edit(|trial| trial.client_errors = Some((errors, "no".to_owned())))
            }))
            .details
            .join(" ")
        };
        assert!(details(1_200).contains("The client of nats met 1,200 errors, most often: no."));
        assert!(!details(1).contains("The client of"));
    }

    #[test]
    fn the_most_frequent_reason_of_rejections_is_quoted() {
        let run = changed(|run| {
            let trial = &mut run.subjects[1].trials[0];
            trial.delivery.rejected = 9;
            trial.edit(|trial| trial.rejections = vec![("OOM".to_owned(), 7), ("READONLY".to_owned(), 2)]);
        });
        let headline = answer(&run).headline;
        assert!(
            headline.starts_with("nats rejected 9 of ")
                && headline.contains("messages, most often with: OOM."),
            "{headline}"
        );
    }

    #[test]
    fn the_evidence_of_a_hold_is_named_with_its_folder() {
        use queuebench_model::{Evidence, Fate, Stage, Stretch};
        let run = changed(|run| {
            let (mut hold, mut trial) = (run.subjects[1].clone(), run.subjects[1].trials[0].clone());
            let stretches = vec![Stretch { fate: Fate::Lost, count: 1, time_s: None }];
            trial.edit(|trial| {
                trial.add_evidence(Evidence {
                    stretches,
                    file: Some("evidence/a.jsonl".to_owned()),
                    ..Evidence::default()
                })
            });
            hold.edit(|hold| hold.count_trial(Stage::Holds, false, &trial.decode()));
            run.subjects[1].edit(|subject| subject.count_stage(&hold.decode(), "hold"));
        });
        assert_eq!(
            findings(&Concluded::of_record(&run)),
            ["For lost messages of nats, see hold/evidence/a.jsonl."]
        );
    }
}
