//! One phase of simulated users. goose starts them, applies their think time and stops them. Their requests and
//! outcomes are recorded like any other load.
//!
//! Each phase is one goose attack. It starts as many users as the previous phase had, spread over the first second, and
//! then ramps to this phase's `in_flight`. A latency is goose's measurement of the request, to the microsecond. At the
//! end of the phase, goose's counters must agree with ours.
//!
//! The number of users is bounded, each has one request in flight, and each request has a timeout. Everything runs on
//! the producer's thread.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use goose::config::GooseConfiguration;
use goose::goose::{
    GooseMethod, GooseRequest, GooseUser, Scenario, Transaction, TransactionFunction, TransactionResult,
};
use goose::metrics::GooseMetrics;
use goose::{GooseAttack, GooseError, GooseScheduler};
use parking_lot::Mutex;
use queuebench_queue::{Outcome, Publisher, Queue, RejectReason, UnknownReason};

use super::super::TrialError;
use super::super::outcomes::OutcomeTracker;
use super::super::phase::PhaseOrder;
use super::super::sender::{ScheduledSend, Sender};
use crate::allowance::Allowance;
use crate::client::pipeline::{GatewayAccess, GatewayResponse, PATH, Pipeline};
use crate::clock;
use crate::plan::{Bodies, mix};
use crate::profile::Profile;

/// The name of every request in goose's metrics.
const NAME: &str = "record";
/// How often the phase checks whether the trial was stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What the users of a phase share.
struct PhaseState<P> {
    /// Taken back when the phase is over; a user that comes later sends nothing.
    sender: Mutex<Option<Sender<P>>>,
    tracker: Arc<OutcomeTracker>,
    allowance: Option<Arc<Allowance>>,
    gateway: GatewayAccess,
    phase: u16,
}

/// Runs one phase, and returns the sender together with the phase's result. The outer error means that the phase could
/// not be set up, and the sender is then dropped.
pub(in crate::trial) async fn phase<Q: Queue, P: Publisher>(
    sender: Sender<P>,
    queue: &Q,
    profile: &Profile,
    order: PhaseOrder,
) -> Result<(Sender<P>, Result<(), TrialError>), TrialError> {
    let gateway = Pipeline::gateway_access(queue).ok_or_else(|| {
        TrialError::Users(format!("they need a pipeline, but {} is not one", queue.backend()))
    })?;
    let index = usize::from(order.index);
    let before = match index {
        0 => 0,
        _ => profile.phases[index - 1].in_flight(),
    };
    // There are never more users than this, so none waits for a place in the table of messages in flight.
    sender.tracker.in_flight.set_bound(before.max(order.in_flight));
    let state = Arc::new(PhaseState {
        tracker: Arc::clone(&sender.tracker),
        allowance: sender.allowance.clone(),
        sender: Mutex::new(Some(sender)),
        gateway,
        phase: order.index,
    });
    let attack = attack(&state, profile, before, &order).map_err(|error| failed(&error))?;
    // Tells goose to stop when the trial is halted. It never completes, so that goose can wind down by itself.
    let stopping = async {
        while !order.halt.is_triggered() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        goose::trigger_killswitch("the trial ends early");
        std::future::pending::<Infallible>().await
    };
    let attacked = tokio::select! {
        attacked = Box::pin(attack.execute()) => attacked,
        never = stopping => match never {},
    };
    let result = match attacked {
        // The counts of a halted phase are not compared.
        Ok(_) if order.halt.is_triggered() => Ok(()),
        Ok(metrics) => agree(&metrics, state.counts()),
        Err(error) => Err(failed(&error)),
    };
    let sender = state.sender.lock().take().expect("only this function takes it, once");
    Ok((sender, result))
}

fn failed(error: &GooseError) -> TrialError {
    TrialError::Users(error.to_string())
}

