//! Says what a reader must know about leader-only acknowledgements and share groups.

use crate::conclusion::Concluded;

pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    let mut all = Vec::new();
    for subject in &run.subjects {
        let (name, tuning) = (&subject.name, &subject.tuning);
        if tuning.queue.is_leader_only {
            let loss = if tuning.replicas > Some(1) {
                ", and a change of leader may lose acknowledged ones"
            } else {
                ""
            };
            all.push(format!(
                "{name} waited for the leader alone (acks = 1): a retry may duplicate or reorder messages{loss}."
            ));
        }
        if tuning.queue.has_share_groups {
            all.push(format!(
                "{name} used librdkafka's share consumer, which is a preview: it fetches only when its last batch is \
                 finished, and from one broker at a time."
            ));
        }
    }
    all
}
