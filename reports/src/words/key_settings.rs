//! Picks the few settings that decide a subject's figures.

use super::{client::commits, variants::label};
use crate::{
    conclusion::{Concluded, Subject},
    text::count,
};

/// Flushing, replication, batching, deduplication and the client, as a list in words.
pub(crate) fn key_settings(run: &Concluded, subject: &Subject) -> String {
    facts(run, subject).join(", ")
}

/// The few words that a subject's row has, because they decide its result or tell it from a variant.
pub(crate) fn decisive_settings(run: &Concluded, subject: &Subject) -> String {
    let commits = commits(subject);
    let label = label(run, subject).filter(|label| !subject.name.contains(label));
    let label = label
        .filter(|label| commits.is_none() || !["client = stock", "client = tuned"].contains(&label.as_str()));
    let acks = (subject.tuning.queue.is_leader_only && label.is_none()).then_some("acks = 1");
    [label.as_deref(), commits, acks].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn facts(run: &Concluded, subject: &Subject) -> Vec<String> {
    if subject.is_embedded() || !subject.kind.knows_promise {
        return Vec::new();
    }
    let stated = if subject.is_durability_stated { " (as stated by you)" } else { "" };
    let others_wait =
        subject.kind.knows_client && run.subjects.iter().any(|other| other.tuning.linger_ms.is_some());
    let batch =
        |most| if most == 1 { "no batches".to_owned() } else { format!("batches up to {}", count(most)) };
    let tuning = subject.tuning.clone();
    let queue = tuning.queue;
    // Only PostgreSQL's stock client has pools. A commit that notifies cannot share its flush with another.
    let notifies_in_each_commit = tuning.pool_size.is_some() && queue.poll_interval_ms.is_none();
    let facts = [
        Some(format!("{}{stated}", subject.promise.facts())),
        queue.is_leader_only.then(|| "leader only (acks = 1), not idempotent".to_owned()),
        queue.has_share_groups.then(|| "share groups (preview client)".to_owned()),
        queue.kind.map(|kind| match queue.extension_version {
            Some(version) => format!("{kind} {version}, payloads in Base64"),
            None => format!("{kind} queue"),
        }),
        tuning
            .linger_ms
            .map(|ms| match tuning.linger_condition {
                Some(condition) => format!("waits {ms} ms for a batch {condition}"),
                None => format!("waits {ms} ms for a batch"),
            })
            .or_else(|| others_wait.then(|| "does not wait for a batch".to_owned())),
        tuning.batch_messages.map(batch),
        tuning.compression,
        subject
            .setup
            .has_ids
            .map(|has_ids| if has_ids { "deduplication on" } else { "deduplication off" }.to_owned()),
        tuning.client.map(|client| format!("{client} client")),
        tuning.pool_size.map(|size| format!("connection pools of {size}")),
        notifies_in_each_commit.then(|| "a NOTIFY in each commit, so commits take turns".to_owned()),
        queue.poll_interval_ms.map(|ms| format!("polls every {ms} ms")),
    ];
    facts.into_iter().flatten().collect()
}

/// A longer list of changed defaults would bury the key settings.
const DEFAULTS_MAX: usize = 3;

/// Like `14 settings are not default`; `None` if they are few enough to list.
pub(crate) fn many_changed_defaults(subject: &Subject) -> Option<String> {
    let changed = subject.setup.changed_defaults.len();
    (changed > DEFAULTS_MAX).then(|| format!("{changed} settings are not default"))
}
