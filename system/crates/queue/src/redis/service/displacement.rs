//! Finds out whether a load can make the producers of a stream trim entries that a group has not read.
//!
//! Redis keeps no limit for a stream: a producer gives its `MAXLEN` with each entry. A stream that has been trimmed shows that
//! limit as its length.

use std::sync::Arc;

use super::extent::Extent;
use super::group::unread;
use crate::QueueError;
use crate::redis::control::Control;
use crate::redis::{RedisConfig, failed};
use crate::service::{DropLimit, Load};

/// A shorter stream is trimmed behind its readers, and not at a length.
const LIMIT_MIN: u64 = 100;

pub(super) async fn find(config: &RedisConfig, load: &Load) -> Result<Vec<String>, QueueError> {
    let control = Control::open(Arc::new(RedisConfig { stream: load.to.clone(), ..config.clone() })).await?;
    let stream = Extent::ask(&control, &load.to).await.map_err(|error| failed(&error.to_string()))?;
    let Some(stream) = stream.filter(is_trimmed_to_its_length) else { return Ok(Vec::new()) };
    let groups = control.groups().await.unwrap_or_default();
    let behind = groups.iter().filter_map(|group| Some(group.pending + unread(group, Some(stream))?)).max();
    let limit = DropLimit {
        setting: "MAXLEN",
        value: stream.length,
        capacity: stream.length,
        unread: behind.unwrap_or(0),
    };
    let what = format!("the stream `{}` has been trimmed, so we assume that it", load.to);
    Ok(Vec::from_iter(load.overflow(&what, limit)))
}

/// A service that deletes what it has processed does so with `XDEL`.
fn is_trimmed_to_its_length(stream: &Extent) -> bool {
    let is_trimmed =
        stream.counts.is_some_and(|counts| counts.last_deleted == 0 && counts.added > stream.length);
    is_trimmed && stream.length >= LIMIT_MIN
}
