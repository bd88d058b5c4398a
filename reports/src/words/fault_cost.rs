//! Words what each fault cost, as measured from the messages: a small table, and a clause for its finding.

use queuebench_model::{MessagesHit, Metric, PartKind, Unit};
use queuebench_outputs::summary::SummaryTable;

use super::{answer::describe_fault, findings::fault_noun, marks::marked};
use crate::{
    conclusion::{
        Concluded, Subject,
        faults::{FaultResult, Lack, Slowdown, Unrecovered, shorter_sides_s},
    },
    run::Counted,
    text::{Scale, and, count, distinct, or_dash, rounded},
};

pub(crate) const TITLE: &str = "What each fault cost";

/// Like `0.38 s` or `42.1 s`. The times are precise to 10 ms at best.
pub(super) fn time(seconds: f64) -> String {
    let digits = rounded(seconds, if seconds < 10.0 { 2 } else { 1 });
    format!("{} s", digits.trim_end_matches('0').trim_end_matches('.'))
}

fn latency(microseconds: f64) -> String {
    Scale::alone(Unit::Microseconds, microseconds)
}

/// Like `1.27 s`, `at least 5 s` or `under 0.01 s`.
pub(super) fn outage(outage_s: f64, resolution_s: f64, is_lower_bound: bool) -> String {
    if is_lower_bound {
        format!("at least {}", time(outage_s))
    } else if outage_s <= 0.0 {
        format!("under {}", time(resolution_s))
    } else {
        time(outage_s)
    }
}

/// The outage of all these faults together.
pub(super) fn total_outage(results: &[&FaultResult]) -> String {
    let total = outage(
        results.iter().map(|result| result.outage_s).sum(),
        results.iter().map(|result| result.resolution_s).fold(0.0, f64::max),
        results.iter().any(|result| result.outage_is_lower_bound),
    );
    if results.len() > 1 { format!("{total} in all") } else { total }
}

/// Like `publishing stopped for 1.2 s`, for a side that was back clearly sooner than the other.
pub(super) fn shorter_sides(results: &[&FaultResult]) -> Vec<String> {
    let in_all = if results.len() > 1 { " in all" } else { "" };
    let clause = |(side, total_s): (&str, Option<f64>)| {
        Some(match total_s? {
            0.0 => format!("{side} had no gap"),
            total_s => format!("{side} stopped for {}{in_all}", time(total_s)),
        })
    };
    ["publishing", "delivering"].into_iter().zip(shorter_sides_s(results)).filter_map(clause).collect()
}

/// Like ` (its worst topic; 27 % of the load)`, of the longest outage. Empty if that hit the whole load.
pub(super) fn worst_part(results: &[&FaultResult]) -> String {
    let longest = results.iter().max_by(|a, b| a.outage_s.total_cmp(&b.outage_s));
    let Some((kind, share)) = longest.and_then(|result| result.part()) else { return String::new() };
    let part = match kind {
        PartKind::Topic => "its worst topic",
        PartKind::Partition => "its worst partition",
        PartKind::Group => "its worst consumer group",
        PartKind::Reads => "its reads",
        PartKind::Writes => "its writes",
    };
    format!(" ({part}; {share} of the load)")
}

impl FaultResult {
    /// The worst part and the share of the load, like `27 %`; `None` if the whole load was hit.
    fn part(&self) -> Option<(PartKind, String)> {
        let (part, load_share) = self.worst_part()?;
        let share = match load_share * 100.0 {
            ..1.0 => "under 1 %".to_owned(),
            percent => format!("{percent:.0} %"),
        };
        Some((part, share))
    }

    fn recovery(&self) -> String {
        match (self.recovery_s, self.slowdown) {
            (None, _) if self.recovery_doubt.is_some() => "inconclusive".to_owned(),
            (None, _) => "not seen".to_owned(),
            (Some(_), Some(Slowdown { lingered_s: None, .. })) => "by its end".to_owned(),
            (Some(_), Some(Slowdown { lingered_s: Some(seconds), .. })) => {
                format!("{} after it", time(seconds))
            }
            (Some(seconds), None) => time(seconds),
        }
    }

