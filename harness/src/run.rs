//! Runs all trials of a command, and writes them into one folder.
//!
//! Take `compare queues --backends nats,redis --trials 3`. This module starts both servers, and then runs six trials, in which
//! NATS and Redis take turns. Each trial is a new process ([`shard`](crate::shard)) with a new stream. In a user's test it is a
//! thread instead. The record is saved after every trial, so a run that is killed keeps what it has measured.
//!
//! The command line and a `LoadTest` both fill in a `Request`. `Request::resolve` checks everything that needs no server, and
//! turns it into an experiment. From there, read the modules in this order:
//!
//! | module | what it does |
//! |---|---|
//! | `experiment` | Says what to measure. A sweep has several *points*, each a complete load. So has a run with several workloads. |
//! | `engine` | Starts the servers, warms them up and runs the trials. Its *benchmark* is one system at one point. |
//! | `engine::schedule` | Chooses the next trial from the results so far. It does no I/O. |
//! | `testbed` | Owns the servers and the load machines, and prepares each trial. |
//! | `trial` | Runs the shards, injects the faults, and samples the servers' CPU and memory. |
//! | `engine::journal` | Owns the record, and saves it. |
//! | `engine::follow_up` | Runs the engine again to search for headroom, and for the soak test (`hold` in the code). |
//!
//! Imports go one way: `engine` uses `testbed`, which uses `trial`. All three read the experiment.
//!
//! With `--on` and one shard, another machine does all of this, and `trial::remote::whole` relays its output.
//!
//! The servers stay up between trials. The testbed replaces them only after a trial that may have damaged them: one that failed,
//! broke a guarantee, lost a server or its queue, or had a power cut or a full or failing disk.
//!
//! A *subject* is a system under test. A *part* is a point together with its journal. A *stage* is one go through the
//! engine: the first trials, the search for headroom, or the soak test.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::rc::Rc;

use anyhow::Context as _;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::run::Run;
use queuebench_reports::sweep::{self, Axis, POINTS_FOLDER};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::ui::Ui;

mod engine;
pub(crate) mod environment;
pub(crate) mod experiment;
#[cfg(test)]
mod model;
pub(crate) mod testbed;
pub(crate) mod trial;

pub(crate) use engine::RunReport;
use engine::journal::Journal;
use engine::schedule::{Climbs, Rounds, ScaledSearch, Schedule, Searches};
use engine::{AnyTestbed, Engine, Part, follow_up};
use experiment::record::short_id;
use experiment::{Experiment, Point, Task, folder_profile, programs, secrets, workloads};
use testbed::Testbed;
use testbed::benchmark::RunOutput;
use testbed::servers::log_names::LogNames;
use testbed::servers::{Provisioning, Servers};
use trial::remote::Machines;

/// Fails if the experiment would start a program that the user has not allowed, or needs a server that this build
/// lacks.
pub(crate) fn refuse_what_cannot_start(experiment: &Experiment) -> anyhow::Result<()> {
    if !experiment.allow_programs {
        programs::refuse(experiment)?;
    }
    crate::own_servers::require(experiment.subjects.iter().map(|subject| subject.backend))?;
    Ok(())
}

