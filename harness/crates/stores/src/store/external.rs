//! A trial on a store that the run did not start. It is examined first. Its prefix must be free, and is freed again.

use std::time::Duration;

use futures_util::future::join_all;
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_queue::guest::Findings;
use tokio::time::timeout;

use super::client::{Client, Request};
use super::etcd::{self, EtcdClient};
use super::http::{HttpClient, KvGauge};
use super::response::StoreResponse;
use super::{Api, StoreOperation, Target};

/// Keys that are deleted at once.
const LANES: u32 = 128;
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// What the store says about itself, before a load of these operations.
pub fn examine(target: &Target, operations: &[StoreOperation]) -> Findings {
    let examined = match target.config.api {
        Api::Kv => in_time(async { Ok(KvGauge::new(target).examine().await) }),
        Api::Etcd => in_time(async { Ok(etcd::examine(target, operations).await) }),
    };
    examined.unwrap_or_else(|reason| {
        let mut findings = Findings::default();
        findings.obstacles.push(reason);
        findings
    })
}

/// Whether the store has a key under the trial's prefix.
pub fn has_keys(target: &Target) -> Result<bool, String> {
    let keys = match target.config.api {
        Api::Kv => in_time(async { first_keys(&HttpClient::connect(target, 1).await?, target, 1).await }),
        Api::Etcd => in_time(async { first_keys(&EtcdClient::connect(target, 1).await?, target, 1).await }),
    };
    Ok(!keys?.is_empty())
}

/// Deletes all keys under the trial's prefix.
pub fn remove_keys(target: &Target) -> Result<(), String> {
    match target.config.api {
        Api::Kv => in_time(remove::<HttpClient>(target)),
        Api::Etcd => in_time(remove::<EtcdClient>(target)),
    }
}

fn in_time<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = on_this_thread().map_err(|error| error.to_string())?;
    let done = block_on_local(&runtime, async { timeout(TIME_LIMIT, work).await });
    done.map_err(|_| format!("not done within {TIME_LIMIT:?}"))?
}

async fn remove<C: Client>(target: &Target) -> Result<(), String> {
    let (client, mut limit) = (C::connect(target, LANES).await?, LANES);
    loop {
        match first_keys(&client, target, limit).await {
            Ok(keys) if keys.is_empty() => return Ok(()),
            Ok(keys) => {
                let deletes =
                    (0..LANES).zip(&keys).map(|(lane, key)| client.send(lane, key, Request::Delete));
                // The next page shows what is left, so only a page without any success is a failure.
                join_all(deletes)
                    .await
                    .into_iter()
                    .reduce(Result::or)
                    .transpose()
                    .map_err(|error| error.to_string())?;
            }
            // A page of large values may not fit into one response.
            Err(_) if limit > 1 => limit /= 2,
            Err(reason) => return Err(reason),
        }
    }
}

async fn first_keys(client: &impl Client, target: &Target, limit: u32) -> Result<Vec<String>, String> {
    match client
        .send(0, &format!("{}/", target.config.prefix), Request::Range { limit })
        .await
        .map_err(|error| error.to_string())?
    {
        StoreResponse::Ranged(pairs) => Ok(pairs.into_iter().map(|(key, _)| key).collect()),
        _ => Err("the store did not list its keys".to_owned()),
    }
}
