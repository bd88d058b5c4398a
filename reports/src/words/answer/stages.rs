//! Says what the figures of the rounds leave out: a load that was cut short, and the counts of probes and holds.

use queuebench_model::{Capacity, Stage, Verdict};

use crate::{
    conclusion::{Concluded, Subject, how_cut},
    run::highest_held,
    text::{at_rate, capitalized, count, rate},
    words::findings::in_stage,
};

pub(super) fn headline(run: &Concluded) -> Vec<String> {
    let cuts = run.subjects.iter().filter_map(|subject| cut(run, subject));
    let duplicates =
        run.subjects.iter().flat_map(|subject| [many_duplicates(run, subject), forgotten(run, subject)]);
    cuts.chain(duplicates.flatten()).collect()
}

/// Names the bound of ours that made a composite deliver duplicates.
fn forgotten(run: &Concluded, subject: &Subject) -> Option<String> {
    let outrun = run.about(subject).outrun_child.as_ref()?;
    Some(format!(
        "Our consumers of {} forgot {} messages before {} had delivered its copy. Raise `window`.",
        subject.name,
        count(outrun.forgotten),
        outrun.child
    ))
}

/// The stage with the most duplicates, if they are too many for a detail. The sentence on a fault has its own count.
fn many_duplicates(run: &Concluded, subject: &Subject) -> Option<String> {
    let is_of_fault = |stage: Stage| stage == Stage::Rounds && subject.faults().next().is_some();
    let stages = run.about(subject).stages.iter().filter(|stage| !is_of_fault(stage.stage));
    let worst =
        stages.filter(|stage| stage.has_many_duplicates()).max_by_key(|stage| stage.counts.duplicated)?;
    let place =
        if worst.stage == Stage::Rounds { String::new() } else { format!(" {}", in_stage(worst.stage)) };
    let rate = if worst.overload { ", in trials that overloaded it" } else { "" };
    Some(format!(
        "{} delivered {} duplicates of {} messages{place}{rate}.",
        subject.name,
        count(worst.counts.duplicated),
        count(worst.counts.received)
    ))
}

/// A sentence for each stage after the rounds that delivered messages more than once.
pub(super) fn findings(run: &Concluded) -> Vec<String> {
    let things = run.counted.many();
    let mut all = Vec::new();
    for subject in &run.conclusion().subjects {
        let later = subject.stages.iter().filter(|stage| stage.stage != Stage::Rounds);
        for stage in later.filter(|stage| stage.counts.duplicated > 0) {
            let place = capitalized(in_stage(stage.stage));
            let rate = if stage.overload { ", at a rate that failed" } else { "" };
            let share = format!("{} of {}", count(stage.counts.duplicated), count(stage.counts.acknowledged));
            all.push(format!("{place}{rate}, {} duplicated {share} {things}.", subject.name));
        }
    }
    all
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
            _ => format!("hold{} proves nothing; {}", at_rate(hold.rate_per_s), hold.reasons.join("; ")),
        };
        let brief = found.highest_per_s.or_else(|| highest_held(found));
        let brief =
            brief.map(|it| format!("it passed short trials at {}/s, but ", rate(it))).unwrap_or_default();
        Some((hold.verdict?, format!("{brief}its {end}")))
    })?;
    let verb = if verdict == Verdict::CutShort { "was cut short" } else { "could not be judged" };
    Some(format!("{name} {verb}: {why}."))
}
