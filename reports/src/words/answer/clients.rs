//! Names the subjects that used a stock client library, and compares their CPU cost with the tuned client's.

use queuebench_model::Subject;

use crate::{
    run::{Run, Tuning},
    statistics::median,
    text::significant,
};

pub(super) fn sentences(run: &Run) -> Vec<String> {
    let is_stock = |subject: &&Subject| Tuning::of(subject).is_stock();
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

/// Whether a difference in cost can be put down to the clients.
fn is_same_queue(a: &Subject, b: &Subject) -> bool {
    a.backend == b.backend && Tuning::of(a).queue == Tuning::of(b).queue
}

fn client_cpu(subject: &Subject) -> Option<String> {
    let costs: Vec<f64> =
        subject.trials.iter().map(|trial| trial.resources.harness.cpu_us_per_message).collect();
    median(&costs).map(|cost| significant(cost, 2))
}