    /// Like `a p95 of 250 ms (usually 2.1 ms)`. A record without that figure has the longest delay.
    pub(super) fn slowness(&self) -> Option<(&'static str, String)> {
        let Slowdown { p95_us, usual_p95_us, .. } = self.slowdown?;
        let Some(p95_us) = p95_us else { return Some(("a longest delay of", self.longest_delay()?)) };
        let usual = usual_p95_us.map(|us| format!(" (usually {})", latency(us))).unwrap_or_default();
        Some(("a p95 of", latency(p95_us) + &usual))
    }

    fn outage(&self) -> String {
        outage(self.outage_s, self.resolution_s, self.outage_is_lower_bound)
    }

    fn longest_delay(&self) -> Option<String> {
        let bound = if self.longest_delay_is_lower_bound { "at least " } else { "" };
        Some(format!("{bound}{}", time(self.longest_delay_s?.max(0.01))))
    }
}

/// Like `12 rejected, 250 delayed`.
fn hit(hit: MessagesHit) -> String {
    let kinds = [
        (hit.rejected, "rejected"),
        (hit.unknown, "unknown"),
        (hit.delayed, "delayed"),
        (hit.unsent, "never sent"),
    ];
    let found = kinds.into_iter().filter(|(messages, _)| *messages > 0);
    let parts: Vec<String> = found.map(|(messages, word)| format!("{} {word}", count(messages))).collect();
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

/// What a subject's faults cost, in order of time.
pub(super) fn results<'r>(run: &'r Concluded, subject: &Subject) -> Vec<&'r FaultResult> {
    let own = run.conclusion().findings.iter().filter(|finding| finding.subject() == Some(&subject.name));
    own.filter_map(|finding| finding.fault.as_deref()).collect()
}

/// A row for each subject and fault; `None` if no cost was measured.
pub(crate) fn table(run: &Concluded) -> Option<SummaryTable> {
    let mut rows = Vec::new();
    for subject in &run.subjects {
        let all = results(run, subject);
        for result in &all {
            let has_twin = all.iter().filter(|other| other.kinds == result.kinds).count() > 1;
            let when = if has_twin { format!(" at {}", time(result.start_s)) } else { String::new() };
            let faults: Vec<String> =
                result.faults.iter().map(|fault| describe_fault(subject, fault)).collect();
            let outage = match result.part() {
                Some((_, share)) => format!("{}, {share} of load", result.outage()),
                None => result.outage(),
            };
            let is_missed = |metric, us| run.fault_misses_limit(subject, result, metric, us);
            let outage = marked(outage, is_missed(Metric::Unavailable, result.outage_s * 1e6));
            let p95_us = result.slowdown.and_then(|slowdown| slowdown.p95_us);
            let recovery_us = result.recovery_s.map_or(f64::INFINITY, |seconds| seconds * 1e6);
            let is_delay_missed =
                result.longest_delay_s.is_some_and(|seconds| is_missed(Metric::EndToEndMax, seconds * 1e6));
            rows.push([
                Some(format!("{}: {}{when}", subject.name, and(&distinct(&faults)))),
                (!result.is_only_slow()).then_some(outage),
                p95_us.map(|us| marked(latency(us), is_missed(Metric::FaultP95, us))),
                result.slowdown.and_then(|slowdown| slowdown.usual_p95_us).map(latency),
                Some(hit(result.hit)),
                Some(marked(or_dash(result.longest_delay()), is_delay_missed)),
                Some(marked(result.recovery(), is_missed(Metric::Recovery, recovery_us))),
            ]);
        }
    }
    rows.first()?;
    let hit = format!("{} hit", run.counted.many());
    let head = ["system and fault", "outage", "p95 in fault", "usual p95", &hit, "longest delay", "recovery"];
    let shown: Vec<usize> = (0..head.len()).filter(|at| rows.iter().any(|row| row[*at].is_some())).collect();
    let cells = |row: &[Option<String>; 7]| {
        shown.iter().map(|at| (or_dash(row[*at].clone()), String::new())).collect()
    };
    Some(SummaryTable {
        right_aligned: shown.iter().map(|at| *at > 0).collect(),
        intervals_from: shown.len(),
        head: shown.iter().map(|at| head[*at].to_owned()).collect(),
        secondary: Vec::new(),
        rows: rows.iter().map(cells).collect(),
    })
}

