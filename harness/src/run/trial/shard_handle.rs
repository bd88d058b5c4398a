//! A running shard, on this machine or another.

use std::path::PathBuf;

use queuebench_harness::event::Order;
use queuebench_harness::profile::EndOrder;

use super::process::ShardProcess;
use super::remote::RemoteShard;
use super::thread::ShardThread;
use crate::shard::Input;

/// One running shard: a child process, a thread of this process, or a process on another machine. Dropping the handle
/// ends the shard.
pub(super) enum ShardHandle<'a> {
    Local(ShardProcess),
    Thread(ShardThread),
    Remote(RemoteShard<'a>),
}

impl ShardHandle<'_> {
    pub(super) fn machine(&self) -> &str {
        match self {
            Self::Local(_) | Self::Thread(_) => "this machine",
            Self::Remote(shard) => shard.name(),
        }
    }

    /// Returns the id of the process that runs the shard; `None` if that has ended or is on another machine.
    pub(super) fn local_pid(&self) -> Option<i32> {
        match self {
            Self::Local(process) => process.pid(),
            Self::Thread(_) => std::process::id().try_into().ok(),
            Self::Remote(_) => None,
        }
    }

    /// Sends an order whose time is on the runner's clock.
    pub(super) async fn order(&mut self, order: Order) {
        match self {
            Self::Local(process) => process.send(&Input::Order(order)).await,
            // A thread that has ended needs no order.
            Self::Thread(thread) => drop(thread.orders.send(order).await),
            Self::Remote(shard) => shard.order(order),
        }
    }

    /// Tells the shard that the faults are over, so that it may end a load that was extended to outlast them.
    pub(super) async fn end_load(&mut self, order: &EndOrder) {
        match self {
            Self::Local(process) => process.send(&Input::EndLoad(order.clone())).await,
            Self::Thread(thread) => thread.load_end.announce(order.clone()),
            // Loads from other machines get no faults.
            Self::Remote(_) => {}
        }
    }

    /// Makes the shard drain briefly and write what it measured.
    pub(super) fn terminate(&self) {
        match self {
            Self::Local(process) => process.terminate(),
            Self::Thread(thread) => thread.terminate(),
            Self::Remote(shard) => shard.terminate(),
        }
    }

    /// Waits for the shard to end, and returns its error if it failed. Call it once, after its last event.
    pub(super) async fn wait(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Local(process) => process.wait().await,
            Self::Thread(thread) => thread.wait().await,
            Self::Remote(shard) => shard.wait().await,
        }
    }

    /// Returns the folder on this machine that has the shard's results. Those of a remote shard are downloaded first.
    pub(super) async fn results(self) -> anyhow::Result<PathBuf> {
        match self {
            Self::Local(process) => Ok(process.out().to_owned()),
            Self::Thread(thread) => Ok(thread.out().to_owned()),
            Self::Remote(shard) => shard.results().await,
        }
    }
}
