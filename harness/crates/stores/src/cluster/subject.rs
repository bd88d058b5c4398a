//! The cluster as an operated subject: turns a slot of the plan into a request, and the response into an outcome.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use md5::{Digest as _, Md5};
use queuebench_harness::cluster::{MIXED_EVERY, WRITTEN_MAX};
use queuebench_harness::envelope;
use queuebench_harness::operation::{Operate, Operation, OperationStatus, Worker};
use queuebench_harness::plan::Plan;
use queuebench_queue::ClientErrors;
use serde::Deserialize;

use super::client::{Call, Client, RequestError};
use super::{ClusterConfig, ClusterOperation};
use crate::rejections::quote;

/// A cluster under load.
pub(super) struct Cluster {
    pub(super) config: ClusterConfig,
    pub(super) plan: Arc<Plan>,
    /// By phase.
    pub(super) operations: Vec<ClusterOperation>,
}

/// An acknowledged write. Its value follows from its key and size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Written {
    pub(super) key: String,
    pub(super) bytes: usize,
}

impl Written {
    pub(super) fn path(&self) -> String {
        format!("/custom-data/{}", self.key)
    }

    /// The key, repeated up to the size.
    pub(super) fn value(&self) -> Bytes {
        self.key.bytes().cycle().take(self.bytes.max(self.key.len())).collect()
    }
}

/// A worker's results.
#[derive(Debug, Default)]
pub(super) struct WorkerResult {
    pub(super) written: Vec<Written>,
    /// Acknowledged writes that were not remembered because the list was full.
    pub(super) forgotten: u64,
    pub(super) rejections: ClientErrors,
    /// Lookups that returned another partition than the key hashes to.
    pub(super) wrong: u64,
    /// A description of the first wrong lookup.
    pub(super) example: Option<String>,
}

/// A key that is looked up.
struct Key {
    path: String,
    partition: String,
}

/// One worker's client and state.
pub(super) struct ClusterWorker {
    client: Client,
    timeout: Duration,
    plan: Arc<Plan>,
    operations: Vec<ClusterOperation>,
    keys: Vec<Key>,
    /// The prefix of this worker's keys; a counter follows it.
    prefix: String,
    left: RefCell<WorkerResult>,
    next: std::cell::Cell<u64>,
}

/// The partition of `key`, computed as any client would, independently of the nodes whose answers it checks.
fn partition_of(key: &[u8], partitions: u32) -> String {
    let digest = Md5::digest(key);
    format!("partition-{}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) % partitions)
}

impl Operate for Cluster {
    type Worker = ClusterWorker;

    async fn worker(&self, index: u16, lanes: u32) -> Result<ClusterWorker, String> {
        let timeout = Duration::from_millis(self.config.timeout_ms);
        let key = |name: &Bytes| Key {
            path: format!("/partitions/key?key={}", crate::url::escaped(name)),
            partition: partition_of(name, self.config.partitions),
        };
        Ok(ClusterWorker {
            client: Client::new(&self.config.endpoints, lanes, timeout),
            timeout,
            plan: Arc::clone(&self.plan),
            operations: self.operations.clone(),
            keys: self.plan.keys.iter().map(key).collect(),
            prefix: format!("{}/{index}", self.config.prefix),
            left: RefCell::default(),
            next: std::cell::Cell::new(0),
        })
    }
}

impl Worker for ClusterWorker {
    type Leaves = WorkerResult;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        if self.is_write(operation) { self.put(operation).await } else { self.look_up(operation).await }
    }

    fn is_write(&self, operation: Operation) -> bool {
        match self.operations[operation.phase] {
            ClusterOperation::PutData => true,
            ClusterOperation::Mixed => (operation.slot + 1).is_multiple_of(MIXED_EVERY.into()),
            ClusterOperation::Lookup => false,
        }
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.timeout)
    }

    fn leave(self) -> WorkerResult {
        self.left.into_inner()
    }
}

impl ClusterWorker {
    async fn look_up(&self, operation: Operation) -> OperationStatus {
        #[derive(Deserialize)]
        struct Location<'a> {
            #[serde(borrow)]
            partition: Partition<'a>,
            primary: Option<Node>,
        }
        #[derive(Deserialize)]
        struct Partition<'a> {
            id: &'a str,
        }
        #[derive(Deserialize)]
        struct Node {}
        let index = self.plan.phases[operation.phase].keys.of_slot(operation.slot) as usize;
        let key = &self.keys[index];
        match self.client.ask(operation.lane, Call::Get(&key.path)).await {
            Ok((StatusCode::OK, body)) => {
                let location = serde_json::from_slice::<Location<'_>>(&body).ok();
                if location.as_ref().is_none_or(|location| location.partition.id != key.partition) {
                    let mut left = self.left.borrow_mut();
                    left.wrong += 1;
                    left.example.get_or_insert_with(|| {
                        // The answer is not quoted whole, since it repeats the key.
                        let answered =
                            location.as_ref().map_or("no partition", |location| location.partition.id);
                        let name = self.plan.key_for_files(index).unwrap_or_default();
                        format!("the key `{name}` is in {}, and {answered} was answered", key.partition)
                    });
                } else if location.is_some_and(|location| location.primary.is_none()) {
                    // The primary was removed, and the partition has no new one yet.
                    return self.refused("the partition has no primary");
                }
                OperationStatus::Done
            }
            Ok((status, body)) => self.refused(&quote(status, &body)),
            Err(RequestError::Refused(reason) | RequestError::Unknown(reason)) => self.refused(&reason),
        }
    }

    /// Writes each key only once: a write without a response may still take effect later and overwrite a newer one.
    async fn put(&self, operation: Operation) -> OperationStatus {
        let number = self.next.get();
        self.next.set(number + 1);
        let body = self.plan.phases[operation.phase].bodies.body(operation.slot);
        let written = Written { key: format!("{}/{number}", self.prefix), bytes: envelope::LEN + body.len() };
        match self.client.ask(operation.lane, Call::Put(&written.path(), written.value())).await {
            Ok((StatusCode::OK, _)) => {
                let mut left = self.left.borrow_mut();
                if left.written.len() < WRITTEN_MAX as usize {
                    left.written.push(written);
                } else {
                    left.forgotten += 1;
                }
                OperationStatus::Done
            }
            // A node answers with these before it proposes a change, or when its state machine refuses it.
            Ok((status, body)) if status.is_client_error() || matches!(status.as_u16(), 503 | 507) => {
                self.refused(&quote(status, &body))
            }
            Ok(_) | Err(RequestError::Unknown(_)) => OperationStatus::Unknown,
            Err(RequestError::Refused(reason)) => self.refused(&reason),
        }
    }

    fn refused(&self, reason: &str) -> OperationStatus {
        self.left.borrow_mut().rejections.note(&reason);
        OperationStatus::Refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_determined_by_its_key_and_size() {
        let written = |bytes| Written { key: "t/0/17".to_owned(), bytes };
        assert_eq!(written(15).value(), "t/0/17t/0/17t/0");
        assert_eq!(written(1).value(), "t/0/17", "never shorter than what tells it apart");
    }
}
