//! The witness queue shows what a server kept through a fault that made it start again.
//!
//! Consumers that keep up receive each message before the server can lose it. So a second queue on the same servers
//! gets a light load of its own, and is read only afterwards.
//!
//! Text for users calls the witness the *control queue*. *The load* is the main trial, beside which it runs.

use std::sync::Arc;
use std::time::Duration;

use queuebench_model::{Fact, Trial, Witness};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{Measurement, Topic, TrialConfig, TrialError, run_erased};
use crate::event::{Event, Order};
use crate::ledger::Ledger;
use crate::plan::{Plan, Shard};
use crate::profile::{Consumers, EndOrder, LoadEnd, Profile, ScheduledFault};
use crate::units::Span;
use crate::user_code::UserCode;

/// One message every 5 ms finds a server that flushes even a little late.
const POWER_CUT_RATE_PER_S: u64 = 200;
/// Other faults take all of the data or none. A light load finds that, and hardly shows in the figures.
const RATE_PER_S: u64 = 20;
/// A long trial lowers the rate, so that the queue can be read within the drain deadline.
const MESSAGES_MAX: u64 = 50_000;
/// How long the load can wait between two segments. Its faults come so much later, and the witness must still be there.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Whether a trial needs a witness: a fault restarts a server after consumers have subscribed. Any upgrade counts,
/// because it may last until they do.
pub(crate) fn is_needed(profile: &Profile) -> bool {
    let has_upgrade = profile.faults.iter().any(|fault| fault.release().is_some());
    has_upgrade || faults_while_read(profile).any(|fault| fault.can_wipe())
}

/// Whether a power cut comes after consumers have subscribed, so that the witness must show what a server had not
/// flushed.
pub(crate) fn meets_power_cut(profile: &Profile) -> bool {
    faults_while_read(profile).any(|fault| fault.cuts_power())
}

/// Yields the faults that come once consumers have subscribed, that is, after any opening phases in which they are
/// absent.
fn faults_while_read(profile: &Profile) -> impl Iterator<Item = &ScheduledFault> {
    let absent = profile.phases.iter().take_while(|phase| phase.consumers == Consumers::Absent);
    let unread: Duration = absent.map(|phase| phase.duration.0).sum();
    profile.faults.iter().filter(move |fault| fault.at.0 >= unread)
}

/// Runs the main trial by calling `run_main`, and a witness beside it. Returns the main trial's measurement with the
/// witness's findings added. `queues` are those of the witness.
pub(crate) fn run_beside(
    queues: &[Arc<dyn Topic>],
    main_queue: &dyn Topic,
    main_config: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
    run_main: impl FnOnce(&mut dyn FnMut(Event)) -> Result<Measurement, TrialError>,
) -> Result<Measurement, TrialError> {
    let has_power_cut = meets_power_cut(&main_config.profile);
    // The witness's counts are kept apart from the trial's, unless there is a power cut and both use the same backend.
    let is_apart = !has_power_cut || queues[0].backend() != main_queue.backend();
    let highest_rate = if has_power_cut { POWER_CUT_RATE_PER_S } else { RATE_PER_S };
    let rate =
        (MESSAGES_MAX / main_config.profile.planned_duration().as_secs().max(1)).clamp(1, highest_rate);
    let config = witness_config(main_config, rate, queues.len());
    let (mut measurement, witness) = run_both(queues, &config, main_config, stop, events, run_main)?;
    let witness = match witness {
        Ok(witness) => witness.trial,
        Err(error) if is_apart => {
            // Keep the main trial's result, which may well explain why the witness failed.
            measurement.trial.add_fact(Fact::Incomplete(format!("in the control queue, {error}")));
            return Ok(measurement);
        }
        Err(error) => return Err(error),
    };
    if !is_apart {
        let text = format!(
            "a control queue on the same servers got {rate} messages/s and was read after the power cut, to show what \
             the disks kept; the delivery counts include its messages"
        );
        events(Event::Warning { text });
    }
    add_findings(&mut measurement.trial, witness, is_apart, &main_config.profile);
    // Judge the delivery again, so that the witness's findings count.
    let workload = &main_config.profile.workload;
    let promise = Ledger::promise_to(workload.has_keys(), main_queue.promise());
    measurement.ledger.add_to(&mut measurement.trial, promise, workload.groups);
    Ok(measurement)
}

/// Derives the configuration of the witness's trial from `main_config`, that of the main trial. `rate` is in messages a
/// second.
fn witness_config(main_config: &TrialConfig, rate: u64, topics: usize) -> TrialConfig {
    let mut witness_profile = profile(&main_config.profile, rate);
    // The main trial may wait between its segments, and the witness must outlast those waits.
    let waits =
        u32::try_from(main_config.profile.segments().len() - 1).expect("validated: at most 64 phases");
    witness_profile.phases[0].duration.0 += WAIT_MAX * waits;
    witness_profile.workload.topics = topics.try_into().unwrap_or(u16::MAX);
    TrialConfig {
        profile: Arc::new(witness_profile),
        shard: Shard::WHOLE,
        first_topic: main_config.first_topic + main_config.profile.queues(),
        user_code: UserCode::default(),
        load_end: LoadEnd::default(),
        counters: Arc::default(),
        allowance: Arc::default(),
        ..main_config.clone()
    }
}

