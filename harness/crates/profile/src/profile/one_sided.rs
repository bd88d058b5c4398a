//! Loads that only publish (`groups = 0`), and phases that only consume (`rate = "0/s"`).

use super::validate::Rules;
use super::{Consumers, FaultKind, Phase, Profile, RateShape, Workload};

impl Workload {
    /// Returns how many consumer groups read each topic. A load that only publishes has one too, which reads after the
    /// load.
    pub fn reading_groups(&self) -> u16 {
        self.groups.max(1)
    }
}

impl Phase {
    /// Whether the phase has a constant rate of zero, so that it sends nothing.
    pub fn only_consumes(&self) -> bool {
        matches!(self.rate, Some(RateShape::Constant(rate)) if rate.get() == 0.0)
    }
}

impl Profile {
    /// Whether consumers receive during this phase.
    pub fn consumes_in(&self, phase: &Phase) -> bool {
        self.workload.groups > 0 && phase.consumers == Consumers::Running
    }

    /// Returns the profile as a trial runs it. A load that only publishes gets one consumer group, which subscribes
    /// when the load is over. Without that group, nobody would know whether the server has kept what it acknowledged.
    #[must_use]
    pub fn with_final_reader(mut self) -> Self {
        if self.workload.groups == 0 {
            self.workload.groups = 1;
            for phase in &mut self.phases {
                phase.consumers = Consumers::Absent;
            }
            // Reading takes about as long as writing, at worst.
            self.drain_deadline.0 += self.planned_duration();
        }
        self
    }
}

/// Checks a load without groups, and each phase with a rate of 0.
pub(super) fn check(profile: &Profile, rules: &mut Rules) {
    if profile.workload.groups == 0 {
        let path = ["workload", "groups"];
        if profile.consumer.is_some() {
            rules.refuse(&path, "must be at least 1 with [consumer] or --work");
        }
        if profile.has_fault(FaultKind::KillConsumer) {
            rules.refuse(&path, "must be at least 1 with a fault that kills a consumer");
        }
    }
    // One of several workloads may be idle while the others send.
    if profile.among.is_some() {
        return;
    }
    let mut has_sent = false;
    for (index, phase) in profile.phases.iter().enumerate() {
        if phase.only_consumes() {
            let path = ["phase", &index.to_string(), "rate"];
            rules.require(has_sent, &path, "can be 0 only after a phase that sends the messages to consume");
            rules.require(profile.workload.groups > 0, &path, "can be 0 only in a load with a group");
        } else {
            has_sent = true;
        }
    }
}
