//! What the kind and the target of a fault say.

use crate::record::{Fault, Phase, Trial};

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

    /// Whether it changed the release of the servers.
    pub(crate) fn is_upgrade(&self) -> bool {
        matches!(self.kind.as_str(), "upgrade" | "rollback")
    }

    /// Whether it hit one member after the other, so that it may have caused several outages.
    pub(crate) fn is_rolling(&self) -> bool {
        self.is_upgrade() || self.kind == "rolling-restart"
    }

    fn ends_a_process(&self) -> bool {
        self.cut_power()
            || matches!(
                self.kind.as_str(),
                "kill" | "kill-producer" | "restart" | "rolling-restart" | "upgrade" | "rollback"
            )
    }

    /// Whether the fault hit a client. A dead client delays deliveries, while acknowledgements continue.
    pub(crate) fn hit_client(&self) -> bool {
        self.target == "client"
    }
}

impl Trial {
    /// Whether a fault ended a server or a producer during `phase`, and with it the requests that were on their way.
    pub(crate) fn was_killed_in(&self, phase: &Phase) -> bool {
        self.faults.iter().any(|fault| {
            let end_s = fault.end_s.unwrap_or(fault.start_s);
            fault.ends_a_process() && fault.start_s <= phase.end_s && end_s >= phase.start_s
        })
    }
}
