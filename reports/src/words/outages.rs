//! Words the outages that no fault of the run caused.

use queuebench_model::{PartKind, Side, Stage, StageOutage, UnplannedOutage};

use super::findings::in_stage;
use crate::{
    conclusion::{Detail, Finding},
    text::{and, span},
};

/// The top of the answer names the outages of so many subjects.
pub(super) const SUBJECTS_MAX: usize = 3;
/// It names so many of each, and the details list some more.
const NAMED_MAX: usize = 2;
const LISTED_MAX: usize = 10;

/// Like `redis was unavailable for 3 s from 14:03:21 UTC`. `at` names the point of a sweep.
pub(super) fn clause(finding: &Finding, at: &str) -> String {
    let all = outages_of(finding);
    let named = longest(all, NAMED_MAX);
    let mut clauses = Vec::new();
    for alike in named.chunk_by(|a, b| (a.outage.side, a.outage.part) == (b.outage.side, b.outage.part)) {
        let times = Vec::from_iter(alike.iter().map(length_and_start));
        let is_first = clauses.is_empty();
        clauses.push(format!("{} {}", what_happened(finding, &alike[0].outage, is_first), and(&times)));
    }
    let text = format!("{}{at}", clauses.join("; "));
    match all.len() {
        ..=NAMED_MAX => text,
        UnplannedOutage::KEPT_MAX.. => {
            format!("{text}. These are the longest of at least {} outages", all.len())
        }
        count => format!("{text}. These are the longest of {count} outages"),
    }
}

/// `None` if the [`clause`] names them all.
pub(super) fn list(finding: &Finding, at: &str) -> Option<String> {
    let all = outages_of(finding);
    let which = match all.len() {
        ..=NAMED_MAX => return None,
        count if count <= LISTED_MAX => "The outages".to_owned(),
        _ => format!("The {LISTED_MAX} longest outages"),
    };
    let entry = |one: &StageOutage| format!("{} from {}", length(&one.outage), time_of_day(&one.outage));
    let entries = Vec::from_iter(longest(all, LISTED_MAX).iter().map(entry));
    Some(format!("{which} of {}{at}: {}.", finding.subject()?, entries.join(", ")))
}

/// The label of its band in a chart, like `outage of 3 s from 14:03:21 UTC`.
pub(crate) fn label(outage: &UnplannedOutage) -> String {
    format!("outage of {} from {}", length(outage), time_of_day(outage))
}

fn outages_of(finding: &Finding) -> &[StageOutage] {
    match &finding.detail {
        Detail::Outages(all) => all,
        _ => &[],
    }
}

fn longest(all: &[StageOutage], count: usize) -> Vec<StageOutage> {
    let mut longest = all.to_vec();
    UnplannedOutage::keep_longest(&mut longest, count, |one| &one.outage);
    longest
}

/// `is_first` if it begins a sentence. The name of a subject keeps its spelling.
fn what_happened(finding: &Finding, outage: &UnplannedOutage, is_first: bool) -> String {
    let name = finding.subject().unwrap_or("the system");
    let the = if is_first { "The" } else { "the" };
    let kind = finding.subject_kind;
    let what = match outage.side {
        Side::Publishing if kind.is_behind_broker() => format!("{the} broker of {name} was unavailable"),
        Side::Publishing => format!("{name} was unavailable"),
        Side::Delivering if kind.is_service => format!("{name} finished no message"),
        Side::Delivering => format!("{name} delivered nothing"),
    };
    let part = match outage.part {
        None => "",
        Some(PartKind::Topic) => " on one topic",
        Some(PartKind::Partition) => " on one partition",
        Some(PartKind::Group) => " to one group",
        Some(PartKind::Reads) => " to reads",
        Some(PartKind::Writes) => " to writes",
    };
    what + part
}

fn length_and_start(StageOutage { stage, outage }: &StageOutage) -> String {
    let text = format!("for {} from {}", length(outage), time_of_day(outage));
    if *stage == Stage::Rounds { text } else { format!("{text} {}", in_stage(*stage)) }
}

fn length(outage: &UnplannedOutage) -> String {
    format!("{}{}", if outage.is_lower_bound { "at least " } else { "" }, span(outage.length_s))
}

/// Like `14:03:21 UTC`, or the text as recorded if it is not a timestamp.
fn time_of_day(outage: &UnplannedOutage) -> String {
    match outage.started_at.parse::<jiff::Timestamp>() {
        Ok(time) => time.strftime("%H:%M:%S UTC").to_string(),
        Err(_) => outage.started_at.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{answer::answer, conclusion::Conclusion, sample, statistics::summarize};

    fn outage(second: u32, length_s: f64, side: Side) -> UnplannedOutage {
        UnplannedOutage {
            started_at: format!("2026-11-20T14:03:{second:02}.250Z"),
            start_s: 1.0,
            length_s,
            is_lower_bound: false,
            side,
            part: None,
        }
    }

    #[test]
    fn the_answer_names_the_longest_outages_of_all_stages_and_bounds_its_list() {
        let (mut run, _) = sample::raw(1);
        run.subjects[1].edit(|nats| nats.trials[0].outages = vec![outage(21, 3.02, Side::Publishing)]);
        summarize(&mut run);
        let said = answer(&run).headline;
        assert!(said.starts_with("nats was unavailable for 3 s from 14:03:21 UTC. "), "{said}");
        assert!(Conclusion::of_record(&run).passed(), "an outage is no verdict");

        let mut later = Vec::from_iter((30..45).map(|second| outage(second, 0.6, Side::Publishing)));
        later.push(UnplannedOutage { is_lower_bound: true, ..outage(50, 8.0, Side::Delivering) });
        run.subjects[1].edit(|nats| {
            nats.stages.add_outages(Stage::Holds, false, &later);
            nats.stages.add_outages(Stage::Probes, true, &[outage(10, 1.5, Side::Publishing)]);
        });
        let said = answer(&run);
        let wanted = "nats was unavailable for 3 s from 14:03:21 UTC; nats delivered nothing for at least 8 s from \
                      14:03:50 UTC in the soak test. These are the longest of 17 outages. ";
        assert!(said.headline.starts_with(wanted), "{said:?}");
        let list =
            said.details.iter().find(|line| line.starts_with("The 10 longest outages of nats: 3 s from"));
        assert_eq!(list.unwrap().matches(" UTC").count(), 10);
        let conclusion = serde_json::to_value(Conclusion::of_record(&run)).unwrap();
        assert_eq!(conclusion["subjects"][1]["outages"][16]["started_at"], "2026-11-20T14:03:50.250Z");
    }
}
