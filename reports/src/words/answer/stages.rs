//! Says what the figures of the rounds leave out: a load that was cut short, and the counts of probes and holds.

use queuebench_model::{Capacity, Stage, Verdict};

use crate::{
    conclusion::{Concluded, StageCounts, Subject, how_cut},
    run::highest_held,
    text::{at_rate, count, rate},
    words::findings::in_stage,
};

pub(super) fn headline(run: &Concluded) -> Vec<String> {
    let cuts = run.subjects.iter().filter_map(|subject| cut(run, subject));
    let of_subject = |subject| duplicates(run, subject, true).into_iter().chain(forgotten(run, subject));
    cuts.chain(run.subjects.iter().flat_map(of_subject)).collect()
}

/// The duplicates that are too few for the headline.
pub(super) fn findings(run: &Concluded) -> Vec<String> {
    run.subjects.iter().flat_map(|subject| duplicates(run, subject, false)).collect()
}

/// Names the bound of ours that made a composite deliver duplicates.
fn forgotten(run: &Concluded, subject: &Subject) -> Option<String> {
    let outrun = run.about(subject).outrun_child.as_ref()?;
    Some(format!(
        "queuebench's consumers of {} stopped tracking {} messages before {} had delivered its copy. Raise the composite's `window`, so that they track more.",
        subject.name,
        count(outrun.forgotten),
        outrun.child
    ))
}

/// A sentence for each stage with many duplicates, or for each with few. The sentence on a fault has its own count.
fn duplicates(run: &Concluded, subject: &Subject, are_many: bool) -> Vec<String> {
    let is_of_fault = |stage: &StageCounts| stage.stage == Stage::Rounds && subject.faults().next().is_some();
    let sentence = |stage: &StageCounts| {
        let place =
            if stage.stage == Stage::Rounds { String::new() } else { format!(" {}", in_stage(stage.stage)) };
        let rate = if stage.overload { ", in trials that overloaded it" } else { "" };
        let duplicates = match stage.counts.duplicated {
            1 => "1 duplicate".to_owned(),
            several => format!("{} duplicates", count(several)),
        };
        format!(
            "{} delivered {duplicates} of {} messages{place}{rate}.",
            subject.name,
            count(stage.counts.received)
        )
    };
    let stages =
        run.about(subject).stages.iter().filter(|stage| stage.counts.duplicated > 0 && !is_of_fault(stage));
    stages.filter(|stage| stage.has_many_duplicates() == are_many).map(sentence).collect()
}

/// A cut that the sentence on the objective or capacity does not name.
fn cut(run: &Concluded, subject: &Subject) -> Option<String> {
    let (name, cause) = (&subject.name, run.about(subject).cut_short.as_ref()?);

    if run.about(subject).verdict == Some(Verdict::CutShort) || run.capacity.is_some() {
        return None;
    }
    Some(match subject.cut_hold() {
        Some(hold) => format!("{name} was cut short: its {}.", how_cut(hold)),
        None => format!("{name} was cut short, because {cause}."),
    })
}

/// Why a search has neither a rate nor a miss for a subject, if that is so.
pub(super) fn open_capacity(run: &Concluded, found: &Capacity) -> Option<String> {
    let (name, subject) = (&found.subject, run.subject(&found.subject)?);
    let (verdict, why) = subject.open_search.clone().or_else(|| {
        let hold = subject.holds.last().filter(|hold| hold.verdict > Some(Verdict::Missed))?;
        let end = match hold.verdict? {
            Verdict::CutShort => how_cut(hold),
            _ => format!("soak test{} proves nothing; {}", at_rate(hold.rate_per_s), hold.reasons.join("; ")),
        };
        let brief = found.highest_per_s.or_else(|| highest_held(found));
        let brief =
            brief.map(|it| format!("it passed short trials at {}/s, but ", rate(it))).unwrap_or_default();
        Some((hold.verdict?, format!("{brief}its {end}")))
    })?;
    let verb = if verdict == Verdict::CutShort { "was cut short" } else { "has an inconclusive result" };
    Some(format!("{name} {verb}: {why}."))
}
