//! Checks that this machine can inject a profile's faults, and formats the timeline that `--dry-run` prints.

use std::time::Duration;

use queuebench_testcontainers::Disk;

use super::{Usage, ViaArg, remote_servers};
use crate::profile::Profile;
use crate::subject::{Backend, Deployment, SubjectRequest};
use crate::units::Span;

pub(super) fn check(profile: &Profile, subjects: &[SubjectRequest], via: ViaArg) -> Result<(), Usage> {
    let has_members =
        subjects.iter().any(|subject| subject.backend.is_store() || subject.backend == Backend::Cluster);
    if matches!(via, ViaArg::Docker) && (profile.breaks_disks() || has_members && profile.degrades_links()) {
        return Err(Usage(
            "--via docker: these faults need the servers as child processes; use --via native".to_owned(),
        ));
    }
    if profile.breaks_disks() {
        Disk::check().map_err(|error| Usage(format!("disks cannot be broken on this machine: {error}")))?;
    }
    Ok(())
}

/// The subjects, then phases and faults in order of time.
pub(super) fn timeline(profile: &Profile, subjects: &[SubjectRequest]) -> String {
    let names = subjects.iter().map(|subject| match Deployment::of(subject).replicas {
        1 => subject.name.clone(),
        replicas => format!("{} ({replicas} replicas)", subject.name),
    });
    let (mut events, mut at) = (Vec::new(), Duration::ZERO);
    for phase in &profile.phases {
        events.push((at, format!("phase {}: {}", phase.name, remote_servers::load(phase))));
        at += phase.duration.0;
    }
    events.extend(profile.faults.iter().map(|fault| (fault.at.0, format!("fault: {fault}"))));
    events.push((at, format!("drain, for at most {}", profile.drain_deadline)));
    events.sort_by_key(|(at, _)| *at);
    let lines = events.iter().map(|(at, what)| format!("{:>8}  {what}", Span(*at).to_string()));
    let head = format!("Each trial of {}:", names.collect::<Vec<_>>().join(", "));
    std::iter::once(head).chain(lines).collect::<Vec<_>>().join("\n")
}
