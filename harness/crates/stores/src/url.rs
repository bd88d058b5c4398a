//! Puts a key into a URL. The keys of a trace may have any character.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// The key as it stands in a path or a query.
pub(crate) fn escaped(key: &[u8]) -> PercentEncode<'_> {
    percent_encode(key, ESCAPED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_character_of_a_key_ends_its_part_of_the_url() {
        assert_eq!(escaped(b"qb-1/user:1 &a?b#50%+").to_string(), "qb-1/user%3A1%20%26a%3Fb%2350%25%2B");
    }
}
