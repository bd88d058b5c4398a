//! Checks that this machine can inject a profile's faults, and that each fault hits at least one subject (system under
//! test).

use queuebench_harness::profile::{FaultTarget, Profile, ScheduledFault};
use queuebench_harness::subject::{Backend, Deployment, Part, Replicas, SubjectRequest};
use queuebench_testcontainers::{Disk, Release, Server, Via};

use super::point::Point;
use super::servers::Sources;
use super::usage::{Names, Usage};
use crate::victim::Victim;

mod upgrades;

pub(crate) use upgrades::upgrade_cautions;

/// Refuses faults of disks and links that this machine, or this way to start servers, cannot inject.
pub(crate) fn check(profile: &Profile, subjects: &[SubjectRequest], via: Via) -> Result<(), Usage> {
    let has_members = subjects
        .iter()
        .any(|subject| matches!(subject.backend.traits().replicas, Replicas::Members | Replicas::Nodes));
    if via == Via::Docker && (profile.breaks_disks() || has_members && profile.degrades_links()) {
        return Err(Usage::new(
            "--via docker: these faults need the servers as child processes; use --via native",
        ));
    }
    if profile.breaks_disks() {
        Disk::check()
            .map_err(|error| Usage::new(format!("disks cannot be broken on this machine: {error}")))?;
    }
    Ok(())
}

/// A subject's servers of one kind, before they are started.
pub(crate) struct Target {
    /// Their name, if they belong to a child of a composite.
    pub(crate) child: Option<String>,
    pub(crate) server: Server,
    pub(crate) deployment: Deployment,
    /// Whether the user has asked for the class of `deployment`.
    states_durability: bool,
}

/// Returns the subject's servers that a fault could hit, with one entry for each kind of server or child.
pub(crate) fn targets(subject: &SubjectRequest) -> Vec<Target> {
    subject.parts().into_iter().map(Target::from_part).collect()
}

impl Target {
    fn from_part(part: Part) -> Self {
        Self {
            child: part.child().map(str::to_owned),
            server: part.server,
            states_durability: part.request.durability.is_some()
                || part.request.overrides.contains_key("durability"),
            deployment: part.deployment,
        }
    }

    fn is_hit_by(&self, fault: &ScheduledFault) -> bool {
        fault.victims(self.server, self.deployment.replicas.into(), self.child.as_deref()) > 0
    }

    /// Whether the fault would hit them if they had enough replicas.
    fn is_meant_by(&self, fault: &ScheduledFault) -> bool {
        fault.victims(self.server, 3, self.child.as_deref()) > 0
    }

    /// Whether the run starts these servers itself. It does not if the subject has the key `at`. If the subject names
    /// an image or a program, it does, even if `--at` gives an address for this kind of server.
    pub(super) fn is_started(&self, sources: &Sources) -> bool {
        let Deployment { at, image, program, .. } = &self.deployment;
        at.is_none() && (image.is_some() || program.is_some() || !sources.is_external(self.server))
    }

    /// Returns the releases to which the upgrades in `timeline` take these servers, in order of time.
    pub(crate) fn upgrade_path(&self, timeline: &[ScheduledFault]) -> Result<Vec<Release>, String> {
        let first = Release::asked(self.server, &self.deployment.setup);
        upgrade_path(&first, timeline.iter().filter(|fault| self.is_hit_by(fault)))
    }
}

/// The releases that the upgrades among `faults` lead to from `first`, in order of time.
pub(crate) fn upgrade_path<'a>(
    first: &Release,
    faults: impl Iterator<Item = &'a ScheduledFault>,
) -> Result<Vec<Release>, String> {
    let mut faults: Vec<_> = faults.collect();
    faults.sort_by_key(|fault| fault.at.0);
    first
        .path(faults.into_iter().filter_map(|fault| Some((fault.release()?, fault.server_settings.as_ref()))))
}

/// Whether the fault hits a process that each trial of the subject starts itself: a client, or a node of the cluster. A
/// load test's own fault may hit anything, so it always counts.
pub(crate) fn hits_own_processes(fault: &ScheduledFault, subject: &SubjectRequest) -> bool {
    if fault.is_own() {
        return true;
    }
    if fault.hits_client() {
        return Victim::is_possible(subject.backend) || subject.backend.traits().runs_commands;
    }
    // A cluster's nodes get no upgrade, and belong to no child of a composite.
    let is_plain = fault.release().is_none() && fault.child.is_none();
    subject.backend == Backend::Cluster && is_plain && fault.member().is_some()
}

