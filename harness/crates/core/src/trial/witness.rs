//! The witness queue shows what a server kept through a fault that made it start again.
//!
//! Consumers that keep up receive each message before the server can lose it. So a second queue on the same servers gets
//! a light load of its own, and is read only afterwards.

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

/// Whether a server starts again after consumers have subscribed. An upgrade may last until they do.
pub(crate) fn is_needed(profile: &Profile) -> bool {
    let has_upgrade = profile.timeline().iter().any(|fault| fault.release().is_some());
    has_upgrade || faults_while_read(profile).any(|fault| fault.can_wipe())
}

/// Whether the witness must find out what a server has not flushed.
pub(crate) fn meets_power_cut(profile: &Profile) -> bool {
    faults_while_read(profile).any(|fault| fault.cuts_power())
}

fn faults_while_read(profile: &Profile) -> impl Iterator<Item = ScheduledFault> {
    let absent = profile.phases.iter().take_while(|phase| phase.consumers == Consumers::Absent);
    let unread: Duration = absent.map(|phase| phase.duration.0).sum();
    profile.timeline().into_iter().filter(move |fault| fault.at.0 >= unread)
}

/// Runs `load` on `loaded` with a witness in `queues` beside it, and judges both as one trial.
pub(crate) fn run_beside(
    queues: &[Arc<dyn Topic>],
    loaded: &dyn Topic,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
    load: impl FnOnce(&mut dyn FnMut(Event)) -> Result<Measurement, TrialError>,
) -> Result<Measurement, TrialError> {
    let workload = &spec.profile.workload;
    let has_power_cut = meets_power_cut(&spec.profile);
    // In a power cut its messages have always counted as the trial's own. That needs a queue of the subject's kind.
    let is_apart = !has_power_cut || queues[0].backend() != loaded.backend();
    let highest_rate = if has_power_cut { POWER_CUT_RATE_PER_S } else { RATE_PER_S };
    let rate = (MESSAGES_MAX / spec.profile.planned_duration().as_secs().max(1)).clamp(1, highest_rate);
    let mut own_profile = profile(&spec.profile, rate);
    let waits = u32::try_from(spec.profile.segments().len() - 1).expect("validated: at most 64 phases");
    own_profile.phases[0].duration.0 += WAIT_MAX * waits;
    own_profile.workload.topics = queues.len().try_into().unwrap_or(u16::MAX);
    let own = TrialConfig {
        profile: Arc::new(own_profile),
        shard: Shard::WHOLE,
        first_topic: spec.first_topic + spec.profile.queues(),
        user_code: UserCode::default(),
        load_end: LoadEnd::default(),
        counters: Arc::default(),
        ..spec.clone()
    };
    let load_end = own.load_end.clone();
    let stop = stop.child_token();
    let (begin, orders) = mpsc::channel(1);
    let (ready, is_ready) = oneshot::channel();
    let (mut outcome, witness) = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("witness".to_owned());
        let thread = thread.spawn_scoped(scope, || {
            let plan = Arc::new(Plan::new(&own.profile, own.seed, own.shard).expect("it needs no files"));
            let mut ready = Some(ready);
            let mut on_event = |_| drop(ready.take());
            run_erased(queues, &plan, &own, &stop, Some(orders), None, &mut on_event)
        })?;
        // Its first event comes when its queue is ready. That must be before the load, when the disks are flushed.
        let _: Result<(), _> = is_ready.blocking_recv();
        let mut begin = Some(begin);
        let outcome = load(&mut |event| {
            if let Event::Started { at_ns, .. } = event
                && let Some(begin) = begin.take()
            {
                // Without further orders, it ends by its own counts.
                let _ = begin.try_send(Order::Begin { phase: 0, at_ns });
            }
            if let Event::Draining { .. } = event
                && (waits > 0 || spec.profile.has_rolling_fault())
            {
                // It goes on for as long as the load does.
                load_end.announce(EndOrder { last_phase: Duration::ZERO, upgrades: Vec::new() });
            }
            events(event);
        });
        let outcome = outcome.inspect_err(|_| stop.cancel())?;
        let witness = thread.join().map_err(|_| TrialError::Panicked("witness".to_owned()))?;
        Ok::<_, TrialError>((outcome, witness))
    })?;
    let witness = match witness {
        Ok(witness) => witness.trial,
        Err(error) if is_apart => {
            // The load has its own result, which may well explain this.
            outcome.trial.add_fact(Fact::Incomplete(format!("in the control queue, {error}")));
            return Ok(outcome);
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
    if let Some(mut evidence) = witness.evidence.clone() {
        evidence.messages.iter_mut().for_each(|message| message.witness = true);
        outcome.trial.add_evidence(evidence);
    }
    for (holding, of_witness) in outcome.trial.holdings.iter_mut().zip(&witness.holdings) {
        if of_witness.is_read_to_end {
            holding.lost_of_witness = of_witness.missing;
        }
    }
    let not_verified = witness.outcome().cause().map(str::to_owned);
    let before_fault = acknowledged_before_fault(&witness, &spec.profile);
    let violation_kinds = witness.violations().iter().map(|violation| violation.kind).collect();
    outcome.trial.witness =
        Some(Witness { delivery: witness.delivery, not_verified, is_apart, before_fault, violation_kinds });
    outcome.ledger.add_to(
        &mut outcome.trial,
        Ledger::promise_to(workload.has_keys(), loaded.promise()),
        workload.groups,
    );
    Ok(outcome)
}

/// A lower bound: it counts whole windows, and a fault may come later than planned.
fn acknowledged_before_fault(witness: &Trial, load: &Profile) -> u64 {
    let first = load.timeline().into_iter().filter(|fault| fault.can_wipe()).map(|fault| fault.at.0).min();
    let first_s = first.unwrap_or_default().as_secs_f64();
    let windows = witness.series.windows.iter();
    windows
        .filter(|window| window.start_s + witness.series.window_s <= first_s)
        .map(|window| window.acknowledged)
        .sum()
}

pub(crate) fn profile(load: &Profile, rate: u64) -> Profile {
    let text = format!(
        "name = 'witness'\nworkload.payload = '128B'\n\
         phase = [{{ name = 'witness', model = 'open', rate = '{rate}/s', duration = '1s', consumers = 'absent' }}]"
    );
    let mut profile = Profile::parse(&text, "witness").expect("the text is a profile at any rate");
    profile.phases[0].duration = Span(load.planned_duration());
    profile.drain_deadline = load.drain_deadline;
    profile.set_timeline(load.timeline().into_iter().filter(|fault| !fault.hits_client()).collect());
    profile
}
