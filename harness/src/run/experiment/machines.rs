//! What `--on` needs of an experiment: its shards, its servers' addresses, its files and its longest time.
//!
//! A shard is one of the processes that send the load. With several shards, the other machines run only those. With
//! one, the other machine runs the *whole command*.

use std::path::PathBuf;
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Part, Replicas, SubjectRequest};
use queuebench_testcontainers::{Server, Via};

use super::placement::{On, Placement, PlacementOptions, WholeCommand, left_behind};
use super::point::{Point, Task, time_limit};
use super::preview;
use super::resolved::Experiment;
use super::servers::{ServerOptions, from_this_machine};
use super::usage::Usage;
use crate::run::trial::remote::protocol::command::KEEPING;

/// Spreads a profile with one shard over all hosts of `--on ssh:`.
pub(super) fn give_each_host_a_shard(
    options: &PlacementOptions,
    profile: &mut Profile,
) -> anyhow::Result<()> {
    if let Some(On::Ssh(hosts)) = &options.on
        && profile.shards == 1
    {
        profile.shards = hosts.len().try_into().unwrap_or(u16::MAX);
        profile.check()?;
    }
    Ok(())
}

/// Returns the highest number of shards of any point, which is how many `--on` must provide for.
fn most_shards(points: &[Point]) -> u16 {
    points.iter().map(|point| point.profile.shards).max().unwrap_or(1)
}

/// Refuses a host of `--on` that would get no shard. Unless one machine runs the whole command, it also refuses faults,
/// and subjects whose load cannot be split among shards.
pub(super) fn check_shards(options: &PlacementOptions, points: &[Point], task: &Task) -> Result<(), Usage> {
    let shards = most_shards(points);
    let way_to_one_machine = match &options.on {
        None => return Ok(()),
        Some(On::Ssh(hosts)) if hosts.len() > shards.into() => {
            let idle = &hosts[usize::from(shards)];
            return Err(Usage::new(format!(
                "--on: {idle} would get no shard; want --shards {}",
                hosts.len()
            )));
        }
        Some(On::Ssh(_)) => "give --on one host",
        Some(On::Kubernetes) => "give --shards 1",
    };
    // This machine, or the one other machine, runs the whole command, and can do all that a local run can.
    if options.whereabouts.is_some() || options.whole_command_line(shards).is_some() {
        return Ok(());
    }
    for Point { profile, subjects, .. } in points {
        if task.is_rounds()
            && let Some(fault) = profile.faults.first()
        {
            return Err(Usage::new(format!(
                "--on injects no faults with several shards, and this run has one: {fault}; {way_to_one_machine}"
            )));
        }
        for SubjectRequest { name, backend, .. } in subjects {
            if !backend.traits().has_queue_clients && !backend.is_service() {
                return Err(Usage::new(format!(
                    "one process loads {name}, so it takes one machine; {way_to_one_machine}"
                )));
            }
        }
    }
    Ok(())
}

/// Returns the files to send with a whole command, each with the most bytes that are read of it. The list is empty for
/// any other run. `named` are the files that the flags name, and `original` is the profile before the flags changed it.
pub(super) fn files(
    options: &PlacementOptions,
    named: Vec<PathBuf>,
    original: &Profile,
    points: &[Point],
) -> Vec<(PathBuf, u64)> {
    if options.whole_command_line(most_shards(points)).is_none() {
        return Vec::new();
    }
    let mut files: Vec<_> = named.into_iter().map(|path| (path, u64::MAX)).collect();
    for point in points {
        files.extend(point.profile.input_files_with_limits());
    }
    // The original profile may name a file that does not exist, if a flag replaces that file.
    files.extend(original.input_files_with_limits().into_iter().filter(|(path, _)| path.exists()));
    for input in &original.inputs {
        if input.is_profile() {
            files.push((input.path.clone(), u64::MAX));
        }
    }
    files
}