/// The tables of a run's summary, each with its heading. The cost of faults comes before the other `figures`.
pub(super) fn lead(run: &Concluded, figures: SummaryTable) -> Vec<(Option<String>, SummaryTable)> {
    match table(run) {
        Some(costs) => {
            vec![(Some(TITLE.to_owned()), costs), (Some("Over the whole load".to_owned()), figures)]
        }
        None => vec![(None, figures)],
    }
}

/// Like `nats had an outage of 1.27 s in the pause, and recovered after 1.3 s; messages hit: 630 delayed`.
pub(super) fn clause(name: &str, result: &FaultResult, counted: Counted, at: &str) -> String {
    let nouns: Vec<String> = result.kinds.iter().map(|kind| fault_noun(kind)).collect();
    let recovery = match (result.recovery_s, result.slowdown) {
        (None, _) if result.recovery_doubt.is_some() => "its recovery is inconclusive".to_owned(),
        (None, _) => "was not seen to recover".to_owned(),
        (Some(_), Some(Slowdown { lingered_s: None, .. })) => "recovered by its end".to_owned(),
        (Some(_), Some(Slowdown { lingered_s: Some(seconds), .. })) => {
            format!("recovered {} after its end", time(seconds))
        }
        (Some(seconds), None) => format!("recovered after {}", time(seconds)),
    };
    let mut costs = Vec::new();
    if !result.is_only_slow() {
        costs.push(format!("an outage of {}{}", result.outage(), worst_part(&[result])));
    }
    costs.extend(result.slowness().map(|(noun, figure)| format!("{noun} {figure}")));
    if result.slowdown.is_some_and(|slowdown| slowdown.fell_behind) {
        costs.push("a growing backlog".to_owned());
    }
    format!(
        "{name} had {} in the {}{at}, and {recovery}; {} hit: {}",
        if costs.is_empty() { "no outage".to_owned() } else { and(&costs) },
        and(&distinct(&nouns)),
        counted.many(),
        hit(result.hit)
    )
}

impl Unrecovered {
    /// Like `had not recovered when the phase ended`.
    pub(super) fn fate(self) -> String {
        let what = match self.lacks {
            Lack::Answers | Lack::Service => "recovered",
            Lack::Rate => "regained the old rate",
            Lack::DeliveredRate => "regained the old delivered rate",
            Lack::P95 => "regained the old p95",
            Lack::RateOrP95 => "regained the old rate or p95",
        };
        format!("had not {what} when the phase ended")
    }

    /// The outage in brackets, or nothing.
    pub(super) fn outage(self) -> String {
        let Self { lacks, outage_s, is_outage } = self;
        match lacks {
            Lack::Answers => format!(" (unavailable for at least {outage_s:.1} s)"),
            _ if is_outage => format!(" (unavailable for {outage_s:.1} s)"),
            _ => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        answer::answer,
        conclusion::{
            Conclusion, FindingKind,
            gate::Gate,
            samples::{Fate, frozen, play, topic_of},
        },
        record::Run,
        sample,
        statistics::summarize,
        terminal::summary_within,
    };

    /// nats is frozen for `stall`, under two faults at once.
    fn paused(spacing_ms: usize, stall: [u64; 2]) -> Run {
        played(spacing_ms, stall, &frozen(&[stall]))
    }

    fn played(spacing_ms: usize, fault: [u64; 2], server: &dyn Fn(u64) -> Fate) -> Run {
        let (mut run, _) = sample::raw(1);
        run.subjects.retain(|subject| subject.name == "nats");
        run.skipped.clear();
        play(&mut run.subjects[0].trials[0], spacing_ms, &[("pause", fault); 2], server);
        summarize(&mut run);
        run
    }

    #[test]
    fn the_cost_is_a_finding_a_metric_and_a_row_of_the_answer() {
        let run = paused(2, [14_000, 15_270]);
        let conclusion = Conclusion::of_record(&run);
        let [finding] = &conclusion.findings[..] else { panic!("{:?}", conclusion.findings) };
        assert_eq!((finding.kind(), finding.count()), (FindingKind::FaultCost, Some(631)));
        assert_eq!(finding.value(), Some(run.subjects[0].summary["steady-10k"]["unavailable_us"].median));
        assert_eq!(json!(finding)["fault"]["hit"]["delayed"], 631);
        assert_eq!(
            finding.to_string(),
            "nats had an outage of 1.27 s in the pause, and recovered after 1.27 s; messages hit: 631 delayed."
        );
        let headline = answer(&run).headline;
        assert!(
            headline.contains("when its server was paused, nats was unavailable for 1.27 s."),
            "{headline}"
        );
        let text = summary_within(&run, None, 80).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("nats: paused 1.27 s 631 delayed 1.27 s 1.27 s"), "{text}");
        // The answer has the outage, and one row has the outage, the longest delay and the recovery.
        assert_eq!(text.matches("1.27").count(), 4, "{text}");
        assert!(!text.contains("recovers in"), "{text}");
    }

