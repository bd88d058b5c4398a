//! How long a subject served nothing in a phase without faults.

use serde::{Deserialize, Serialize};

/// The search for outages reports only the gaps that it is sure of. These sums say how much it may have left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Silence {
    /// The outages, and the lasting gaps that may be outages.
    pub suspect_s: f64,
    /// Also with the gaps that look like the subject's way of working, such as the wait for its next commit.
    pub with_steps_s: f64,
}
