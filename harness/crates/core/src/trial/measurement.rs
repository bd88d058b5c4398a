//! The result of a trial, or of one shard of it.

use queuebench_model::Trial;
use queuebench_model::histograms::Histograms;

use crate::ledger::Ledger;

/// A trial with what is needed to merge shards: the ledger and the histograms.
#[derive(Debug)]
pub struct Measurement {
    /// The runner fills in the subject's resources.
    pub trial: Trial,
    pub histograms: Histograms,
    pub ledger: Ledger,
    /// When the load began, on the machine's monotonic clock.
    pub started_ns: u64,
    /// Ended by a stop signal.
    pub partial: bool,
}
