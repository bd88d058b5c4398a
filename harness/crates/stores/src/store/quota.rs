//! Keeps a load from filling a store that the run did not start.
//!
//! At its quota a store refuses the writes of every application, until an operator makes room and clears the alarm. So the
//! clients charge each write to the trial's allowance, which the readings here renew. A store that shows no quota has a budget.

use std::time::Duration;

use anyhow::Context as _;
use queuebench_harness::allowance::{Allowance, Charge};
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_queue::guest::budget::{Budget, Storing};
use tokio_util::sync::CancellationToken;

use super::Target;
use super::client::Request;
use super::response::StoreError;

/// Between two readings. A store's size shows a write within 100 ms.
const INTERVAL: Duration = Duration::from_secs(1);

/// What a load may still add to one member.
pub(super) struct Room {
    pub(super) bytes: u64,
    /// The reason to give if the load is stopped after this reading.
    pub(super) stopped_short: String,
}

/// Reads how full the members of a store are.
pub(super) trait Gauge: Sized {
    async fn open(target: &Target) -> anyhow::Result<Self>;

    /// A reading of each member; `None` for one that shows no quota.
    async fn rooms(&self) -> Vec<anyhow::Result<Option<Room>>>;
}

/// Runs one of a trial's `shards`, whose allowance stops it before the store is too full.
///
/// # Errors
/// Those of the trial, and when the size cannot be read.
pub(super) fn within_quota<G: Gauge, T>(
    target: &Target,
    shards: u64,
    stop: &CancellationToken,
    trial: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    if !target.access.guards_quota {
        return trial();
    }
    let first: anyhow::Result<Vec<_>> = block_on_local(&on_this_thread()?, async {
        G::open(target).await?.rooms().await.into_iter().collect()
    });
    let first = first.context("cannot read the store's size and quota")?;
    let Some(least) = first.into_iter().flatten().min_by_key(|room| room.bytes) else {
        let budget = Budget::new("the store", target.allowance.room(), Storing::KEEPS_ALL);
        target.allowance.renew(Allowance::share_of(&budget, shards), budget.stopped_short());
        return trial();
    };
    target.allowance.renew(least.bytes / shards, least.stopped_short);
    let runtime = on_this_thread()?;
    let ended = stop.child_token();
    std::thread::scope(|scope| {
        scope.spawn(|| block_on_local(&runtime, ended.run_until_cancelled(renew::<G>(target, shards))));
        let _ends_the_thread = ended.drop_guard_ref();
        trial()
    })
}

/// Renews the allowance from each reading, and never returns. Without a reading the allowance stays as it is.
async fn renew<G: Gauge>(target: &Target, shards: u64) {
    let gauge = loop {
        match G::open(target).await {
            Ok(gauge) => break gauge,
            Err(_) => tokio::time::sleep(INTERVAL).await,
        }
    };
    loop {
        // The next reading shows these bytes. It may not show any that are sent or settled later.
        let settled = target.allowance.settled();
        tokio::time::sleep(INTERVAL).await;
        let rooms = gauge.rooms().await.into_iter().filter_map(|reading| reading.ok()?);
        if let Some(least) = rooms.min_by_key(|room| room.bytes) {
            target.allowance.renew(settled + least.bytes / shards, least.stopped_short);
        }
    }
}

/// Charges a request that stores a value to the `allowance`, if there is one. Keep the charge until the store has answered.
pub(super) fn charge<'a>(
    allowance: Option<&'a Allowance>,
    key: &str,
    request: &Request,
) -> Result<Option<Charge<'a>>, StoreError> {
    let (Some(allowance), Request::Put { value } | Request::Cas { value, .. }) = (allowance, request) else {
        return Ok(None);
    };
    match allowance.charge(key.len() + value.len()) {
        Some(charge) => Ok(Some(charge)),
        None => Err(StoreError::Refused("the database is too full".to_owned())),
    }
}

/// The value of a gauge without labels, in the text of a page of Prometheus metrics.
pub(super) fn metric(page: &str, name: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}
