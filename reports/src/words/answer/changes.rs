//! Says how each variant of a backend differs from the first one.

use queuebench_model::Metric;

use super::SENTENCES_MAX;
use crate::{
    conclusion::{Concluded, Subject},
    text::distinct,
    words::{
        change::{ChangeLine, Pair},
        variants::{families, label, release},
    },
};

/// Subjects with longer labels go by their names.
const LABEL_CHARS_MAX: usize = 32;

/// A line for each later variant and metric. A subject whose delivery is in doubt is compared with nobody.
pub(super) fn lines(run: &Concluded, metrics: &[(Metric, String)]) -> Vec<ChangeLine> {
    let is_sound = |subject: &Subject| run.about(subject).is_sound();
    let mut lines = Vec::new();
    for family in families(run).iter().filter(|family| is_sound(family[0])) {
        let names = names(run, family);
        for (to, name) in family.iter().zip(&names).skip(1).filter(|(to, _)| is_sound(to)) {
            let (pair, question) = (Pair { run, from: family[0], to }, question(&names[0], name));
            lines.extend(metrics.iter().filter_map(|(metric, phase)| pair.line(&question, phase, *metric)));
        }
    }
    lines
}

/// Among a few variants of one backend, the question is what changed, and not who wins. `lines` are those of `metrics`.
pub(super) fn are_the_question(run: &Concluded, metrics: &[(Metric, String)], lines: &[ChangeLine]) -> bool {
    families(run).len() == 1
        && (1..=SENTENCES_MAX).contains(&lines.len())
        && lines.len() == metrics.len() * (run.subjects.len() - 1)
}

/// `From redis with io-threads = 1 to 4`: a key that both share is named once.
fn question(from: &str, to: &str) -> String {
    let value = to.split_once(" = ").filter(|(key, _)| from.contains(key) && !to.contains(", "));
    format!("From {from} to {}", value.map_or(to, |(_, value)| value))
}

/// The labels if they are short and tell all apart, and else the subjects' names.
fn names(run: &Concluded, family: &[&Subject]) -> Vec<String> {
    let labels = family.iter().filter_map(|subject| label(run, subject));
    let mut labels: Vec<_> = labels.filter(|label| label.chars().count() <= LABEL_CHARS_MAX).collect();
    // A name like `postgres-stock` says it more briefly.
    let is_stock_named =
        family.iter().any(|subject| subject.tuning.is_stock() && subject.name.ends_with("-stock"));
    // Services differ in their code, which no setting shows.
    if is_stock_named || family[0].kind.is_service || distinct(&labels).len() < family.len() {
        return family.iter().map(|subject| subject.name.clone()).collect();
    }
    let (server, version) = release(family[0]);
    if !labels[0].starts_with(&format!("{server} {version}")) {
        let with = if !version.is_empty() && labels[0].starts_with(version) { "" } else { " with" };
        labels[0] = format!("{server}{with} {}", labels[0]);
    }
    labels
}
