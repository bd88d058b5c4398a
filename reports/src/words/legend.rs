//! Explains the subjects whose names tell a newcomer nothing.

use crate::{
    conclusion::{Concluded, Detail, FindingKind, Subject},
    text::and,
};

/// Like `composite writes each message to nats and kafka.` `None` if every name speaks for itself.
pub(super) fn for_run(run: &Concluded) -> Option<String> {
    let composites = run.subjects.iter().filter_map(|subject| composite(run, subject));
    let sentences: Vec<String> = composites.chain(unranked(run)).collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// A name like `redis+kafka`, or one that the user chose, needs no words.
fn composite(run: &Concluded, subject: &Subject) -> Option<String> {
    if subject.name != "composite" || subject.backend != "composite" {
        return None;
    }
    let kinds = [FindingKind::ChildrenAgree, FindingKind::ChildrenDiffer];
    let finding = kinds.into_iter().find_map(|kind| run.finding(subject, kind));
    let queues = match finding.map(|finding| &finding.detail) {
        Some(Detail::Children { holdings, .. }) => super::children::names(holdings),
        _ => "several queues".to_owned(),
    };
    Some(format!("composite writes each message to {queues}."))
}

/// An objective and a search judge each subject by itself, and rank none.
fn unranked(run: &Concluded) -> Option<String> {
    let has_server = run.subjects.iter().any(|subject| !subject.is_embedded() && !subject.trials.is_empty());
    if !has_server || run.compared != "queues" || run.objective().is_some() || run.capacity.is_some() {
        return None;
    }
    let embedded = run.subjects.iter().filter(|subject| subject.is_embedded());
    let names: Vec<&str> = embedded.map(|subject| subject.name.as_str()).collect();
    match names[..] {
        [] => None,
        [name] => Some(format!("{name} is not ranked, because it runs inside queuebench and has no server.")),
        _ => Some(format!(
            "{} are not ranked, because they run inside queuebench and have no server.",
            and(&names)
        )),
    }
}
