//! Warnings for a subject that runs under other conditions than the reader would assume.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_model::Trial;
use queuebench_queue::Durability;
use queuebench_reports::run::{Run, Warning, WarningCode};
use queuebench_testcontainers::{Cores, Running};

use super::benchmark::Benchmark;
use super::servers::Servers;
use crate::run::experiment::faults;

/// A trial was disturbed if other processes used more than this share of all cores.
const OTHERS_SHARE_MAX: f64 = 0.2;

/// Returns the share of the cores that other processes used in a trial: the highest of its measured phases, or `None`
/// if it was not measured.
pub(crate) fn share_of_others(trial: &Trial) -> Option<f64> {
    let measured = trial.phases.iter().filter(|phase| phase.measured);
    measured.filter_map(|phase| phase.disturbance.as_ref()?.whole.foreign_share).reduce(f64::max)
}

/// Warns if other processes disturbed more than one trial in five; the medians absorb fewer. `shares` has their share
/// of the cores in each trial.
fn other_processes(shares: &[f64]) -> Option<Warning> {
    let disturbed = shares.iter().filter(|share| **share > OTHERS_SHARE_MAX).count();
    if disturbed * 5 <= shares.len() {
        return None;
    }
    let most = shares.iter().copied().fold(0.0, f64::max);
    let text = format!(
        "Other processes used up to {:.0} % of the CPU during {disturbed} of {} trials: figures are worse, and differ \
         more, than on an idle machine.",
        most * 100.0,
        shares.len()
    );
    Some(Warning::new(WarningCode::OtherProcesses, None, text))
}

/// Warns if other processes have lowered the run's figures. They have not if the disturbed trials are left out of the
/// figures, except in a capacity search, where every trial steers the search.
pub(crate) fn machine_warning(run: &Run, shares_of_others: &[f64]) -> Option<Warning> {
    let mut trials = run.subjects.iter().flat_map(|subject| &subject.trials);
    let leaves_out_disturbed = trials.any(|trial| trial.phases.iter().any(|phase| phase.is_left_out));
    if leaves_out_disturbed && run.capacity.is_none() {
        return None;
    }
    other_processes(shares_of_others)
}

/// All warnings about the conditions of a benchmark whose servers run.
pub(crate) fn benchmark_warnings(servers: &Servers, benchmark: &Benchmark) -> Vec<Warning> {
    let Benchmark { request, profile, .. } = benchmark;
    let mut warnings = Vec::new();
    warnings.extend(faults_left_out(servers, request, profile));
    for replicas in servers.breakable(request) {
        // `shrunk` describes resources of the server that were reduced to fit this machine, such as its heap.
        if let Some(text) = replicas.server().shrunk() {
            warnings.push(Warning::new(WarningCode::Subject, Some(&request.name), text));
        }
    }
    if profile.breaks_disks() {
        let text = "The servers kept their data on a file system in user space, so that it could be broken. Their \
                    latencies are higher than on the plain disk.";
        warnings.push(Warning::new(WarningCode::SimulatedDisk, None, text.to_owned()));
    }
    warnings.extend(too_few_cores(servers, request));
    warnings.extend(published_ports(servers, request));
    warnings.extend(shared_folder(servers, request));
    warnings
}

/// Warns if the load reaches a server through the container engine's proxy.
fn published_ports(servers: &Servers, request: &SubjectRequest) -> Option<Warning> {
    if !servers.endpoints(request).running.iter().any(|server| server.is_published()) {
        return None;
    }
    let name = &request.name;
    let text = format!(
        "{name} was reached through a port that the container engine published. The engine's proxy adds latency and \
         takes CPU, so the figures are worse than those of the server alone."
    );
    Some(Warning::new(WarningCode::PublishedPorts, Some(name), text))
}

/// Warns if a server flushes from within a virtual machine, to a folder of this one.
fn shared_folder(servers: &Servers, request: &SubjectRequest) -> Option<Warning> {
    let running = servers.endpoints(request).running;
    if !running.iter().any(|server| flushes(server, request) && is_in_virtual_machine(server)) {
        return None;
    }
    let name = &request.name;
    let text = format!(
        "{name} flushed to a folder that this machine shares with the container engine, as Docker Desktop does. Such a flush may \
         not reach the disk, so the run shows neither what it costs nor that the data survives a power loss. Measure that on Linux."
    );
    Some(Warning::new(WarningCode::SharedFolder, Some(name), text))
}

/// Whether the server flushes its disk before it acknowledges, as RabbitMQ always does.
fn flushes(server: &Running, request: &SubjectRequest) -> bool {
    server.backend().name() == "rabbitmq"
        || Deployment::from_request(request).durability == Durability::PowerLoss
}

/// Whether the server's container runs in a virtual machine. We then reach it only through a published port, and cannot
/// see its processes, whose ids are given as 0.
fn is_in_virtual_machine(server: &Running) -> bool {
    server.is_published() && server.pids().iter().all(|pid| *pid == 0)
}

/// Warns if the subject has the setting `cores`, but this machine cannot keep the load off them.
fn too_few_cores(servers: &Servers, request: &SubjectRequest) -> Option<Warning> {
    let cores = servers.cores(request);
    // `Cores::beside` gives the cores that are left for the load, if it can be kept on them.
    if cores.is_empty() || Cores::beside(&cores).is_some() {
        return None;
    }
    let name = &request.name;
    let replicas = if Cores::overlap(&cores) { ", and its replicas shared them with each other" } else { "" };
    let text = if queuebench_os::IS_PORTABLE {
        format!(
            "Only Linux can keep the load off the cores of {name}, so it may have run on them too{replicas}."
        )
    } else {
        format!(
            "{name} had all of this machine's cores, so the load ran on them too{replicas}. Lower `cores`, or use a \
             larger machine."
        )
    };
    Some(Warning::new(WarningCode::TooFewCores, Some(name), text))
}

/// Warns of the profile's faults that cannot hit the subject. A fault can only hit what the run has started.
fn faults_left_out(servers: &Servers, request: &SubjectRequest, profile: &Profile) -> Option<Warning> {
    let breakable = servers.breakable_children(request);
    let all = &profile.faults;
    let mut left_out = 0;
    for fault in all {
        let hits_server = breakable.iter().any(|(child, set)| set.is_hit_by(fault, child.as_deref()));
        if !hits_server && !faults::hits_own_processes(fault, request) {
            left_out += 1;
        }
    }
    if left_out == 0 {
        return None;
    }
    let name = &request.name;
    let text = format!(
        "{name} ran its trials without {left_out} of {} faults: they can hit no server that this run started for it.",
        all.len()
    );
    Some(Warning::new(WarningCode::FaultNotApplied, Some(name), text))
}

#[cfg(test)]
mod tests {
    use super::other_processes;

    #[test]
    fn other_processes_are_mentioned_when_they_disturb_more_than_one_trial_in_five() {
        assert_eq!(other_processes(&[]), None);
        assert_eq!(other_processes(&[0.01, 0.5, 0.02, 0.0, 0.1]), None);
        let text = other_processes(&[0.01, 0.45, 0.3, 0.0, 0.1]).unwrap().text;
        assert!(
            text.starts_with("Other processes used up to 45 % of the CPU during 2 of 5 trials"),
            "{text}"
        );
    }
}