    #[test]
    fn only_a_side_that_was_back_sooner_gets_its_own_figure() {
        let mut run = paused(2, [14_000, 15_270]);
        for (length_s, wanted) in [(0.4, "publishing stopped for 0.4 s"), (0.0, "publishing had no gap")] {
            run.subjects[0].trials[0].edit(|trial| {
                trial.fault_costs[0].publishing.as_mut().unwrap().length_s = length_s;
            });
            assert!(
                answer(&run)
                    .details
                    .contains(&format!("nats (paused): {wanted}; none duplicated, none reordered.")),
                "{:?}",
                answer(&run).details
            );
        }
    }

    #[test]
    fn a_missing_recovery_is_a_finding() {
        let run = played(2, [15_000, 16_000], &frozen(&[[15_000, 18_950]]));
        assert_eq!(Conclusion::of_record(&run).findings[0].kind(), FindingKind::NotRecovered);
        assert_eq!(
            answer(&run).headline,
            "A first look: after the fault, nats (unavailable for 4.0 s) had not recovered when the phase ended. No message \
             was lost."
        );
    }

    #[test]
    fn a_recovery_is_not_decided_if_too_little_load_followed_and_its_gate_does_not_pass() {
        for run in [paused(2, [15_000, 18_950]), played(2, [15_000, 16_000], &frozen(&[[15_000, 18_700]]))] {
            assert!(!Conclusion::of_record(&run).has(FindingKind::NotRecovered));
            let headline = answer(&run).headline;
            assert!(headline.contains("nats was unavailable for 3."), "{headline}");
            assert!(
                summary_within(&run, None, 200)
                    .contains("The recovery of nats is inconclusive: too little load")
            );
            let gate: Gate = "*.steady-10k.recovery_us < 60s".parse().unwrap();
            let line = gate.evaluate(&run, None).unwrap().remove(0);
            assert_eq!((line.result.holds, line.result.value), (false, None));
        }
    }

    #[test]
    fn the_headline_names_the_part_that_was_away_and_its_share() {
        let stall = [14_000, 17_000];
        let run = played(2, stall, &|due| frozen(&[stall][..usize::from(topic_of(due) == 0)])(due));
        let wanted = "nats was unavailable for 3 s (its worst topic; 50 % of the load).";
        assert!(answer(&run).headline.contains(wanted), "{}", answer(&run).headline);
        let gate: Gate = "*.steady-10k.unavailable_us < 2s".parse().unwrap();
        assert!(!gate.evaluate(&run, None).unwrap()[0].result.holds);
    }

    #[test]
    fn a_record_of_0_1_5_has_no_recovery_below_its_outage_and_says_what_it_lacks() {
        let mut run = paused(2, [14_000, 17_000]);
        run.subjects[0].trials[0].edit(|trial| {
            let cost = &mut trial.fault_costs[0];
            cost.publishing = None;
            cost.delivering = None;
            cost.recovered_at_s = Some(14.9);
        });
        summarize(&mut run);
        let figures = &run.subjects[0].summary["steady-10k"];
        assert_eq!(figures["recovery_us"].median, figures["unavailable_us"].median);
        assert!(answer(&run).details.iter().any(|text| text.contains("only outages of the whole load")));
    }

    #[test]
    fn a_gate_finer_than_the_spacing_of_the_messages_is_not_decided() {
        let judged = |stall, limit: &str| {
            let gate: Gate = format!("*.steady-10k.unavailable_us < {limit}").parse().unwrap();
            let line = gate.evaluate(&paused(200, stall), None).unwrap().remove(0);
            (line.result.holds, line.to_string().contains("inconclusive"))
        };
        assert_eq!(judged([14_010, 14_150], "1ms"), (true, true));
        assert_eq!(judged([14_010, 14_150], "300ms"), (true, false));
        assert_eq!(judged([14_010, 14_950], "1ms"), (false, false));
    }
}
