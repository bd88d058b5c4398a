//! Where the stamp travels if the profile does not say so.

use queuebench_messages::envelope::Stamp;

use super::{Payload, Profile, Workload};

impl Profile {
    /// Moves the stamp into a header wherever the bodies are the user's own, so that the readers of a topic get them
    /// unchanged. A stamp that the text of the `original` profile states stays.
    pub fn keep_stamp_out_of_own_bodies(&mut self, original: &Self) {
        let in_phases = self.phases.iter().filter_map(|phase| phase.payload.as_ref()).any(is_own);
        if (in_phases || has_own_bodies(&self.workload)) && !original.source.has(&["workload", "stamp"]) {
            self.workload.stamp = Stamp::Header;
        }
        for (name, workload) in &mut self.workloads {
            if has_own_bodies(workload) && !original.source.has(&["workloads", name, "stamp"]) {
                workload.stamp = Stamp::Header;
            }
        }
    }
}

fn has_own_bodies(workload: &Workload) -> bool {
    workload.payload.as_ref().is_some_and(is_own)
}

fn is_own(payload: &Payload) -> bool {
    matches!(payload, Payload::File { .. } | Payload::Trace { .. })
}
