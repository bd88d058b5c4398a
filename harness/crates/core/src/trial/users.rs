//! Phases in which simulated users generate the load instead of the plan's slots. They need the feature `journeys`.

#[cfg(feature = "journeys")]
mod user_phase;

#[cfg(feature = "journeys")]
pub(super) use user_phase::phase;

/// Always fails: this program was built without the feature `journeys`.
#[cfg(not(feature = "journeys"))]
pub(super) async fn phase<Q: queuebench_queue::Queue, P>(
    _sender: super::sender::Sender<P>,
    _queue: &Q,
    _profile: &crate::profile::Profile,
    _order: super::phase::PhaseOrder,
) -> Result<(super::sender::Sender<P>, Result<(), super::TrialError>), super::TrialError> {
    Err(super::TrialError::Users("this program was built without the feature `journeys`".to_owned()))
}
