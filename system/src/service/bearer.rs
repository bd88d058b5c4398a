//! Secrets that a client sends as `Authorization: Bearer …`.

use http::{HeaderMap, header};

/// Whether the request carries `secret`.
pub fn carries(headers: &HeaderMap, secret: &str) -> bool {
    let given =
        headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    given.is_some_and(|given| same(given, secret.as_bytes()))
}

/// Compares in constant time. Nothing matches an empty secret.
pub fn same(given: &[u8], wanted: &[u8]) -> bool {
    let pairs = given.iter().zip(wanted.iter().cycle());
    let difference = pairs.fold(0, |difference, (a, b)| std::hint::black_box(difference | (a ^ b)));
    (difference == 0) & (given.len() == wanted.len()) & !wanted.is_empty()
}

/// A secret from a setting, without the line end that files add.
///
/// # Errors
/// When the secret is not valid in a header. The error does not include the secret.
pub fn read(setting: &str, text: &str) -> Result<String, String> {
    let secret = text.trim_end_matches(['\r', '\n']);
    if secret.is_empty() || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("{setting}: use one or more printable ASCII characters without spaces"));
    }
    Ok(secret.to_owned())
}