/// Runs an experiment, on this machine or on the machines that it names. Returns `None` if a stop signal came before
/// the run had a folder.
pub(crate) async fn run_experiment(
    mut experiment: Experiment,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<Option<RunReport>> {
    refuse_what_cannot_start(&experiment)?;
    // `whereabouts` is set if a queuebench on another machine (the runner) has sent this process its whole command. The
    // runner has already shown the user the notices below.
    if experiment.whereabouts.is_some() {
        // This process runs the command of a runner on another machine, which has announced the load.
        return Box::pin(run_on(experiment, None, ui, stop)).await.map(Some);
    }
    for line in programs::of_servers(&experiment) {
        ui.say(&line);
    }
    // A placement names the machines that generate the load. Without one, everything runs here.
    let Some(mut placement) = experiment.placement.take() else {
        return Box::pin(run_on(experiment, None, ui, stop)).await.map(Some);
    };
    // `whole` is present if one other machine runs the entire command, and not only the shards.
    let whole = placement.whole.take();
    let machines = Rc::new(Machines::new(placement, ui, stop));
    let report = match (machines.start().await, whole) {
        _ if stop.is_cancelled() => Ok(None),
        (Ok(()), Some(whole)) => Box::pin(machines.run_whole(whole, &experiment)).await,
        (Ok(()), None) => Box::pin(run_on(experiment, Some(Rc::clone(&machines)), ui, stop)).await.map(Some),
        (Err(error), _) => Err(error),
    };
    machines.stop().await;
    report
}

/// Runs all trials and draws the report. The shards run on `machines`, or on this machine if that is `None`.
async fn run_on(
    mut experiment: Experiment,
    machines: Option<Rc<Machines>>,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<RunReport> {
    let forecast = experiment::preview::forecast(&experiment);
    // The points move into the parts, so that a trace's memory can be freed once its copy is written.
    let points = std::mem::take(&mut experiment.points);
    // The folder gets the profiles as the user would write them, with all their workloads.
    let unsplit = if experiment.profile.workloads.is_empty() { Vec::new() } else { points.clone() };
    let (axes, points) = workloads::split(&experiment.axes, points)?;
    let whole = begin_journal(&experiment, machines.as_deref(), ui).await?;
    let output = Rc::clone(&whole.output);
    let testbed = set_up_testbed(&experiment, &points, &output, machines, ui, stop);

    let (sweep, mut parts) = begin_parts(whole, &axes, points)?;
    for remark in write_profiles(&experiment, sweep.as_ref(), &parts, &unsplit)? {
        ui.say(&remark);
    }
    let _traces = share_traces(&mut parts)?;
    for part in &mut parts {
        part.journal.warn(experiment.notes.clone());
    }

    let mut engine = Engine::new(&experiment, testbed);
    let table = ui.open_table(forecast);
    let measured = Box::pin(measure(&mut engine, &experiment.axes, &mut parts)).await;
    drop(table);
    // Stop every server that was started, also after an error.
    engine.testbed.stop_servers().await;
    if let Err(error) = measured {
        // The user named a destination that the server lacks. Nothing was measured, so the run leaves no folder.
        if error.is::<crate::admission::Misnamed>() {
            let _ = std::fs::remove_dir_all(&output.folder);
        }
        return Err(error);
    }
    ui.stop_logging();
    // The user's code may have failed in a warm-up, and a warm-up's failure is not recorded in any journal.
    if let Some(failure) = engine.testbed.user_code.failure() {
        for part in parts.iter_mut().filter(|part| part.journal.failures.is_empty()) {
            part.journal.failures.push(failure.to_owned());
        }
    }
    finish(&engine, sweep, &axes, parts)
}

/// Creates the run's folder with its log and its empty record. Fails before that if the user gave a baseline (an
/// earlier run to compare with) that does not fit this load or machine.
async fn begin_journal(
    experiment: &Experiment,
    machines: Option<&Machines>,
    ui: &Ui,
) -> anyhow::Result<Journal> {
    let short_id = short_id(experiment.seed);
    let id = RunFolder::id_of(jiff::Timestamp::now(), &experiment.profile.name, &short_id);
    // The record gets the profile with its secrets masked.
    let profile = secrets::shown(&experiment.profile)?;
    let environment = match machines {
        Some(machines) => machines.environment().await?,
        None => environment::gather(&experiment.out).await,
    };
    experiment.gates.check_fit(&profile, &environment)?;
    let folder = RunFolder::create(&experiment.out, &id)?;
    ui.log_to(folder.log_file()?);
    let record = Run {
        compared: experiment.compared.clone(),
        command: experiment.command.clone(),
        seed: experiment.seed,
        profile: profile.into(),
        environment,
        id,
        name: experiment.name.clone(),
        ..Run::default()
    };
    let mut journal = Journal::begin(record, folder, short_id)?;
    journal.further_quantiles.clone_from(&experiment.further_quantiles);
    Ok(journal)
}

/// Creates a testbed whose servers will be large enough for all `points`. No server starts yet.
fn set_up_testbed(
    experiment: &Experiment,
    points: &[Point],
    output: &RunOutput,
    machines: Option<Rc<Machines>>,
    ui: &Ui,
    stop: &CancellationToken,
) -> Testbed {
    let provisioning = Provisioning {
        via: experiment.sources.via,
        given: &experiment.sources.given,
        profile: &experiment.profile,
        out: &experiment.out,
    };
    let mut servers = Servers::new(&provisioning, &output.short_id, &output.folder, ui, stop);
    servers.keep_data_in(experiment.data_dir.clone());
    servers.log_names = LogNames::of_sweep(&experiment.axes, points);
    for point in points {
        servers.size_for(&point.profile, &point.subjects);
    }
    let user_code = experiment.user_code.clone();
    let mut testbed =
        Testbed::new(servers, machines, experiment.isolation, user_code, experiment.seed, ui, stop);
    testbed.stated_room = experiment.room;
    testbed.whereabouts = experiment.whereabouts.clone();
    testbed.has_one_benchmark = matches!(points, [only] if only.subjects.len() == 1);
    testbed
}

/// Gives each point a journal, and returns the sweep's own journal and the parts. `whole` is the journal of the run.
/// Without `axes` there is no sweep: the only point takes `whole`, and the first value is `None`. In a sweep, each
/// point gets a folder below that of `whole`.
fn begin_parts(
    whole: Journal,
    axes: &[Axis],
    mut points: Vec<Point>,
) -> anyhow::Result<(Option<Journal>, Vec<Part>)> {
    if axes.is_empty() {
        return Ok((None, vec![Part { point: points.remove(0), journal: whole }]));
    }
    let mut parts = Vec::new();
    for (number, point) in (1_u32..).zip(points) {
        parts.push(Part { journal: whole.begin_part(&point, POINTS_FOLDER, &number.to_string())?, point });
    }
    sweep::write_axes(&whole.folder, axes)?;
    Ok((Some(whole), parts))
}

/// Writes into the folders of the run and of each point a profile with which the user can repeat it. `sweep` is `None`
/// in a run with a single point. `unsplit` has the points with all their workloads, if they have several. Returns remarks for the user.
fn write_profiles(
    experiment: &Experiment,
    sweep: Option<&Journal>,
    parts: &[Part],
    unsplit: &[Point],
) -> anyhow::Result<Vec<String>> {
    let Experiment { axes, repeat, .. } = experiment;
    let whole = sweep.unwrap_or(&parts[0].journal);
    let mut writer = folder_profile::Writer::new(&whole.folder, repeat);
    let mut remarks = Vec::new();
    if experiment.keep_inputs {
        let loads: Vec<_> = parts.iter().map(|part| &part.point.profile).collect();
        remarks = writer.keep_inputs(&experiment.profile, &loads)?;
    }
    if sweep.is_none() {
        let point = &parts[0].point;
        writer.finish(&point.profile, &point.subjects, axes)?;
        return Ok(remarks);
    }
    let mut unsplit = unsplit.iter().cycle();
    for (number, Part { point, journal }) in (1..).zip(parts) {
        writer.write_point(&journal.folder, number, unsplit.next().unwrap_or(point))?;
    }
    writer.finish(&experiment.profile, &experiment.subjects, axes)?;
    Ok(remarks)
}

/// Writes each trace (a file of recorded traffic to replay) in the form that the trials load, and makes the profiles name that
/// copy. Points with the same trace and the same phases share one. The copies last as long as the returned folders.
fn share_traces(parts: &mut [Part]) -> anyhow::Result<Vec<TempDir>> {
    let mut folders = Vec::new();
    let mut copies = Vec::new();
    for Part { point, .. } in parts {
        let profile = &mut point.profile;
        if profile.workload.trace.is_none() {
            continue;
        }
        // What a point reads from a trace depends on its phases too.
        let reading = (profile.workload.trace.clone(), profile.phases.clone());
        if let Some((_, copy)) = copies.iter().find(|(known, _)| *known == reading) {
            profile.workload.trace.clone_from(copy);
        } else {
            // The folder of a killed run may be forwarded too, so the copy lies elsewhere.
            let folder = tempfile::Builder::new()
                .prefix("qb-trace-")
                .permissions(Permissions::from_mode(0o700))
                .tempdir();
            let folder = folder.context("cannot create a temporary folder for the trace")?;
            profile.share_trace(folder.path())?;
            folders.push(folder);
            copies.push((reading, profile.workload.trace.clone()));
        }
    }
    Ok(folders)
}

/// Runs the first trials of all parts together, and then each part's search for headroom and soak test.
async fn measure(
    engine: &mut Engine<'_, impl AnyTestbed>,
    axes: &[Axis],
    parts: &mut [Part],
) -> anyhow::Result<()> {
    let mut schedule = first_schedule(engine.experiment, axes, parts)?;
    Box::pin(engine.run_stage(parts, &mut *schedule)).await?;
    for index in 0..parts.len() {
        let is_over = engine.is_over(parts);
        Box::pin(follow_up::run(engine, &mut parts[index], is_over)).await?;
    }
    Ok(())
}

/// Chooses the schedule of a run's first stage: a capacity search, rounds (each gives every subject one trial), or
/// rounds with climbs (trials that step through rising rates to measure a curve) between them.
fn first_schedule(
    experiment: &Experiment,
    axes: &[Axis],
    parts: &[Part],
) -> anyhow::Result<Box<dyn Schedule>> {
    if let Task::Capacity(task) = &experiment.task {
        if experiment.profile.workloads.is_empty() {
            return Ok(Box::new(Searches::new(task.clone(), None)));
        }
        return Ok(Box::new(ScaledSearch::new(task, workloads::shares(&experiment.profile)?)));
    }
    let labels = parts.iter().map(|part| sweep::label(axes, &part.point.values)).collect();
    let rounds = Rounds::new(&experiment.profile, &experiment.gates, labels);
    let point = &parts[0].point;
    Ok(match &point.curve {
        Some(curve) => {
            Box::new(Climbs::new(curve.clone(), rounds, point.wants_all_rounds(&experiment.gates)))
        }
        None => Box::new(rounds),
    })
}

/// Judges each part and draws its report. Without a `sweep`, it returns the report of the only part. With one, it adds
/// all parts to the sweep's journal and returns the report of the whole sweep.
fn finish(
    engine: &Engine<'_, impl AnyTestbed>,
    sweep: Option<Journal>,
    axes: &[Axis],
    mut parts: Vec<Part>,
) -> anyhow::Result<RunReport> {
    // If a required subject is missing, no load ran and there is nothing to judge.
    let lacks_subject = parts.iter().any(|part| !part.journal.missing.is_empty());
    let gates = if lacks_subject { None } else { Some(&engine.experiment.gates) };
    let Some(mut whole) = sweep else { return engine.finish(parts.remove(0), gates) };

    let mut points = Vec::new();
    for part in parts {
        let label = sweep::label(axes, &part.point.values);
        let point = whole.add_part(engine.finish(part, gates)?, &label);
        // All points ran on the same machine with the same calibration, so the sweep takes both from any point.
        whole.record.environment = point.environment.clone();
        whole.record.calibration = point.calibration;
        if point.calibration.is_some() {
            // This adds a warning only if the calibration was a short one.
            whole.warn(engine.experiment.calibration_length().warning());
        }
        for skipped in &point.skipped {
            if !whole.record.skipped.contains(skipped) {
                whole.record.skipped.push(skipped.clone());
            }
        }
        points.push(point);
    }
    sweep::sum_verdicts(&mut whole.record, &Vec::from_iter(&points));
    let is_interrupted = engine.testbed.is_stopped();
    whole.close(is_interrupted || points.iter().any(|point| point.partial));
    whole.finish(is_interrupted, None)
}
