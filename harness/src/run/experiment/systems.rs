//! Fits the flags and profiles of a run to the subjects that are no queues: pipelines, stores and clusters.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, BackendName, Family, SubjectRequest};
use queuebench_queue::Durability;
use queuebench_reports::gate::Slo;
use queuebench_stores::cluster::ClusterOperation;
use queuebench_stores::store::StoreOperation;

use super::usage::{Remarks, Usage};

fn is_queue(subject: &SubjectRequest) -> bool {
    let traits = subject.backend.traits();
    traits.has_consumers && !traits.has_own_processes
}

/// Chooses the backends for a profile that names no subjects: the cluster or the stores if its phases have operations,
/// pipelines if it has simulated users, and otherwise the usual queues.
fn default_backends(profile: &Profile) -> Vec<Backend> {
    let operations: Vec<&str> =
        profile.phases.iter().filter_map(|phase| phase.operation.as_deref()).collect();
    if operations.iter().any(|name| is_only_for_clusters(name)) {
        vec![Backend::Cluster]
    } else if !operations.is_empty() {
        Backend::STORES.into()
    } else if profile.users.is_empty() {
        Backend::COMPARED.into()
    } else {
        Backend::COMPARED.into_iter().filter_map(Backend::under_pipeline).collect()
    }
}

fn is_only_for_clusters(operation: &str) -> bool {
    ClusterOperation::of_phase(Some(operation)).is_ok() && StoreOperation::of_phase(Some(operation)).is_err()
}

/// The subjects that a profile names, or the default subjects if it names none.
pub(crate) fn subjects_of(
    profile: &Profile,
    durability: Option<Durability>,
) -> Result<Vec<SubjectRequest>, Usage> {
    let names: Vec<String> = if profile.subjects.is_empty() {
        default_backends(profile).iter().map(|backend| backend.name().to_owned()).collect()
    } else {
        profile.subjects.keys().cloned().collect()
    };
    names.iter().map(|name| SubjectRequest::new(name, profile, durability).map_err(Usage::new)).collect()
}

/// Whether one of the backends is a load test's own store.
pub(super) fn has_test_store(backends: &[BackendName]) -> bool {
    backends.iter().any(|named| named.backend.family() == Family::TestStore)
}

/// Returns the names of the profile's subjects if it is a profile of the pipeline, the stores or the cluster. Returns
/// `None` if one of its subjects is a plain queue, or is invalid.
fn own_subjects(profile: &Profile) -> Option<Vec<String>> {
    let subjects = subjects_of(profile, None).ok()?;
    if subjects.iter().any(is_queue) {
        return None;
    }
    Some(subjects.into_iter().map(|subject| subject.name).collect())
}

/// Warns if a profile for pipelines, stores or the cluster is about to measure only plain queues, whose figures say
/// nothing about those systems.
pub(super) fn warn_of_bare_queues(profile: &Profile, subjects: &[SubjectRequest], remarks: Remarks<'_>) {
    let has_only_queues = subjects.iter().all(is_queue) && profile.users.is_empty();
    if has_only_queues && let Some(own) = own_subjects(profile) {
        remarks.warn(&format!(
            "profile {} is for {}, but this run measures bare queues",
            profile.name,
            own.join(", ")
        ));
    }
}

/// Makes a bare percentile like `p99` in the objective mean the response time if nothing consumes: there are no
/// consumer `groups`, or no subject has consumers. If some subject has, the objective stays as it is, and each subject
/// is judged by the meaning that suits it.
pub(super) fn fit_objective(objective: &mut [Slo], subjects: &[SubjectRequest], groups: u16) {
    let has_no_consumers =
        !subjects.is_empty() && subjects.iter().all(|subject| !subject.backend.traits().has_consumers);
    if groups == 0 || has_no_consumers {
        for slo in objective {
            *slo = slo.for_operations();
        }
    }
}
