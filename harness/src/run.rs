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
//! | `experiment` | Says what to measure. A sweep has several *points*, each a complete load. Any other run has one. |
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

use std::rc::Rc;

use queuebench_reports::folder::RunFolder;
use queuebench_reports::run::Run;
use queuebench_reports::sweep::{self, Axis, POINTS_FOLDER};
use tokio_util::sync::CancellationToken;

use crate::ui::Ui;

mod engine;
pub mod environment;
pub(crate) mod experiment;
#[cfg(test)]
mod model;
pub(crate) mod testbed;
pub(crate) mod trial;

pub use engine::RunReport;
use engine::journal::Journal;
use engine::schedule::{Climbs, Rounds, Schedule, Searches};
use engine::{AnyTestbed, Engine, Part, follow_up};
use experiment::record::short_id;
pub use experiment::{CapacityTask, Gates, Task};
use experiment::{Experiment, Point, folder_profile, programs, remote_servers, secrets};
use testbed::Testbed;
use testbed::servers::log_names::LogNames;
use testbed::servers::{Provisioning, Servers};
use trial::remote::Machines;
pub use trial::shards::ShardFailure;
pub use trial::timeline::TimelineError;

/// Refuses a program that the user has not allowed, and a server that this build lacks.
pub(crate) fn refuse_what_cannot_start(experiment: &Experiment) -> anyhow::Result<()> {
    if !experiment.allow_programs {
        programs::refuse(experiment)?;
    }
    crate::own_servers::require(experiment.subjects.iter().map(|subject| subject.backend))?;
    Ok(())
}

