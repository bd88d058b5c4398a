//! Finds the JSON in a body. A schema registry or a framework may put a binary header before it.

use serde_json::Value;

/// A header may have bytes that look like the start of JSON. Each such byte costs one attempt.
const ATTEMPTS_MAX: usize = 16;

/// Whether the bytes are more than plain ASCII text.
fn is_binary(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| !byte.is_ascii_graphic() && !byte.is_ascii_whitespace())
}

/// Finds the JSON in `body`, and returns its offset and its value. The JSON must reach to the end of the body, and only
/// a binary header may precede it. Returns `None` if there is no such JSON.
pub fn json_in(body: &[u8]) -> Option<(usize, Value)> {
    if let Ok(json) = serde_json::from_slice(body) {
        return Some((0, json));
    }
    let starts = (0..body.len()).filter(|at| matches!(body[*at], b'{' | b'[')).take(ATTEMPTS_MAX);
    let mut after_header = starts.filter(|start| is_binary(&body[..*start]));
    after_header.find_map(|start| Some((start, serde_json::from_slice(&body[start..]).ok()?)))
}
