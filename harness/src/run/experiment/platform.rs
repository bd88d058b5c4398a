//! Refuses what this machine's operating system cannot do, before anything starts. Disk faults are left to
//! `faults::check`, which tries a mount.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_os::{LinuxOnly, NeedsLinux};
use queuebench_testcontainers::{Server, Via};
use rustix::process::{Resource, getrlimit};

use super::faults::targets;
use super::servers::Sources;
use super::usage::Usage;

/// Refuses the faults and servers that need Linux, if this is not Linux. With `--via auto` it is not yet known whether
/// a server becomes a child process, so such a server is refused only when it starts.
pub(crate) fn check(profile: &Profile, subjects: &[SubjectRequest], sources: &Sources) -> Result<(), Usage> {
    // A fault cuts a link between servers. `require` fails on any system but Linux.
    if profile.cuts() {
        LinuxOnly::LinkFaults.require().map_err(|refusal| Usage::new(refusal.to_string()))?;
    }
    for subject in subjects {
        check_servers(subject, sources)
            .map_err(|refusal| Usage::new(format!("{}: {refusal}", subject.name)))?;
    }
    Ok(())
}

/// Refuses a load whose clients need more open files than this machine allows a process.
pub(crate) fn check_open_files(profile: &Profile, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return Ok(()) };
    let needs = subjects.iter().map(|subject| (subject.open_files(profile), subject));
    // A subject with an obstacle cannot run the profile and is skipped, so its needs do not count.
    let too_many = needs.filter(|(files, subject)| *files > limit && subject.obstacle(profile).is_none());
    let Some((files, subject)) = too_many.max_by_key(|(files, _)| *files) else { return Ok(()) };
    Err(Usage::new(format!(
        "{} needs about {files} open files for this load, and this machine's limit of open files is {limit}; \
         raise it with `ulimit -n {files}`, which may need root, or give fewer topics or clients",
        subject.name
    )))
}

/// Fails if this is not Linux and the way in which `--via` starts the subject's servers needs Linux.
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
