//! Names the subjects that used a stock client library, and compares their CPU cost with the tuned client's.

use crate::{
    conclusion::{Concluded, Subject},
    text::significant,
    words::client::is_same_queue,
};

pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    let is_stock = |subject: &&Subject| subject.tuning.is_stock();
    let sentence = |stock: &Subject| {
        let tuned = run.subjects.iter().find(|other| is_same_queue(other, stock) && !is_stock(other));
        let cost = || {
            let (tuned, ours, theirs) = (&tuned?.name, client_cpu(tuned?)?, client_cpu(stock)?);
            Some(format!(
                ": the load took {theirs} µs of CPU per message, and {ours} µs with the tuned client of {tuned}"
            ))
        };
        format!("{} used the stock client library{}.", stock.name, cost().unwrap_or_default())
    };
    run.subjects.iter().filter(is_stock).map(sentence).collect()
}

fn client_cpu(subject: &Subject) -> Option<String> {
    subject.client_cpu_us().map(|cost| significant(cost, 2))
}
