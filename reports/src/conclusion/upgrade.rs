//! What the upgrades of a subject showed, over all its trials.

use indexmap::IndexMap;
use queuebench_model::{
    Subject, Trial, Upgrade, UpgradeLatency,
    recovery::{outage_resolution_s, outages_of_steps},
};
use serde::Serialize;

use crate::{conclusion::statistics::median, run::SubjectKind};

/// One upgrade or rollback of a profile that reached all members. Its figures are medians over the trials.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct UpgradeResult {
    /// The child whose servers it changed, if the subject is a composite.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) child: Option<String>,
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) is_rollback: bool,
    pub(crate) members: usize,
    /// One for each step. Empty if too little load came before it to tell what is normal.
    pub(crate) outages_s: Vec<f64>,
    /// A shorter outage may not show.
    pub(crate) resolution_s: f64,
    pub(crate) response_p95_us: UpgradeLatency,
    pub(crate) end_to_end_p95_us: UpgradeLatency,
}

/// In the order of the profile.
pub(super) fn results(subject: &Subject) -> Vec<UpgradeResult> {
    // By the servers' name and the number of the upgrade among theirs.
    let mut alike = IndexMap::<(String, usize), Vec<(&Trial, &Upgrade)>>::new();
    for trial in &subject.trials {
        let upgrades = &trial.upgrades;
        for (index, upgrade) in upgrades.iter().enumerate().filter(|(_, upgrade)| upgrade.refusal.is_none()) {
            let number = upgrades[..index].iter().filter(|earlier| earlier.server == upgrade.server).count();
            alike.entry((upgrade.server.clone(), number)).or_default().push((trial, upgrade));
        }
    }
    alike.values().filter_map(|trials| result(subject, trials)).collect()
}

fn result(subject: &Subject, trials: &[(&Trial, &Upgrade)]) -> Option<UpgradeResult> {
    let (trial, first) = trials.first()?;
    let outages: Vec<_> =
        trials.iter().filter_map(|(trial, upgrade)| outages_of_steps(trial, upgrade)).collect();
    let of_step =
        |step: usize| median(&Vec::from_iter(outages.iter().filter_map(|steps| steps.get(step).copied())));
    let upgrades = || trials.iter().map(|(_, upgrade)| upgrade);
    Some(UpgradeResult {
        child: SubjectKind::from_subject(subject).has_children.then(|| first.server.clone()),
        from: first.from.clone(),
        to: first.to.clone(),
        is_rollback: first.is_rollback,
        members: first.members,
        outages_s: (0..first.steps.len()).map_while(of_step).collect(),
        resolution_s: outage_resolution_s(trial),
        response_p95_us: medians(&Vec::from_iter(upgrades().map(|upgrade| upgrade.response_p95_us))),
        end_to_end_p95_us: medians(&Vec::from_iter(upgrades().map(|upgrade| upgrade.end_to_end_p95_us))),
    })
}

fn medians(trials: &[UpgradeLatency]) -> UpgradeLatency {
    let of = |period: fn(&UpgradeLatency) -> Option<f64>| {
        median(&Vec::from_iter(trials.iter().filter_map(period)))
    };
    UpgradeLatency {
        before: of(|trial| trial.before),
        during: of(|trial| trial.during),
        after: of(|trial| trial.after),
    }
}

/// The upgrades that a member refused, at most one for each trial.
pub(super) fn refused(subject: &Subject) -> Vec<&Upgrade> {
    let is_refused = |upgrade: &&Upgrade| upgrade.refusal.is_some();
    subject.trials.iter().filter_map(|trial| trial.upgrades.iter().find(is_refused)).collect()
}

/// How many messages the first release wrote and the last one read, in the trials whose upgrades were all done.
pub(super) fn messages_carried_over(subject: &Subject) -> u64 {
    let of_trial = |trial: &Trial| {
        let upgrades = &trial.upgrades;
        let witness = trial.witness.as_ref()?;
        let is_done = !upgrades.is_empty() && upgrades.iter().all(|upgrade| upgrade.refusal.is_none());
        let is_whole = witness.delivery.lost == 0 && witness.not_verified.is_none();
        // In a composite, the other child's copies would make the witness whole.
        let all_kept = trial.holdings.iter().all(|child| child.is_read_to_end && child.lost_of_witness == 0);
        (is_done && is_whole && all_kept).then_some(witness.before_fault)
    };
    subject.trials.iter().filter_map(of_trial).sum()
}