/// Runs a command, on this machine or on those that it names. `None` if it was stopped before it had a folder.
pub(crate) async fn run_experiment(
    mut experiment: Experiment,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<Option<RunReport>> {
    refuse_what_cannot_start(&experiment)?;
    if experiment.whereabouts.is_some() {
        // The runner has announced the load.
        return Box::pin(run_on(experiment, None, ui, stop)).await.map(Some);
    }
    programs::of_servers(&experiment).iter().for_each(|line| ui.say(line));
    let Experiment { subjects, profile, .. } = &experiment;
    let of_environment = experiment.sources.named_by_environment(subjects);
    // The last point of a sweep usually has its heaviest load.
    let heaviest = experiment.points.last().map_or(profile, |point| &point.profile);
    if !remote_servers::announce(&of_environment, heaviest, stop).await {
        return Ok(None);
    }
    let Some(mut placement) = experiment.placement.take() else {
        return Box::pin(run_on(experiment, None, ui, stop)).await.map(Some);
    };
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

/// Runs all trials and draws the report. The shards run on `machines` if there are any.
async fn run_on(
    mut experiment: Experiment,
    machines: Option<Rc<Machines>>,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<RunReport> {
    let forecast = experiment::preview::forecast(&experiment);
    // From here on the parts own the points, and free their traces once those are in the folder.
    let points = std::mem::take(&mut experiment.points);
    let axes = &experiment.axes;
    let short_id = short_id(experiment.seed);
    let id = RunFolder::id_of(jiff::Timestamp::now(), &experiment.profile.name, &short_id);
    let profile = secrets::shown(&experiment.profile)?;
    let environment = match &machines {
        Some(machines) => machines.environment().await?,
        None => environment::gather(&experiment.out).await,
    };
    experiment.gates.check_fit(&profile, &environment)?;
    let folder = RunFolder::create(&experiment.out, &id)?;
    ui.log_to(folder.log_file()?);
    let provisioning = Provisioning {
        via: experiment.sources.via,
        given: &experiment.sources.given,
        profile: &experiment.profile,
        out: &experiment.out,
    };
    let mut servers = Servers::new(&provisioning, &short_id, folder.path(), ui, stop);
    servers.keep_data_in(experiment.data_dir.clone());
    servers.log_names = LogNames::of_sweep(axes, &points);
    points.iter().for_each(|point| servers.size_for(&point.profile, &point.subjects));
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
    let path = folder.path().to_owned();
    let whole = Journal::begin(record, folder, short_id)?;
    let (sweep, mut parts) = begin_parts(whole, axes, points)?;
    for remark in write_profiles(&experiment, sweep.as_ref(), &parts)? {
        ui.say(&remark);
    }
    share_traces(&mut parts)?;
    parts.iter_mut().for_each(|part| part.journal.warn(experiment.notes.clone()));

    let user_code = experiment.user_code.clone();
    let testbed = Testbed::new(servers, machines, experiment.isolation, user_code, experiment.seed, ui, stop);
    let mut engine = Engine::new(&experiment, testbed);
    engine.testbed.whereabouts = experiment.whereabouts.clone();
    engine.testbed.has_one_benchmark = matches!(&parts[..], [only] if only.point.subjects.len() == 1);
    let table = ui.open_table(forecast);
    let measured = Box::pin(measure(&mut engine, axes, &mut parts)).await;
    drop(table);
    // Stop every server that was started, also after an error.
    engine.testbed.clear().await;
    if measured.as_ref().is_err_and(anyhow::Error::is::<crate::admission::Misnamed>) {
        let _ = std::fs::remove_dir_all(path);
    }
    measured?;
    ui.stop_logging();
    // A journal does not hear of a warm-up that failed.
    for Part { journal, .. } in parts.iter_mut().filter(|part| part.journal.failures.is_empty()) {
        journal.failures.extend(engine.testbed.user_code.failure().map(str::to_owned));
    }
    finish(&engine, sweep, axes, parts)
}

/// Gives each point a record. The one point of a plain run takes the run's own; that of a sweep is returned.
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

/// Writes what repeats the run and each of its points. Returns what the user should know of that.
fn write_profiles(
    experiment: &Experiment,
    sweep: Option<&Journal>,
    parts: &[Part],
) -> anyhow::Result<Vec<String>> {
    let Experiment { axes, repeat, .. } = experiment;
    let Some(whole) = sweep else {
        let Part { point, journal } = &parts[0];
        return folder_profile::Writer::new(&journal.folder, repeat).finish(
            &point.profile,
            &point.subjects,
            axes,
        );
    };
    let mut writer = folder_profile::Writer::new(&whole.folder, repeat);
    for (number, Part { point, journal }) in (1..).zip(parts) {
        writer.write_point(&journal.folder, number, point)?;
    }
    writer.finish(&experiment.profile, &experiment.subjects, axes)
}

/// Writes one copy of a trace for all points that read it alike.
fn share_traces(parts: &mut [Part]) -> anyhow::Result<()> {
    let mut copies = Vec::new();
    for Part { point: Point { profile, .. }, journal } in parts {
        let reading = (profile.workload.trace.clone(), profile.phases.clone());
        if let Some((_, copy)) = copies.iter().find(|(known, _)| *known == reading) {
            profile.workload.trace.clone_from(copy);
        } else {
            profile.share_trace(&journal.folder.path().join("shards"))?;
            copies.push((reading, profile.workload.trace.clone()));
        }
    }
    Ok(())
}

async fn measure(
    engine: &mut Engine<'_, impl AnyTestbed>,
    axes: &[Axis],
    parts: &mut [Part],
) -> anyhow::Result<()> {
    let labels = parts.iter().map(|part| sweep::label(axes, &part.point.values)).collect();
    let mut schedule: Box<dyn Schedule> = match &engine.experiment.task {
        Task::Rounds if let Some(curve) = &parts[0].point.curve => {
            let rounds = Rounds::new(&engine.experiment.profile, &engine.experiment.gates, labels);
            Box::new(Climbs::new(
                curve.clone(),
                rounds,
                parts[0].point.wants_all_rounds(&engine.experiment.gates),
            ))
        }
        Task::Rounds => Box::new(Rounds::new(&engine.experiment.profile, &engine.experiment.gates, labels)),
        Task::Capacity(task) => Box::new(Searches::new(task.clone(), None)),
    };
    Box::pin(engine.stage(parts, &mut *schedule)).await?;
    for at in 0..parts.len() {
        let is_over = engine.is_over(parts);
        Box::pin(follow_up::run(engine, &mut parts[at], is_over)).await?;
    }
    Ok(())
}

fn finish(
    engine: &Engine<'_, impl AnyTestbed>,
    sweep: Option<Journal>,
    axes: &[Axis],
    mut parts: Vec<Part>,
) -> anyhow::Result<RunReport> {
    // If a required subject is missing, no load ran and there is nothing to judge.
    let gates = parts.iter().all(|part| part.journal.missing.is_empty()).then_some(&engine.experiment.gates);
    let Some(mut whole) = sweep else { return engine.finish(parts.remove(0), gates) };
    let mut points = Vec::new();
    for part in parts {
        let label = sweep::label(axes, &part.point.values);
        let point = whole.take_part(engine.finish(part, gates)?, &label);
        whole.record.environment = point.environment.clone();
        whole.record.calibration = point.calibration;
        whole.warn(point.calibration.and_then(|_| engine.experiment.calibration_length().warning()));
        let skipped = &mut whole.record.skipped;
        skipped.extend(Vec::from_iter(point.skipped.iter().filter(|it| !skipped.contains(it)).cloned()));
        points.push(point);
    }
    sweep::sum_verdicts(&mut whole.record, &Vec::from_iter(&points));
    let is_interrupted = engine.testbed.is_stopped();
    whole.close(is_interrupted || points.iter().any(|point| point.partial));
    whole.finish(is_interrupted, None)
}
