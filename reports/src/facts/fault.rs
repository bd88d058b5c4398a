//! What the kind and the target of a fault say.

use crate::record::Fault;

impl Fault {
    /// The role of the replicas that it hit, which the record has in brackets after their name.
    pub(crate) fn role(&self) -> Option<&'static str> {
        ["leader", "follower", "minority", "majority"]
            .into_iter()
            .find(|role| self.target.ends_with(&format!("({role})")))
    }

    /// Whether it was a power cut, torn or not.
    pub(crate) fn cut_power(&self) -> bool {
        self.kind.ends_with("power-cut")
    }

    /// Whether the fault hit a client. A dead client delays deliveries, while acknowledgements continue.
    pub(crate) fn hit_client(&self) -> bool {
        self.target == "client"
    }
}