/// Configures the goose attack of a phase that begins with `before` users, with one scenario for each kind of user.
fn attack<P: Publisher>(
    state: &Arc<PhaseState<P>>,
    profile: &Profile,
    before: u32,
    order: &PhaseOrder,
) -> Result<GooseAttack, GooseError> {
    let phase = &profile.phases[usize::from(order.index)];
    let seconds = phase.duration.0.as_secs();
    // A goose test plan is a list of `users,seconds` steps. The final `0,0` stops all users at once.
    let plan = match (before, order.in_flight) {
        (1.., to) if seconds > 1 => format!("{before},1;{to},{};0,0", seconds - 1),
        (_, to) => format!("{to},{seconds};0,0"),
    };
    let timeout = state.gateway.timeout.as_secs_f64().to_string();
    let configuration = GooseConfiguration::parse_args_default(&[
        "--host",
        &state.gateway.url,
        "--test-plan",
        &plan,
        "--timeout",
        &timeout,
        "--no-gzip",
        "--no-telnet",
        "--no-print-metrics",
        "--no-transaction-metrics",
        "--no-scenario-metrics",
        "--quiet",
    ])?;
    let mut attack =
        GooseAttack::initialize_with_config(configuration)?.set_scheduler(GooseScheduler::RoundRobin);
    for (user, number) in profile.users.iter().zip(0_u64..) {
        let payload = user.payload.as_ref().unwrap_or(profile.workload.payload());
        let seed = mix(number, u64::from(order.index));
        let bodies = Bodies::new(payload, None, seed).map_err(|error| GooseError::InvalidOption {
            option: "payload".to_owned(),
            value: user.name.clone(),
            detail: error.to_string(),
        })?;
        let state = Arc::clone(state);
        let send: TransactionFunction = Arc::new(move |user| {
            let state = Arc::clone(&state);
            let bodies = bodies.clone();
            Box::pin(async move { state.send(user, &bodies).await })
        });
        let scenario = Scenario::new(&user.name)
            .register_transaction(Transaction::new(send))
            .set_weight(usize::from(user.weight))?
            .set_wait_time(user.think.from.0, user.think.to.0)?;
        attack = attack.register_scenario(scenario);
    }
    Ok(attack)
}

impl<P: Publisher> PhaseState<P> {
    /// Sends one record as `user` and records its outcome.
    async fn send(&self, user: &mut GooseUser, bodies: &Bodies) -> TransactionResult {
        let place = self.tracker.in_flight.take().await;
        // The slot selects the body, so that it varies by user and by request.
        let slot = u64::try_from(user.get_iterations()).unwrap_or(0) + user.weighted_users_index as u64;
        let next = ScheduledSend { phase: self.phase, slot, due: None, place };
        let prepared =
            self.sender.lock().as_mut().map(|sender| sender.prepare(&next, bodies.shared_body(slot)));
        let Some((message, sent)) = prepared else {
            // The phase is over, and has taken the sender back.
            self.tracker.in_flight.free(place);
            return Ok(());
        };
        // The pipeline's client does not count these requests, so each keeps its charge until it is answered.
        let charge = self.allowance.as_ref().map(|allowance| allowance.charge(message.payload.len()));
        if let Some(None) = charge {
            // The allowance has ended the load, and the halt follows in a moment.
            self.tracker.complete_at(place, Outcome::Rejected(RejectReason::NotSent), clock::now());
            return Ok(());
        }
        let request = user
            .get_request_builder(&GooseMethod::Post, PATH)?
            .header("content-type", "application/json")
            .body(GatewayAccess::body(&message.payload));
        let request = GooseRequest::builder().name(NAME).set_request_builder(request).build();
        let mut answered = match user.request(request).await {
            Ok(answered) => answered,
            Err(error) => {
                let outcome = Outcome::Unknown(UnknownReason::Disconnected);
                self.tracker.complete_at(place, outcome, clock::now());
                return Err(error);
            }
        };
        let outcome = match answered.response {
            Ok(response) => {
                let status = response.status().as_u16();
                let refused = response.headers().contains_key("retry-after");
                match response.bytes().await {
                    Ok(body) => self
                        .gateway
                        .outcome(&message.payload, GatewayResponse { status, refused, body: &body }),
                    Err(_) => Outcome::Unknown(UnknownReason::Disconnected),
                }
            }
            Err(_) => Outcome::Unknown(UnknownReason::TimedOut),
        };
        let took = Duration::from_micros(answered.request.response_time_micros());
        let at = sent.sent + clock::nanos(took);
        self.tracker.complete_at(place, outcome, at);
        if outcome == Outcome::Acknowledged {
            return Ok(());
        }
        // Count the request as failed, even if goose accepted the status.
        user.set_failure("not accepted", &mut answered.request, None, None)
    }

    /// Returns our own counts of this phase's requests. One with an unknown outcome counts as failed, as it does for
    /// goose.
    fn counts(&self) -> Counts {
        let records = self.tracker.outcomes.records.lock();
        let phase = usize::from(self.phase);
        Counts {
            accepted: records.recorder.response[phase].len(),
            failed: records.recorder.rejected[phase] + records.recorder.unknown[phase],
        }
    }
}

/// Requests by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    accepted: u64,
    failed: u64,
}

/// Checks that goose's counters equal ours.
fn agree(metrics: &GooseMetrics, ours: Counts) -> Result<(), TrialError> {
    let of_goose = metrics.requests.values().fold(Counts::default(), |sum, request| Counts {
        accepted: sum.accepted + request.success_count as u64,
        failed: sum.failed + request.fail_count as u64,
    });
    if of_goose == ours {
        return Ok(());
    }
    Err(TrialError::Users(format!("goose counted {of_goose:?} but queuebench counted {ours:?}")))
}
