//! One callback per event kind, as an alternative to implementing [`Hooks`].

use std::sync::Arc;

use super::{ClusterKit, builder::Builder};
use crate::{
    event::{
        Event, HealthChange, LeaseEnd, NodeJoin, NodeLeave, NodeRejoin, PartitionChange, Rebalance,
        RebalanceComplete, StateReplaced,
    },
    hooks::Hooks,
};

/// Calls one function for one kind of event.
struct Callback<W, C> {
    wants: W,
    call: C,
}

impl<W, C> Hooks for Callback<W, C>
where
    W: Fn(&Event) -> bool + Send + Sync + 'static,
    C: Fn(&Event) + Send + Sync + 'static,
{
    fn wants(&self, event: &Event) -> bool {
        (self.wants)(event)
    }

    fn event(&self, event: &Event) {
        (self.call)(event);
    }
}

macro_rules! callbacks {
    ($($(#[$doc:meta])* $name:ident($variant:ident: $payload:ty);)*) => {
        $(
            fn $name(callback: impl Fn(&$payload) + Send + Sync + 'static) -> Arc<dyn Hooks> {
                Arc::new(Callback {
                    wants: |event: &Event| matches!(event, Event::$variant(_)),
                    call: move |event: &Event| {
                        if let Event::$variant(payload) = event {
                            callback(payload);
                        }
                    },
                })
            }
        )*

        /// Registers callbacks for future events. An event may have several. All callbacks of a node share one queue
        /// and run one at a time, in log order: `on_node_rejoin` returns before the next `on_partition_change` is
        /// called. A slow callback delays the others.
        impl ClusterKit {
            $(
                $(#[$doc])*
                pub fn $name(&self, callback: impl Fn(&$payload) + Send + Sync + 'static) {
                    self.add_callback($name(callback));
                }
            )*
        }

        /// Registers callbacks before the node starts.
        impl Builder {
            $(
                $(#[$doc])*
                pub fn $name(self, callback: impl Fn(&$payload) + Send + Sync + 'static) -> Self {
                    self.callback($name(callback))
                }
            )*
        }
    };
}

callbacks! {
    /// A node has become a member for the first time.
    on_node_join(NodeJoin: NodeJoin);
    /// A member restarted, or a removed member returned. Also called on that member.
    on_node_rejoin(NodeRejoin: NodeRejoin);
    /// A member left or was removed.
    on_node_leave(NodeLeave: NodeLeave);
    /// An assignment is about to change.
    on_rebalance_start(RebalanceStart: Rebalance);
    /// A node needs a partition's data.
    on_partition_change(PartitionChange: PartitionChange);
    /// An assignment has changed.
    on_rebalance_complete(RebalanceComplete: RebalanceComplete);
    /// A lease has ended, and its locks with it.
    on_lease_end(LeaseEnd: LeaseEnd);
    /// This node's view of the cluster's health has changed.
    on_cluster_health_change(HealthChange: HealthChange);
    /// This node received a snapshot instead of the commands it missed.
    on_state_replaced(StateReplaced: StateReplaced);
}
