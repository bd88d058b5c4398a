//! Whether messages carry an id.

use serde::{Deserialize, Serialize};

/// Whether messages carry an id that the backend can deduplicate by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MessageIds {
    /// Every message has one.
    Unique,
    /// No message has one, so the backend cannot detect a resend after a lost connection. A composite assigns its own
    /// ids.
    None,
}
