//! Says which part of the harness limited a subject, and what to raise.

use queuebench_model::{Bottleneck, Subject};

use crate::{
    conclusion::{VerdictTable, statistics::measured_as},
    run::SubjectKind,
    text::capitalized,
};

/// For a harness that sent late or filled all cores.
const MORE_CPU: &str = "give the load more cores, or other machines with `--on`";

/// The bottleneck that most of the subject's trials had in this phase.
fn usual<'s>(subject: &'s Subject, phase: &'s str) -> Option<&'s Bottleneck> {
    let all: Vec<_> =
        measured_as(subject, phase).filter_map(|(_, phase)| phase.bottleneck.as_ref()).collect();
    all.iter().copied().max_by_key(|one| all.iter().filter(|other| other.remedy() == one.remedy()).count())
}

/// Whether the harness counts as the limit only because nothing rules that out.
pub(super) fn is_presumed(subject: &Subject, phase: &str) -> bool {
    matches!(usual(subject, phase), Some(Bottleneck::Unwatched { .. }))
}

/// What the user can do, if the harness was the limit.
pub(in crate::conclusion) fn what_to_raise(
    subject: &Subject,
    table: &VerdictTable,
    phase: &str,
) -> Option<String> {
    table.row(subject, phase).doubt.is_limited.then(|| match usual(subject, phase) {
        None | Some(Bottleneck::Machine { .. }) if SubjectKind::from_subject(subject).is_test_code => {
            "give the test more cores".to_owned()
        }
        bottleneck => bottleneck.map_or_else(|| MORE_CPU.to_owned(), Bottleneck::remedy),
    })
}

/// Cause and remedy, as sentences to append to a warning.
pub(super) fn explain(subject: &Subject, table: &VerdictTable, phase: &str) -> String {
    let cause = usual(subject, phase).map(Bottleneck::to_string);
    let sentences = cause.into_iter().chain(what_to_raise(subject, table, phase));
    sentences.map(|sentence| [" ", &capitalized(&sentence), "."].concat()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        record::{ComparisonVerdict, Run},
        statistics::summarize,
    };

    fn nats_against_kafka(run: &Run, metric: &str) -> Option<ComparisonVerdict> {
        let mut all = run.comparisons.iter().filter(|it| it.a == "nats" && it.b == "kafka");
        all.find(|it| it.metric == metric && it.phase == "saturation").map(|it| it.verdict)
    }

    #[test]
    fn a_capped_rate_wins_but_never_loses_and_the_warning_says_what_to_raise() {
        for (of_kafka, wanted) in [(400.0, ComparisonVerdict::NotEnoughData), (4e8, ComparisonVerdict::Worse)]
        {
            let (mut run, _) = crate::sample::raw(3);
            for trial in &mut run.subjects[2].trials {
                trial.phases[3].achieved_per_s = of_kafka;
                trial.phases[3].edit(|phase| phase.set_bottleneck(Bottleneck::Linger { linger_ms: 5.0 }));
            }
            summarize(&mut run);
            assert_eq!(nats_against_kafka(&run, "throughput_per_s"), Some(wanted));
            let advice = "a linger of 5 ms capped the rate. Raise `in_flight` or lower `linger_ms`.";
            assert!(run.warnings.iter().any(|it| it.text.ends_with(advice)), "{:?}", run.warnings);
        }
    }

    #[test]
    fn the_memory_of_a_shared_server_is_not_compared() {
        let (mut run, _) = crate::sample::raw(3);
        summarize(&mut run);
        assert!(nats_against_kafka(&run, "rss_peak_bytes").is_some());
        run.subjects[1].edit(|subject| subject.shares_server_with = vec!["composite".to_owned()]);
        summarize(&mut run);
        assert_eq!(nats_against_kafka(&run, "rss_peak_bytes"), None);
    }
}
