//! Where a load waits for its subject to catch up. The runner and the reports share this rule.

/// What the rule needs to know of a phase of the profile.
#[derive(Clone, Copy, Debug)]
pub struct PhaseKind {
    pub is_open: bool,
    pub is_measured: bool,
    /// By its own key, or because `stop_when_behind` goes by how long the subject takes to catch up.
    pub drains_first: bool,
}

/// Whether the phase at `index` inherits no backlog.
pub fn waits_before(phases: &[PhaseKind], index: usize) -> bool {
    let earlier = &phases[..index];
    let Some(before) = earlier.last() else { return true };
    let phase = phases[index];
    let ends_warm_up = phase.is_measured && earlier.iter().all(|earlier| !earlier.is_measured);
    !before.is_open || !phase.is_open || ends_warm_up || phase.drains_first
}
