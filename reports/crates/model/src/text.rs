//! The few ways to write a value that a trial's own sentences need.

/// Formats an integer with thousands separators.
pub fn count(value: u64) -> String {
    match value / 1_000 {
        0 => value.to_string(),
        thousands => format!("{},{:03}", count(thousands), value % 1_000),
    }
}

/// A string without its quotes, and any other value as JSON.
pub fn unquoted(value: &serde_json::Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
