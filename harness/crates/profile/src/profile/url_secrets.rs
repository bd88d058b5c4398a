//! Hides all in a service's URL that we cannot tell to be harmless: each value of its query, and each segment that is no
//! plain name. A webhook's path is its secret.

use super::inline_values::{HIDDEN, hide_template};
use super::placeholder_in;

const WORDS_MAX: usize = 3;
const WORD_LETTERS_MAX: usize = 14;
/// A longer word has a vowel, and no more consonants in a row.
const CONSONANTS_MAX: usize = 4;
const DIGITS_MAX: usize = 4;

/// Returns the URL as a run's files have it. Its placeholders stay, and so does a text that is no URL of HTTP.
pub fn hide_in_url(url: &str) -> String {
    if !is_of_http(url) {
        return url.to_owned();
    }
    let after_scheme = url.find("://").map_or(0, |at| at + "://".len());
    let end_of_server = url[after_scheme..].find(['/', '?']).map_or(url.len(), |at| after_scheme + at);
    let (server, rest) = url.split_at(end_of_server);
    let (path, query) = rest.split_once('?').map_or((rest, None), |(path, query)| (path, Some(query)));
    let mut shown = server.to_owned() + &Vec::from_iter(path.split('/').map(hide_unless_plain)).join("/");
    if let Some(query) = query {
        shown.push('?');
        shown += &Vec::from_iter(query.split('&').map(hide_parameter)).join("&");
    }
    shown
}

pub fn is_of_http(url: &str) -> bool {
    url.split_once("://")
        .is_some_and(|(scheme, _)| ["http", "https"].contains(&scheme.to_lowercase().as_str()))
}

fn hide_parameter(parameter: &str) -> String {
    match parameter.split_once('=') {
        Some((name, value)) => format!("{}={}", hide_unless_plain(name), hide_template(value)),
        None => hide_template(parameter),
    }
}

fn hide_unless_plain(text: &str) -> String {
    let mut own = text.to_owned();
    while let Some(placeholder) = placeholder_in(&own) {
        own = own.replace(placeholder, "-");
    }
    if own.contains(HIDDEN) || !is_plain_name(&own) { hide_template(text) } else { text.to_owned() }
}

/// Whether it is a few words or short numbers, like `orders`, `v2`, `order-items.json` or `createOrder`.
fn is_plain_name(text: &str) -> bool {
    let mut words = Vec::new();
    for part in text.split(['-', '_', '.', ':', '[', ']']).filter(|part| !part.is_empty()) {
        let mut start = 0;
        for (hump, _) in
            part.match_indices(|letter: char| letter.is_ascii_uppercase()).filter(|(at, _)| *at > 0)
        {
            words.push(&part[start..hump]);
            start = hump;
        }
        words.push(&part[start..]);
    }
    let numbers = words.iter().filter(|word| is_short_number(word)).count();
    words.len() <= WORDS_MAX
        && numbers <= 1
        && words.iter().all(|word| is_short_number(word) || is_word(word))
}

/// Like `17` or `v2`.
fn is_short_number(word: &str) -> bool {
    let digits = word.strip_prefix('v').unwrap_or(word);
    (1..=DIGITS_MAX).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_digit())
}

fn is_word(word: &str) -> bool {
    let is_lone_capital = word.len() == 1 && word.bytes().all(|letter| letter.is_ascii_uppercase());
    let is_pronounceable =
        word.split(|letter| "aeiouyAEIOUY".contains(letter)).all(|run| run.len() <= CONSONANTS_MAX);
    word.len() <= WORD_LETTERS_MAX
        && word.bytes().all(|letter| letter.is_ascii_alphabetic())
        && !is_lone_capital
        && is_pronounceable
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn plain_names_and_placeholders_stay_and_all_else_is_hidden() {
        for (path, shown) in [
            ("", ""),
            ("/api/v2/order-items.json", "/api/v2/order-items.json"),
            ("/shops/17/createOrder/", "/shops/17/createOrder/"),
            (
                "/shops/{{body.shop}}/order-{{id}}?trace={{uuid}}",
                "/shops/{{body.shop}}/order-{{id}}?trace={{uuid}}",
            ),
            ("?code=abc&page=2&flag&x=a{{id}}", "?code=***&page=***&***&x=***{{id}}"),
            ("/services/T0000/B0000/q8Zx0a9sd8f7ASD9", "/services/***/***/***"),
            ("/hooks/0b1f6c1e-5a7d-4c3b-9e55-2f6a1d0c9b7e", "/hooks/***"),
            ("/bot123456:AAHdq/sendMessage", "/***/sendMessage"),
            ("/hooks/qzxkvbnmwe?cThaeDBh==", "/hooks/***?***=***"),
            ("/correct-horse-battery-staple/4111-1111", "/***/***"),
        ] {
            let shown = format!("https://shop:8443{shown}");
            assert_eq!(hide_in_url(&format!("https://shop:8443{path}")), shown);
            assert_eq!(hide_in_url(&shown), shown);
        }
    }

    #[test]
    fn no_random_key_passes_for_a_name() {
        let alphabet = Vec::from_iter(('a'..='z').chain('A'..='Z').chain('0'..='9'));
        for number in 0_u32..10_000 {
            let hash = Sha256::digest(number.to_be_bytes());
            let key = String::from_iter(
                hash[..20].iter().map(|byte| alphabet[usize::from(*byte) % alphabet.len()]),
            );
            assert!(!is_plain_name(&key), "{key}");
        }
    }
}
