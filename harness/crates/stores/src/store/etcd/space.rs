//! Reads the size and the quota of etcd's database.

use std::cell::Cell;
use std::fmt;

use anyhow::anyhow;
use futures_util::future::join_all;
use queuebench_queue::guest::limits;
use tonic::Status;

use super::STATUS;
use super::connections::Connections;
use super::errors::{describe, is_forbidden, is_withheld};
use crate::store::Target;
use crate::store::etcd_messages::{StatusRequest, StatusResponse};
use crate::store::quota::{Gauge, Room, metric};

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
            let value = metric(text, name);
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
        limits::stopped_short("etcd's database", "its quota", &self.to_string(), &ways_out)
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [size, in_use, quota] =
            [self.size, self.in_use, self.quota].map(|bytes| bytes as f64 / f64::from(1 << 20));
        write!(f, "a file of {size:.1} MiB with {in_use:.1} MiB in use, of a quota of {quota:.0} MiB")
    }
}

pub(in crate::store) struct EtcdGauge {
    connections: Connections,
    /// That of each member, once it has been read.
    quotas: Vec<Cell<Option<u64>>>,
}

impl EtcdGauge {
    async fn room_of(&self, member: usize) -> anyhow::Result<Option<Room>> {
        let read = Space::read(&self.connections, member, self.quotas[member].get()).await;
        let Some(space) = read.map_err(|status| anyhow!(describe(&status)))? else { return Ok(None) };
        self.quotas[member].set(Some(space.quota));
        Ok(Some(Room { bytes: space.room(), stopped_short: space.stopped_short() }))
    }
}

impl Gauge for EtcdGauge {
    async fn open(target: &Target) -> anyhow::Result<Self> {
        let opened = Connections::open(&target.config, &target.access, 1).await;
        let connections = opened.map_err(|status| anyhow!(describe(&status)))?;
        Ok(Self { quotas: vec![Cell::new(None); connections.members()], connections })
    }

    async fn rooms(&self) -> Vec<anyhow::Result<Option<Room>>> {
        join_all((0..self.quotas.len()).map(|member| self.room_of(member))).await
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