/// Refuses a fault that would hit no subject, since the run would then pass without it. Also refuses an upgrade that
/// cannot be done.
pub(super) fn check_targets(points: &[Point], sources: &Sources) -> Result<(), Usage> {
    // A sweep may change a fault or a subject, so one point that gets the fault is enough.
    let mut asked: Vec<AskedFault> = Vec::new();
    for Point { profile, subjects, .. } in points {
        let mut started: Vec<_> = subjects.iter().flat_map(targets).collect();
        started.retain(|target| target.is_started(sources));
        check_upgrades(profile, &started)?;
        for (index, fault) in profile.faults.iter().enumerate() {
            let hits = started.iter().any(|target| target.is_hit_by(fault))
                || subjects.iter().any(|subject| hits_own_processes(fault, subject));
            match asked.get_mut(index) {
                Some(earlier) => earlier.hits |= hits,
                None => asked.push(AskedFault { fault: fault.clone(), hits }),
            }
        }
    }
    let Some(Point { subjects, .. }) = points.first() else { return Ok(()) };
    let any_hits = asked.iter().any(|asked| asked.hits);
    for AskedFault { fault, hits } in &asked {
        // A profile may have a fault for each of several servers, of which `--backends` chose some.
        let is_excused = any_hits && is_for_other_server(fault, subjects);
        if !hits && !is_excused {
            return Err(Usage::naming(|names| {
                let reasons: Vec<_> =
                    subjects.iter().map(|subject| why_spared(fault, subject, sources, names)).collect();
                format!("no system can get the fault `{fault}`: {}", reasons.join("; "))
            }));
        }
    }
    Ok(())
}

/// Says which fault the subject would not get, and why. A fault may be addressed to another server or child.
pub(super) fn obstacle(
    subject: &SubjectRequest,
    profile: &Profile,
    sources: &Sources,
    names: &Names,
) -> Option<String> {
    let targets = targets(subject);
    for fault in &profile.faults {
        let is_hit = hits_own_processes(fault, subject)
            || targets.iter().any(|target| target.is_started(sources) && target.is_hit_by(fault));
        let has_addressee = matches!(fault.target, Some(FaultTarget::Server(_)))
            || fault.release().is_some()
            || fault.child.is_some();
        let is_for_another = has_addressee && !targets.iter().any(|target| target.is_meant_by(fault));
        if !is_hit && !is_for_another {
            return Some(format!(
                "cannot get the fault `{fault}`: {}",
                why_spared(fault, subject, sources, names)
            ));
        }
    }
    None
}

struct AskedFault {
    fault: ScheduledFault,
    /// Whether any subject gets it at any point.
    hits: bool,
}

/// Whether the fault names a kind of server that none of the subjects has.
fn is_for_other_server(fault: &ScheduledFault, subjects: &[SubjectRequest]) -> bool {
    match fault.target {
        Some(FaultTarget::Server(server)) => {
            subjects.iter().flat_map(targets).all(|target| target.server != server)
        }
        _ => false,
    }
}

/// Refuses an upgrade that would change several kinds of server, or that leads to a release that cannot run the load.
fn check_upgrades(profile: &Profile, started: &[Target]) -> Result<(), Usage> {
    for fault in &profile.faults {
        let Some(release) = fault.release() else { continue };
        let mut hit = started.iter().filter(|target| target.is_hit_by(fault)).map(|target| target.server);
        if let Some(one) = hit.next()
            && let Some(other) = hit.find(|server| *server != one)
        {
            return Err(Usage::new(format!(
                "the upgrade to {release} would change both {one} and {other}; name one, as in {one}@{release}"
            )));
        }
    }
    for target in started {
        target.checked_path(profile).map_err(|reason| Usage::new(format!("upgrade: {reason}")))?;
    }
    Ok(())
}

/// Returns a clause for an error message that says why the fault does not hit the subject.
fn why_spared(fault: &ScheduledFault, subject: &SubjectRequest, sources: &Sources, names: &Names) -> String {
    let name = &subject.name;
    let targets = targets(subject);
    let children: Vec<_> = targets.iter().filter_map(|target| target.child.as_deref()).collect();
    let is_unknown_child = fault.child.as_deref().is_some_and(|child| !children.contains(&child));
    if fault.hits_client() {
        format!("{name} has no client that can run in a process of its own")
    } else if targets.is_empty() {
        format!("{name} has no server that this fault can hit")
    } else if is_unknown_child && children.is_empty() {
        format!("{name} has no children")
    } else if is_unknown_child {
        format!("the children of {name} are {}", children.join(" and "))
    } else if targets.iter().any(|target| target.is_hit_by(fault) && !target.is_started(sources)) {
        format!(
            "the server of {name} runs already, and the run breaks only those that it starts; leave out --at, or cause the fault yourself while a load without faults runs"
        )
    } else if !targets.iter().any(|target| target.is_meant_by(fault)) {
        format!("it is not meant for the server of {name}")
    } else if subject.backend.takes_replicas() {
        format!("{name} has too few servers, so add {} 3", names.replicas)
    } else {
        format!("{name} has a single server, so use a fault like kill-leader")
    }
}
