//! Secrets that a client sends as `Authorization: Bearer …`.

use http::{HeaderMap, header};

/// The request's token; empty if it has none. The scheme's case does not matter (RFC 9110, section 11.1).
pub fn token(headers: &HeaderMap) -> &[u8] {
    match headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().split_at_checked(7)) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(b"bearer ") => token,
        _ => &[],
    }
}

/// Whether the request carries `secret`.
pub fn carries(headers: &HeaderMap, secret: &str) -> bool {
    same(token(headers), secret.as_bytes())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scheme_ignores_case() {
        for (value, is_accepted) in
            [("Bearer s3", true), ("bEARER s3", true), ("Bearer S3", false), ("Basic s3", false), ("", false)]
        {
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().unwrap())]);
            assert_eq!(carries(&headers, "s3"), is_accepted, "{value}");
        }
    }
}
