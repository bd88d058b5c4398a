//! Reaches members that have moved before the membership lists their new URLs.

use super::Node;
use crate::{machine::Machine, types::NodeId};

impl<M: Machine> Node<M> {
    /// Connects to a member at `url` for as long as the membership lists its current URL, which cannot be updated
    /// without a leader. The node at `url` must still identify as that member. Returns whether `node` is another member
    /// of the cluster.
    pub fn override_address(&self, node: NodeId, url: &str) -> bool {
        let known = self.members().into_iter().find(|(member, _)| *member == node);
        let Some((_, known)) = known.filter(|_| node != self.identity.node()) else { return false };
        self.network.note_move(node, &known, url);
        true
    }
}
