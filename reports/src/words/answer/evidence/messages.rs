//! Says where in time the lost, repeated, altered and held messages lie, and which file lists them.

use queuebench_model::{Evidence, Fate, Fault, FaultKind};

use crate::{
    conclusion::{
        TrialSeries,
        places::{Place, Side, places},
    },
    run::SubjectKind,
    text::{and, count, plural},
    words::findings::fault_noun,
};

/// A sentence names no more places than this.
const PLACES_MAX: usize = 3;

/// The subject whose messages they are.
#[derive(Clone, Copy, Default)]
pub(super) struct Owner<'a> {
    pub(super) name: &'a str,
    pub(super) kind: SubjectKind,
}

/// One sentence for each fate in these trials of a subject. The last names the file.
pub(super) fn sentences(subject: Owner<'_>, trials: &[TrialSeries]) -> Option<String> {
    let found: Vec<_> = trials.iter().filter_map(|trial| Some((trial, trial.evidence.as_ref()?))).collect();
    let mut all: Vec<_> = Fate::ALL.into_iter().filter_map(|fate| sentence(subject, fate, &found)).collect();
    let gravest = found.iter().min_by_key(|(_, it)| it.gravest());
    all.extend(gravest?.1.file.as_ref().map(|file| match found.len() - 1 {
        0 => format!("See {file}."),
        more => format!("See {file} and {}.", plural(more, "more file")),
    }));
    Some(all.join(" "))
}

/// It leaves the total to the sentence that reports these messages.
fn sentence(subject: Owner<'_>, fate: Fate, found: &[(&TrialSeries, &Evidence)]) -> Option<String> {
    let Owner { name, kind } = subject;
    let noun = kind.terms.item;
    let total: u64 = found.iter().map(|(_, evidence)| evidence.count(fate)).sum();
    let word = if fate == Fate::Lost { kind.terms.lost_adjective } else { fate.word() };
    let verb = if fate.is_acknowledged() { "acknowledged" } else { "sent" };
    let were = |messages| if messages == 1 { "was" } else { "were" };
    let when = |place: &Place<'_>| when(kind.has_workers, place);
    Some(match &places(fate, found)[..] {
        [] if total == 0 => return None,
        [] => format!("{name} has {word} {noun}s whose times are not known."),
        [place] if total == 1 => format!("The {word} {noun} of {name} was {verb} {}.", when(place)),
        [place] if place.count == total => {
            format!("All {word} {noun}s of {name} were {verb} {}.", when(place))
        }
        places => {
            let part = |place: &Place<'_>| {
                format!("{} {} {verb} {}", count(place.count), were(place.count), when(place))
            };
            let parts: Vec<_> = places.iter().take(PLACES_MAX).map(part).collect();
            format!("Of the {word} {noun}s of {name}, {}.", and(&parts))
        }
    })
}

fn fault_name(has_workers: bool, trial: &TrialSeries, fault: &Fault) -> String {
    let kind = match fault.kind {
        FaultKind::KillConsumer if has_workers => "kill of a worker".to_owned(),
        _ => fault_noun(fault.name()),
    };
    match trial.faults.iter().filter(|other| other.kind == fault.kind).count() {
        1 => format!("the {kind}"),
        _ => format!("the {kind} at {:.1} s", fault.start_s),
    }
}

/// Rounds outwards, so that the words hold for every message.
fn when(has_workers: bool, place: &Place<'_>) -> String {
    let from = (place.time_s[0] * 10.0).floor() / 10.0;
    let to = (place.time_s[1] * 10.0).ceil() / 10.0;
    let Some((trial, fault)) = place.fault else { return format!("{from:.1} to {to:.1} s into the load") };
    let fault = fault_name(has_workers, trial, fault);
    match place.side() {
        Side::After => format!("{from:.1} to {to:.1} s after {fault} began"),
        Side::Across => format!("from {:.1} s before {fault} began to {to:.1} s after", -from),
        Side::WellBefore => format!("{:.1} to {:.1} s before {fault}", to.abs(), -from),
        Side::JustBefore => format!("in the {:.1} s before {fault}", -from),
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::Stretch;

    use super::*;
    use crate::sample;

    fn said(cuts_s: &[f64], lost: &[(u64, [f64; 2])]) -> String {
        let mut trial = sample::raw(1).0.subjects.remove(1).trials.remove(0);
        trial.faults = cuts_s.iter().map(|at| sample::fault("power-cut", "nats", *at, at + 1.0)).collect();
        let stretches =
            lost.iter().map(|&(count, time)| Stretch { fate: Fate::Lost, count, time_s: Some(time) });
        trial.edit(|trial| {
            trial.add_evidence(Evidence { stretches: stretches.collect(), ..Evidence::default() })
        });
        sentences(
            Owner { name: "nats", ..Owner::default() },
            &[TrialSeries::from_trial(
                &Default::default(),
                &crate::run::Run::decode(&sample::raw(1).0).subjects[1],
                &trial.decode(),
            )],
        )
        .unwrap()
    }

    #[test]
    fn messages_are_placed_by_the_nearest_fault() {
        assert_eq!(
            said(&[5.0], &[(50, [4.12, 4.3]), (150, [4.4, 5.003])]),
            "All lost messages of nats were acknowledged in the 0.9 s before the power cut."
        );
        assert_eq!(
            said(&[5.0, 9.0], &[(1, [1.05, 1.05]), (6, [10.25, 10.45])]),
            "Of the lost messages of nats, 1 was acknowledged 3.9 to 4.0 s before the power cut at 5.0 s and 6 were \
             acknowledged 1.2 to 1.5 s after the power cut at 9.0 s began."
        );
        assert!(
            said(&[5.0], &[(9, [4.55, 5.65])])
                .ends_with("from 0.5 s before the power cut began to 0.7 s after.")
        );
        assert_eq!(
            said(&[], &[(1, [0.45, 0.45])]),
            "The lost message of nats was acknowledged 0.4 to 0.5 s into the load."
        );
    }
}
