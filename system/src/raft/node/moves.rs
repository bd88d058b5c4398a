//! Members that are reached elsewhere than the cluster knows.

use super::Node;
use crate::{machine::Machine, types::NodeId};

impl<M: Machine> Node<M> {
    /// Reaches a member at this URL for as long as the cluster knows it at the one that it knows now: without a leader
    /// nobody can tell the cluster. The node that answers there still has to be that member. Answers whether it is one.
    pub fn reach_at(&self, node: NodeId, url: &str) -> bool {
        let known = self.members().into_iter().find(|(member, _)| *member == node);
        let Some((_, known)) = known.filter(|_| node != self.identity.node()) else { return false };
        self.network.note_move(node, &known, url);
        true
    }
}
