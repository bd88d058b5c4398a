//! What a trial needs of a store, whether it runs on servers or belongs to a load test.

use std::marker::PhantomData;
use std::time::Duration;

use queuebench_harness::clock::Nanos;

use super::Target;
use super::check::{self, StateCheckError};
use super::client::{Client, Request};
use super::response::{StoreError, StoreResponse};

/// How long one request around the load is retried. The members may still be starting after a fault.
pub(super) const REPEAT_LIMIT: Duration = Duration::from_secs(60);

/// The way to one store in one trial.
pub(super) trait Access: Send + Sync + 'static {
    type Session: Session;

    /// Whether the revisions in its responses give the order of the writes. Otherwise they only identify a value.
    const HAS_REVISIONS: bool;

    /// The prefix of every key of the trial.
    fn prefix(&self) -> &str;

    fn connect(&self, lanes: u32) -> impl Future<Output = Result<Self::Session, String>>;

    /// After how long a request is given up.
    fn timeout(&self) -> Duration;

    /// How long a key's first write is retried.
    fn fill_limit(&self) -> Duration {
        REPEAT_LIMIT
    }

    /// Whether the trial has been ended, so that no request is retried.
    fn is_stopped(&self) -> bool;

    /// Waits for faults that outlast the load.
    fn until_faults_end(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Waits until all members have the same state, as far as they tell.
    fn equal_states(&self) -> impl Future<Output = Result<(), StateCheckError>>;
}

/// The requests of one thread. Each ends within a timeout.
pub(super) trait Session: 'static {
    fn request(
        &self,
        lane: u32,
        key: &str,
        request: Request,
    ) -> impl Future<Output = Result<StoreResponse, StoreError>>;

    /// Says which phase the next requests belong to.
    fn enter_phase(&self, _index: usize) {}

    /// When it learnt of each new leader.
    fn new_leaders(&self) -> Vec<Nanos>;

    /// Whether it has found that the revisions of this server cannot be trusted.
    fn doubts_revisions(&self) -> bool {
        false
    }
}

/// The members of a store, reached through the client `C`.
pub(super) struct Members<C> {
    target: Target,
    client: PhantomData<fn() -> C>,
}

impl<C> Members<C> {
    pub(super) fn new(target: &Target) -> Self {
        Self { target: target.clone(), client: PhantomData }
    }
}

impl<C: Client> Access for Members<C> {
    type Session = C;

    const HAS_REVISIONS: bool = true;

    fn prefix(&self) -> &str {
        &self.target.config.prefix
    }

    fn connect(&self, lanes: u32) -> impl Future<Output = Result<C, String>> {
        C::connect(&self.target, lanes)
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.target.config.timeout_ms)
    }

    fn is_stopped(&self) -> bool {
        self.target.allowance.reason().is_some()
    }

    fn equal_states(&self) -> impl Future<Output = Result<(), StateCheckError>> {
        check::equal_states::<C>(&self.target)
    }
}

impl<C: Client> Session for C {
    fn request(
        &self,
        lane: u32,
        key: &str,
        request: Request,
    ) -> impl Future<Output = Result<StoreResponse, StoreError>> {
        self.send(lane, key, request)
    }

    fn new_leaders(&self) -> Vec<Nanos> {
        self.leader().changes()
    }

    fn doubts_revisions(&self) -> bool {
        self.is_imitation()
    }
}