/// Describes the machines of `--on` that run the experiment. Returns `None` if it runs on this machine.
pub(super) fn place(
    options: &PlacementOptions,
    experiment: &Experiment,
    addresses: Vec<(Server, String)>,
    files: Vec<(PathBuf, u64)>,
) -> anyhow::Result<Option<Placement>> {
    let Some(on) = &options.on else { return Ok(None) };
    if options.whereabouts.is_some() {
        // This is the machine that `--on` names.
        return Ok(None);
    }
    let shards = most_shards(&experiment.points);
    let whole = options.whole_command_line(shards).map(|words| WholeCommand { words: words.to_vec(), files });
    let mut deadline = longest_run(experiment);
    if whole.is_some() {
        // After the run, its folder waits on the other machine until it is fetched.
        deadline = deadline.saturating_add(KEEPING);
    }
    let warning = left_behind::warning(on, &addresses, &experiment.subjects);
    Ok(Some(Placement { addresses, whole, warning, ..options.new_machines(on, shards, deadline)? }))
}

/// Returns the address of each server that the subjects need, as it was written, or nothing without `--on`. Since `--on`
/// starts no servers, a server without an address is refused. So is a variable that the sending machine lacks.
pub(super) fn addresses(
    options: &PlacementOptions,
    servers: &ServerOptions,
    subjects: &[SubjectRequest],
) -> Result<Vec<(Server, String)>, Usage> {
    if options.sends_load_from_here() {
        check_variables(servers, subjects)?;
    }
    if !options.is_remote() {
        return Ok(Vec::new());
    }
    if servers.sources.via != Via::Auto {
        return Err(Usage::new("--on starts no servers, so it takes --at and not --via"));
    }
    let mut addresses = Vec::new();
    for subject in subjects {
        let name = &subject.name;
        if subject.backend.traits().replicas == Replicas::Nodes {
            return Err(Usage::new(format!(
                "--on starts no servers, and each trial of {name} needs fresh nodes"
            )));
        }
        for Part { server, deployment, .. } in subject.parts() {
            if deployment.at.is_some() {
                continue;
            }
            if deployment.image.is_some() || deployment.program.is_some() {
                return Err(Usage::new(format!(
                    "--on starts no servers: give {name} `at`, not `image` or `program`"
                )));
            }
            let address = servers.sources.address_of_kind(server).ok_or_else(|| lacks_address(server))?;
            addresses.push((server, address.to_owned()));
        }
    }
    Ok(addresses)
}

/// Refuses an address like `$NATS_URL` if this machine lacks that variable, or has no address in it.
fn check_variables(servers: &ServerOptions, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    for part in subjects.iter().flat_map(SubjectRequest::parts) {
        if let Some(address) = servers.sources.address_of_part(&part)
            && part.server.address_in_variable().as_deref() == Some(address)
        {
            from_this_machine(part.server, address).map_err(Usage::new)?;
        }
    }
    Ok(())
}

fn lacks_address(server: Server) -> Usage {
    let variable = server.address_variable().unwrap_or_default();
    Usage::new(format!(
        "--on starts no servers: say where {server} runs, with --at {server}=ADDRESS, or with `--at {server}` for the \
         address in {variable} of those machines"
    ))
}

/// Returns a deadline for the whole run. It is longer than a run takes whose trials all reach their time limit, so only
/// a run that hangs should meet it.
fn longest_run(experiment: &Experiment) -> Duration {
    /// A trial may take twice its plan, a soak test with its drain six times, and a disturbed trial is repeated.
    const OF_FORECAST: u32 = 8;
    let [_, forecast] = preview::forecast(experiment);
    let mut longest = forecast.saturating_mul(OF_FORECAST);
    for point in &experiment.points {
        longest = longest.saturating_add(longest_point(point, &experiment.task));
    }
    longest
}

/// Estimates how long a point takes if all its trials and warm-ups reach their time limits.
fn longest_point(point: &Point, task: &Task) -> Duration {
    /// A search has some dozens of trials.
    const FURTHER_TRIALS: u32 = 32;
    let profile = &point.profile;
    let rounds = if profile.trials == Profile::AUTO_TRIALS { 3 } else { profile.trials };
    // One more round covers the calibration and the last pass of the warm-up.
    let mut trials = rounds + 1;
    if point.has_more_trials(task) {
        trials += FURTHER_TRIALS;
    }
    let for_a_subject = time_limit(profile).saturating_mul(trials).saturating_add(profile.warm_up_limit());
    for_a_subject.saturating_mul(point.subjects.len().try_into().unwrap_or(u32::MAX))
}
