//! Keeps a load from filling an etcd that the run did not start.
//!
//! At its quota etcd refuses the writes of every application, until an operator compacts, defragments and clears the
//! alarm. So the clients charge each write to the trial's allowance, which the readings here renew.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::future::join_all;
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_queue::guest::limits;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::STATUS;
use super::connections::Connections;
use super::errors::{describe, is_forbidden, is_withheld};
use crate::store::Target;
use crate::store::etcd_messages::{StatusRequest, StatusResponse};

/// Between two readings. etcd's size shows a write within 100 ms.
const INTERVAL: Duration = Duration::from_secs(1);

/// One member's database, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Space {
    /// The file, which counts against the quota.
    size: u64,
    /// Without the pages that a compaction has freed. Those are no room, because they may be too scattered for our values.
    in_use: u64,
    quota: u64,
}

impl Space {
    /// `None` for a server without a quota. `known_quota` spares a reading of the metrics.
    pub(super) async fn read(
        connections: &Connections,
        member: usize,
        known_quota: Option<u64>,
    ) -> Result<Option<Self>, Status> {
        let status = match connections.ask::<_, StatusResponse>(member, STATUS, StatusRequest {}).await {
            Ok(status) if !status.is_of_a_member() || status.quota < 0 => return Ok(None),
            Ok(status) => Some(status),
            Err(error) if is_forbidden(&error) => None,
            Err(error) if is_withheld(&error) => return Ok(None),
            Err(error) => return Err(error),
        };
        // The status has the quota since etcd 3.6.
        let quota = status.as_ref().map(|status| status.quota.unsigned_abs()).filter(|quota| *quota > 0);
        match status.zip(quota.or(known_quota)) {
            Some((status, quota)) => Ok(Some(Self { size: status.size, in_use: status.size_in_use, quota })),
            None => Self::of_metrics(&connections.metrics(member).await?),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "Prometheus numbers are floats")]
    fn of_metrics(text: &str) -> Result<Option<Self>, Status> {
        let gauge = |name: &str| {
            let value =
                text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
            // A proxy has these gauges too, and never sets them.
            value.filter(|value: &f64| *value != 0.0).ok_or_else(|| Status::not_found(format!("no {name}")))
        };
        let quota = gauge("etcd_server_quota_backend_bytes")?;
        let size = gauge("etcd_mvcc_db_total_size_in_bytes")?;
        let in_use = gauge("etcd_mvcc_db_total_size_in_use_in_bytes")?;
        Ok((quota > 0.0).then_some(Self { size: size as u64, in_use: in_use as u64, quota: quota as u64 }))
    }

    /// What a load may still add.
    pub(super) fn room(self) -> u64 {
        limits::room(self.quota, self.size)
    }

    /// How an operator makes room.
    pub(super) fn remedy(self) -> &'static str {
        if self.in_use < self.size / 2 { "defragment it" } else { "compact and defragment it" }
    }

    /// Says that a load was stopped short of the quota, after this reading.
    fn stopped_short(self) -> String {
        let ways_out = format!("send fewer bytes, {}", self.remedy());
        limits::stopped_short("etcd's database", "its quota", &format!("{self} at the last look"), &ways_out)
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [size, in_use, quota] =
            [self.size, self.in_use, self.quota].map(|bytes| bytes as f64 / f64::from(1 << 20));
        write!(f, "a file of {size:.1} MiB with {in_use:.1} MiB in use, of a quota of {quota:.0} MiB")
    }
}

/// Runs one of a trial's `shards`, whose allowance stops it before the database is too full.
///
/// # Errors
/// Those of the trial, and when the size cannot be read.
pub(in crate::store) fn within_quota<T>(
    target: &Target,
    shards: u64,
    stop: &CancellationToken,
    trial: impl FnOnce(&CancellationToken) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    if !target.access.guards_quota {
        return trial(stop);
    }
    let first = block_on_local(&on_this_thread()?, async {
        let connections = Connections::open(&target.config, &target.access, 1).await?;
        let members = (0..connections.members()).map(|member| Space::read(&connections, member, None));
        join_all(members).await.into_iter().collect::<Result<Vec<_>, _>>()
    });
    let first =
        first.map_err(|status| anyhow!(describe(&status))).context("cannot read etcd's size and quota")?;
    let Some(fullest) = first.iter().flatten().min_by_key(|space| space.room()) else {
        return trial(stop);
    };
    target.allowance.renew(fullest.room() / shards, fullest.stopped_short());
    let runtime = on_this_thread()?;
    let ended = stop.child_token();
    std::thread::scope(|scope| {
        scope.spawn(|| block_on_local(&runtime, ended.run_until_cancelled(renew(target, &first, shards))));
        let _ends_the_thread = ended.drop_guard_ref();
        trial(stop)
    })
}

/// Renews the allowance from each reading, and never returns. Without a reading the allowance stays as it is.
async fn renew(target: &Target, first: &[Option<Space>], shards: u64) {
    let connections = loop {
        match Connections::open(&target.config, &target.access, 1).await {
            Ok(connections) => break connections,
            Err(_) => tokio::time::sleep(INTERVAL).await,
        }
    };
    loop {
        // The next reading shows these bytes. It may not show any that are sent or settled later.
        let settled = target.allowance.settled();
        tokio::time::sleep(INTERVAL).await;
        let mut readings = Vec::new();
        for (member, first) in first.iter().enumerate() {
            if let Some(first) = first {
                readings.push(Space::read(&connections, member, Some(first.quota)));
            }
        }
        let spaces = join_all(readings).await.into_iter().filter_map(|reading| reading.ok()?);
        if let Some(fullest) = spaces.min_by_key(|space| space.room()) {
            target.allowance.renew(settled + fullest.room() / shards, fullest.stopped_short());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_counts_however_little_of_it_is_in_use() {
        let compacted = Space { size: 930, in_use: 100, quota: 1_000 };
        assert_eq!((compacted.room(), compacted.remedy()), (0, "defragment it"));
        assert_eq!(Space { size: 200, ..compacted }.room(), 550);
    }

    #[test]
    fn the_metrics_give_size_and_quota() {
        let metrics = |quota: &str| {
            Space::of_metrics(&format!(
                "# TYPE etcd_server_quota_backend_bytes gauge\netcd_server_quota_backend_bytes {quota}\n\
                 etcd_mvcc_db_total_size_in_bytes 20480\netcd_mvcc_db_total_size_in_use_in_bytes 16384\n"
            ))
        };
        let space = Space { size: 20_480, in_use: 16_384, quota: 2 << 30 };
        assert_eq!(metrics("2.147483648e+09").unwrap(), Some(space));
        assert_eq!(metrics("-1").unwrap(), None);
        metrics("0").unwrap_err();
    }
}
