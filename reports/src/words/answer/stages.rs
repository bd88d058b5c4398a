//! Says what the figures of the rounds leave out: a load that was cut short, and the counts of probes and holds.

use crate::{
    conclusion::objective::Objective,
    facts::{Counted, Stage, Verdict, capacity::highest_held},
    record::{Capacity, Run, Subject},
    text::{
        and,
        figures::{count, rate},
    },
};

impl Stage {
    pub(crate) fn place(self) -> &'static str {
        match self {
            Self::WarmUp => "In the warm-up",
            Self::Rounds => "In the rounds",
            Self::Probes => "In the search",
            Self::Holds => "In the hold",
        }
    }
}

pub(super) fn headline(run: &Run) -> Vec<String> {
    let cuts = run.subjects.iter().filter_map(|subject| cut(run, subject));
    // A broken promise opens the answer already.
    let allowed = run.subjects.iter().filter(|subject| !subject.broke_promise());
    allowed.flat_map(|subject| counts(run, subject, true)).chain(cuts).collect()
}

pub(super) fn findings(run: &Run) -> Vec<String> {
    run.subjects.iter().flat_map(|subject| counts(run, subject, false)).collect()
}

/// A cut that the sentence on the objective or capacity does not name.
fn cut(run: &Run, subject: &Subject) -> Option<String> {
    let (name, cause) = (&subject.name, subject.cut_short()?);
    let verdict = Objective::of(run).map(|objective| objective.judge_subject(run, subject).verdict);
    if verdict == Some(Verdict::CutShort) || run.capacity.is_some() {
        return None;
    }
    Some(match subject.cut_hold().filter(|_| subject.cut_round().is_none()) {
        Some(hold) => format!("{name} was cut short: its {}.", hold.how_cut()),
        None => format!("{name} was cut short, because {cause}."),
    })
}

/// A sentence for each stage after the rounds that harmed messages: those with a loss, or else the others.
fn counts(run: &Run, subject: &Subject, with_loss: bool) -> Vec<String> {
    let later = subject.ledgers().into_iter().filter(|it| it.stage != Stage::Rounds);
    let sentences = later.filter(|it| (it.delivery.lost > 0) == with_loss).filter_map(|ledger| {
        let (place, rate) =
            (ledger.stage.place(), if ledger.overload { ", at a rate that failed" } else { "" });
        let all = ledger.counted();
        let lost = if all.drain_deadline_passed { "had not yet delivered" } else { "lost" };
        let harm = [(lost, all.lost), ("duplicated", all.duplicated), ("rejected", all.rejected)];
        let harm = Vec::from_iter(
            harm.iter().filter(|it| it.1 > 0).map(|(verb, n)| format!("{verb} {}", count(*n))),
        );
        let (name, things) = (&subject.name, Counted::of(run).many());
        (!harm.is_empty())
            .then(|| format!("{place}{rate}, {name} {} of {} {things}.", and(&harm), count(all.attempted)))
    });
    sentences.collect()
}

/// Why a search has neither a rate nor a miss for a subject, if that is so.
pub(super) fn open_capacity(run: &Run, found: &Capacity) -> Option<String> {
    let (name, subject) = (&found.subject, run.subject(&found.subject)?);
    let (verdict, why) = subject.open_search().or_else(|| {
        let hold = subject.holds().pop().filter(|hold| hold.verdict > Some(Verdict::Missed))?;
        let end = match hold.verdict? {
            Verdict::CutShort => hold.how_cut(),
            _ => format!("hold{} proves nothing; {}", hold.at_rate(), hold.reasons.join("; ")),
        };
        let brief = found.highest_per_s.or_else(|| highest_held(found));
        let brief =
            brief.map(|it| format!("it passed short trials at {}/s, but ", rate(it))).unwrap_or_default();
        Some((hold.verdict?, format!("{brief}its {end}")))
    })?;
    let verb = if verdict == Verdict::CutShort { "was cut short" } else { "could not be judged" };
    Some(format!("{name} {verb}: {why}."))
}
