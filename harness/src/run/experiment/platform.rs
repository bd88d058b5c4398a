//! Refuses what this system cannot do, before anything starts. `faults::check` refuses disk faults, since it tries a mount.

use queuebench_os::{LinuxOnly, NeedsLinux};
use queuebench_testcontainers::{Server, Via};

use super::Usage;
use super::faults::targets;
use crate::profile::Profile;
use crate::subject::{Backend, SubjectRequest};

/// `is_given` tells the servers that run already. With `--via auto`, only the start shows whether a server becomes a child
/// process, and so refuses it then.
pub(crate) fn check(
    profile: &Profile,
    subjects: &[SubjectRequest],
    via: Via,
    is_given: &dyn Fn(Server) -> bool,
) -> Result<(), Usage> {
    if profile.cuts() {
        LinuxOnly::LinkFaults.require().map_err(|refusal| Usage::new(refusal.to_string()))?;
    }
    for subject in subjects {
        check_servers(subject, via, is_given)
            .map_err(|refusal| Usage::new(format!("{}: {refusal}", subject.name)))?;
    }
    Ok(())
}

fn check_servers(
    subject: &SubjectRequest,
    via: Via,
    is_given: &dyn Fn(Server) -> bool,
) -> Result<(), NeedsLinux> {
    if via == Via::Docker && subject.backend == Backend::Cluster {
        LinuxOnly::OwnNodesInContainers.require()?;
    }
    for target in targets(subject).into_iter().filter(|target| target.is_started(is_given)) {
        let deployment = &target.deployment;
        match via {
            Via::Native => target.server.check_as_process(deployment.durability, &deployment.setup)?,
            Via::Docker if target.server == Server::Kv && deployment.image.is_none() => {
                LinuxOnly::OwnNodesInContainers.require()?;
            }
            _ => {}
        }
    }
    Ok(())
}
