//! Refuses what this system cannot do, before anything starts. `faults::check` refuses disk faults, since it tries a mount.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_os::{LinuxOnly, NeedsLinux};
use queuebench_testcontainers::{Server, Via};
use rustix::process::{Resource, getrlimit};

use super::faults::targets;
use super::servers::Sources;
use super::usage::Usage;

/// Refuses the faults and servers that need Linux. With `--via auto`, only the start shows whether a server becomes a child
/// process, and so refuses it then.
pub(crate) fn check(profile: &Profile, subjects: &[SubjectRequest], sources: &Sources) -> Result<(), Usage> {
    if profile.cuts() {
        LinuxOnly::LinkFaults.require().map_err(|refusal| Usage::new(refusal.to_string()))?;
    }
    for subject in subjects {
        check_servers(subject, sources)
            .map_err(|refusal| Usage::new(format!("{}: {refusal}", subject.name)))?;
    }
    Ok(())
}

/// Refuses more clients than this machine lets a process connect.
pub(crate) fn check_open_files(profile: &Profile, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return Ok(()) };
    let needs = subjects.iter().map(|subject| (subject.open_files(profile), subject));
    let too_many = needs.filter(|(files, subject)| *files > limit && subject.obstacle(profile).is_none());
    let Some((files, subject)) = too_many.max_by_key(|(files, _)| *files) else { return Ok(()) };
    Err(Usage::new(format!(
        "{} needs about {files} open files for these topics and clients, and this machine's limit of open files is {limit}; \
         raise it with `ulimit -n {files}`, which may need root, or give fewer",
        subject.name
    )))
}

fn check_servers(subject: &SubjectRequest, sources: &Sources) -> Result<(), NeedsLinux> {
    if sources.via == Via::Docker && subject.backend == Backend::Cluster {
        LinuxOnly::OwnNodesInContainers.require()?;
    }
    for target in targets(subject).into_iter().filter(|target| target.is_started(sources)) {
        let deployment = &target.deployment;
        match sources.via {
            Via::Native => target.server.check_as_process(deployment.durability, &deployment.setup)?,
            Via::Docker if target.server == Server::Kv && deployment.image.is_none() => {
                LinuxOnly::OwnNodesInContainers.require()?;
            }
            _ => {}
        }
    }
    Ok(())
}