/// Calls `run_main` on this thread, and runs the witness's trial `config` on another. Both begin to send at the
/// same moment.
///
/// Returns the result of the load, and that of the witness, which may have failed alone.
fn run_both(
    queues: &[Arc<dyn Topic>],
    config: &TrialConfig,
    main_config: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
    run_main: impl FnOnce(&mut dyn FnMut(Event)) -> Result<Measurement, TrialError>,
) -> Result<(Measurement, Result<Measurement, TrialError>), TrialError> {
    // A load that waits between segments, or for an upgrade, has no fixed length. The witness then goes on until it is
    // told to end.
    let is_open_ended = main_config.profile.segments().len() > 1 || main_config.profile.has_rolling_fault();
    let stop = stop.child_token();
    let (begin, orders) = mpsc::channel(1);
    let (ready, is_ready) = oneshot::channel();
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("witness".to_owned());
        let thread = thread.spawn_scoped(scope, || {
            let plan =
                Arc::new(Plan::new(&config.profile, config.seed, config.shard).expect("it needs no files"));
            // The witness's first event drops `ready`, which ends the wait below.
            let mut ready = Some(ready);
            run_erased(queues, &plan, config, &stop, Some(orders), None, &mut |_| drop(ready.take()))
        })?;
        // Wait until the witness's queue is ready. It must exist before the load begins, when the disks are flushed.
        let _: Result<(), _> = is_ready.blocking_recv();
        let mut begin = Some(begin);
        let measurement = run_main(&mut |event| {
            if let Event::Started { at_ns, .. } = event
                && let Some(begin) = begin.take()
            {
                // Start the witness at the same time. It gets no further orders, so it ends by its own counts.
                let _ = begin.try_send(Order::Begin { phase: 0, at_ns });
            }
            // The main load is over, so tell the witness to stop sending.
            if is_open_ended && matches!(event, Event::Draining { .. }) {
                config.load_end.announce(EndOrder { last_phase: Duration::ZERO, upgrades: Vec::new() });
            }
            events(event);
        });
        if measurement.is_err() {
            stop.cancel();
        }
        let measurement = measurement?;
        let witness = thread.join().map_err(|_| TrialError::Panicked("witness".to_owned()))?;
        Ok((measurement, witness))
    })
}

/// Adds the evidence, the losses and the verdict of the `witness` to the main `trial`, whose profile is `load`.
/// `is_apart` keeps the witness's counts out of the trial's own.
fn add_findings(trial: &mut Trial, witness: Trial, is_apart: bool, load: &Profile) {
    if let Some(mut evidence) = witness.evidence.clone() {
        for message in &mut evidence.messages {
            message.witness = true;
        }
        trial.add_evidence(evidence);
    }
    for (holding, of_witness) in trial.holdings.iter_mut().zip(&witness.holdings) {
        if of_witness.is_read_to_end {
            holding.lost_of_witness = of_witness.missing;
        }
    }
    let not_verified = witness.outcome().cause().map(str::to_owned);
    let before_fault = acknowledged_before_fault(&witness, load);
    let violation_kinds = witness.violations().iter().map(|violation| violation.kind).collect();
    trial.witness =
        Some(Witness { delivery: witness.delivery, not_verified, is_apart, before_fault, violation_kinds });
}

/// Returns how many messages of the witness were acknowledged before the first fault that can wipe a server's data.
///
/// This is a lower bound: it counts only whole windows of the time series, and a fault may come later than planned.
fn acknowledged_before_fault(witness: &Trial, load: &Profile) -> u64 {
    let first = load.faults.iter().filter(|fault| fault.can_wipe()).map(|fault| fault.at.0).min();
    let first_s = first.unwrap_or_default().as_secs_f64();
    let windows = witness.series.windows.iter();
    windows
        .filter(|window| window.start_s + witness.series.window_s <= first_s)
        .map(|window| window.acknowledged)
        .sum()
}

/// Builds the profile of a witness: one phase as long as the main `load`, at `rate` messages a second, with the same
/// faults of servers. Its consumers are absent, so the queue is read only afterwards.
pub(crate) fn profile(load: &Profile, rate: u64) -> Profile {
    let text = format!(
        "name = 'witness'\nworkload.payload = '128B'\n\
         phase = [{{ name = 'witness', model = 'open', rate = '{rate}/s', duration = '1s', consumers = 'absent' }}]"
    );
    let mut profile = Profile::parse(&text, "witness").expect("the text is a profile at any rate");
    profile.phases[0].duration = Span(load.planned_duration());
    profile.drain_deadline = load.drain_deadline;
    profile.faults = load.faults.iter().filter(|fault| !fault.hits_client()).cloned().collect();
    profile
}
