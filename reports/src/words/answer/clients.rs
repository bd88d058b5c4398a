//! Says what is particular about the subjects' clients.

use crate::{
    conclusion::{Concluded, Subject},
    text::significant,
    words::client::{commits, is_same_queue},
};

pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    [stock_clients(run), special_modes(run)].concat()
}

/// Names the subjects that used a stock client library, and compares their CPU cost with the tuned client's.
fn stock_clients(run: &Concluded) -> Vec<String> {
    let is_stock = |subject: &&Subject| subject.tuning.is_stock();
    let sentence = |stock: &Subject| {
        let tuned = run.subjects.iter().find(|other| is_same_queue(other, stock) && !is_stock(other));
        let cost = || {
            let (tuned, ours, theirs) = (&tuned?.name, client_cpu(tuned?)?, client_cpu(stock)?);
            Some(format!(
                ": the load took {theirs} µs of CPU per message, and {ours} µs with the tuned client of {tuned}"
            ))
        };
        let how = commits(stock).map(|words| format!(", with {words}")).unwrap_or_default();
        format!("{} used the stock client library{how}{}.", stock.name, cost().unwrap_or_default())
    };
    run.subjects.iter().filter(is_stock).map(sentence).collect()
}

fn client_cpu(subject: &Subject) -> Option<String> {
    subject.client_cpu_us().map(|cost| significant(cost, 2))
}

/// What a reader must know about leader-only acknowledgements and share groups.
fn special_modes(run: &Concluded) -> Vec<String> {
    let mut all = Vec::new();
    for subject in &run.subjects {
        let name = &subject.name;
        let tuning = &subject.tuning;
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
