//! Keeps a run comparable with a baseline from before a server flushed by default, as PostgreSQL did not up to 0.1.1.

use queuebench_model::Provisioner;
use queuebench_queue::Durability;
use queuebench_reports::record::{self, Run};

use super::Remarks;
use super::compare::external_server;
use super::options::RunOptions;
use crate::subject::{Deployment, SubjectRequest};

/// Turns flushing off for a subject that did without it in the baseline, unless the user names a class or the server.
pub(super) fn keep_durability(
    subjects: &mut [SubjectRequest],
    baseline: &Run,
    options: &RunOptions,
    remarks: Remarks<'_>,
) {
    for subject in subjects {
        let deployment = Deployment::of(subject);
        let is_chosen = subject.durability.is_some()
            || subject.overrides.contains_key("durability")
            || deployment.at.is_some()
            // No such baseline has a composite with a child that flushes by default.
            || subject.backend.is_composite();
        let flushes_by_default = deployment.durability == Durability::PowerLoss
            && subject.backend.server_kinds().iter().any(|&server| {
                server.default_durability() == Durability::PowerLoss
                    && external_server(options, server).is_none()
            });
        let did_not_flush = baseline.subjects.iter().any(|before| {
            before.name == subject.name
                && before.provisioner != Provisioner::External
                && before.durability == record::Durability::ProcessCrash
        });
        if !is_chosen && flushes_by_default && did_not_flush {
            subject.durability = Some(Durability::ProcessCrash);
            remarks.say(&format!(
                "{} runs in the class process-crash, as it did in the baseline; --durability chooses another",
                subject.name
            ));
        }
    }
}
