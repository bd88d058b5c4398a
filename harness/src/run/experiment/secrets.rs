//! Hides secrets in a record. Records are meant to be shared, and a profile may hold credentials.

pub(super) use queuebench_harness::profile::HIDDEN;
use queuebench_harness::profile::{EXPECT, Profile, hide_in_url, is_credential, is_of_http};
use queuebench_harness::subject::Deployment;
use queuebench_testcontainers::External;
use serde_json::Value;

/// Words that mark a setting as secret, as in `sasl.password`, `ssl.key.pem` or `nkey-seed`. The list is generous:
/// hiding too much costs a line of the report, hiding too little leaks a password.
const SECRET_WORDS: &[&str] = &[
    "password",
    "passphrase",
    "passwd",
    "secret",
    "token",
    "seed",
    ".pem",
    "jaas",
    "oauthbearer",
    "requirepass",
    "masterauth",
    "primaryauth",
    "default_pass",
    "encryption_key",
];

/// The profile as it is recorded, without its secrets and the values of messages that its file had.
pub(crate) fn shown(profile: &Profile) -> serde_json::Result<Value> {
    let mut profile = profile.clone();
    profile.hide_inline_values();
    serde_json::to_value(without_credentials(&profile)?)
}

/// The profile with its secrets hidden.
pub(super) fn without_credentials(profile: &Profile) -> serde_json::Result<Profile> {
    let mut profile = profile.clone();
    profile.mask_credentials(HIDDEN);
    // Only `subjects` holds server settings.
    let mut subjects = serde_json::to_value(&profile.subjects)?;
    hide(&mut subjects);
    for (name, table) in &mut profile.subjects {
        *table = serde_json::from_value(subjects[name.as_str()].take())?;
    }
    Ok(profile)
}

/// Whether `value` at the dotted `key` is or holds a secret, so that a report must not show a command that sets it.
pub(super) fn is_secret(key: &str, value: &toml::Value) -> bool {
    // The value holds a secret if `hide` changes it.
    let given = serde_json::json!({ key: [value] });
    let mut shown = given.clone();
    hide(&mut shown);
    // An image's digest and a fork's version follow an `@`, as the host does in an address with a password.
    let may_have_at_sign = key.ends_with("image") || key.ends_with("version");
    (shown != given && !may_have_at_sign) || sets_credential(key, value)
}

/// Whether `value` at the dotted `key` gives a service's messages a header that is a credential.
pub(super) fn sets_credential(key: &str, value: &toml::Value) -> bool {
    match value.as_table() {
        Some(table) => table.iter().any(|(name, value)| sets_credential(&format!("{key}.{name}"), value)),
        None => key.split_once("message.headers.").is_some_and(|(_, header)| is_credential(header)),
    }
}

/// Hides the secrets in `settings`, at any depth.
pub(crate) fn hide(settings: &mut Value) {
    hide_in(settings, false);
}

/// Returns a server's setting without the passwords that a command in it may hold, as in `PGPASSWORD=x` or
/// `ftp://me:x@host`. All that a shell could run stays visible, because the user decides by this text whether to trust
/// it.
pub(crate) fn masked(setting: &str) -> String {
    let mut shown = String::new();
    let mut start = 0;
    while start < setting.len() {
        let end = end_of_piece(setting, start);
        let piece = &setting[start..end];
        let word = piece.trim_end_matches(ends_word);
        shown.push_str(&masked_word(word));
        shown.push_str(&piece[word.len()..]);
        start = end;
    }
    shown
}

/// Hides the value in a word like `PASSWORD=x`, and the log-in of a URL. Everything between `://` and the last `@` is
/// hidden, because a URL parser would refuse a word with a flag in front, variables, or a password with `/` or `#`.
fn masked_word(word: &str) -> String {
    if let Some((name, _)) = word.split_once('=')
        && names_secret(name)
    {
        format!("{name}={HIDDEN}")
    } else if let Some((scheme, rest)) = word.split_once("://")
        && let Some((_, host)) = rest.rsplit_once('@')
    {
        format!("{scheme}://{HIDDEN}@{host}")
    } else {
        word.to_owned()
    }
}

fn names_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// Returns the byte offset after the word that begins at `start` and the one separator that ends it. In the value of a
/// secret, a quoted separator or an escaped space does not end the word.
fn end_of_piece(text: &str, start: usize) -> usize {
    let mut is_secret = false;
    // The end of the quoted or escaped part of a secret, within which nothing ends the word.
    let mut skip_to = start;
    for (offset, c) in text[start..].char_indices() {
        let at = start + offset;
        if at < skip_to {
            continue;
        }
        match c {
            '=' if !is_secret => is_secret = names_secret(&text[start..at]),
            '\\' if is_secret && text[at + 1..].starts_with(' ') => skip_to = at + 2,
            '\'' | '"' if is_secret => skip_to = end_of_quotes(text, at, c).unwrap_or(at),
            _ if ends_word(c) => return at + c.len_utf8(),
            _ => {}
        }
    }
    text.len()
}

/// Returns the offset after the quote that closes the one at `at`. Returns `None` if the quote at `at` is itself a
/// closing one or is never closed, or if a shell would run a part of the quoted text, which must then stay visible.
fn end_of_quotes(text: &str, at: usize, quote: char) -> Option<usize> {
    let before = &text[..at];
    let open_quote = quote_left_open(before);
    if open_quote == Some(quote) || before.matches(quote).count() % 2 == 1 {
        return None;
    }
    let (inside, _) = text[at + 1..].split_once(quote)?;
    let is_literal = quote == '\'' && open_quote.is_none();
    if !is_literal && (inside.contains("$(") || inside.contains('`')) {
        return None;
    }
    Some(at + inside.len() + 2)
}

/// The quote that `text` opens and does not close.
fn quote_left_open(text: &str) -> Option<char> {
    let mut open = None;
    for character in text.chars() {
        if open == Some(character) {
            open = None;
        } else if open.is_none() && matches!(character, '\'' | '"') {
            open = Some(character);
        }
    }
    open
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || ";&|`(<>".contains(c)
}

/// Masks the passwords in every text of a server's settings.
fn mask_in(value: &mut Value) {
    match value {
        Value::Object(entries) => {
            for entry in entries.values_mut() {
                mask_in(entry);
            }
        }
        Value::String(text) => *text = masked(text),
        _ => {}
    }
}

/// Hides what may be a secret in the path and query of one or several URLs of HTTP.
fn hide_in_urls(value: &mut Value) {
    match value {
        Value::Array(items) => {
            for item in items {
                hide_in_urls(item);
            }
        }
        Value::String(url) => *url = hide_in_url(url),
        _ => {}
    }
}

/// Hides the secrets in `value`, at any depth: whole values under a secret's key, and the log-ins in addresses.
/// `is_secret` says that the key of `value` itself names a secret.
fn hide_in(value: &mut Value, is_secret: bool) {
    match value {
        Value::Object(entries) => {
            for (key, value) in entries {
                let key = key.to_lowercase();
                // These stay as they are: the `@` in `nats@2.11.3` or before an image's digest would be mistaken for a
                // log-in.
                if ["backend", "image"].contains(&key.as_str()) && value.is_string() {
                    continue;
                }
                // An expectation is no address. A repeated run needs it as it is, or hidden by `hide_inline_values`.
                if key == EXPECT {
                    continue;
                }
                if key.rsplit('.').next() == Some("url") {
                    hide_in_urls(value);
                }
                if key == Deployment::SERVER_SETTINGS {
                    mask_in(value);
                }
                hide_in(value, names_secret(&key));
            }
        }
        Value::Array(items) => {
            for item in items {
                hide_in(item, is_secret);
            }
        }
        Value::String(_) | Value::Number(_) if is_secret => *value = HIDDEN.into(),
        // A URL of HTTP has lost its secrets in `hide_in_urls`, and must keep its placeholders.
        Value::String(text) if is_of_http(text) && !text.contains('@') && *text == hide_in_url(text) => {}
        // Such a text may be an address with a log-in or with secret parameters, which `shown` hides.
        Value::String(text) if text.contains(['@', '?', '=']) => *text = External::at(text.as_str()).shown(),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_command_is_shown_without_its_passwords() {
        assert_eq!(masked("PGPASSWORD='x';put %p ftp://me:x@a/%f"), "PGPASSWORD=***;put %p ftp://***@a/%f");
    }

    #[test]
    fn a_log_in_is_hidden_also_in_a_word_that_is_no_valid_url() {
        assert_eq!(masked("put ftp://me:a/b#c@host/%f"), "put ftp://***@host/%f");
        assert_eq!(masked("put --to=ftp://me:x@$HOST/%f"), "put --to=ftp://***@$HOST/%f");
    }

    #[test]
    fn a_password_with_a_space_is_hidden_whole() {
        for (command, shown) in [
            ("PGPASSWORD='a b;c' put", "PGPASSWORD=*** put"),
            (r#"put --password="a b" é"#, "put --password=*** é"),
            (r"PGPASSWORD=a\ b put", "PGPASSWORD=*** put"),
            (r#"psql "host=a password='b c' port=1""#, r#"psql "host=a password=*** port=1""#),
        ] {
            assert_eq!(masked(command), shown);
        }
    }

    #[test]
    fn quotes_cannot_hide_what_a_shell_would_run() {
        for command in [r#"PASSWORD="a $(run) b""#, "echo 'password='; run; echo ''", "PASSWORD='a run"] {
            assert!(masked(command).contains("run"), "{command}");
        }
    }

    #[test]
    fn only_credentials_are_redacted() {
        let mut settings = json!({
            "brokers": "a:9092,b:9092",
            "sasl": { "mechanism": "PLAIN", "username": "me", "password": "hunter2" },
            "tls": { "key": "/etc/key.pem", "key_password": "hunter2" },
            "properties": { "ssl.key.password": "hunter2", "sasl.password": "hunter2", "ssl.key.pem": "hunter2",
                            "client.id": "x" },
            "auth": { "user-password": { "user": "me", "password": 2_000 }, "nkey-seed": ["hunter2"] },
            "servers": ["nats://me:hunter2@a:4222", "b:4222"],
            "nats": { "auth": { "token": "hunter2" }, "consumer": null },
        });
        hide(&mut settings);
        let wanted = json!({
            "brokers": "a:9092,b:9092",
            "sasl": { "mechanism": "PLAIN", "username": "me", "password": "***" },
            "tls": { "key": "/etc/key.pem", "key_password": "***" },
            "properties": { "ssl.key.password": "***", "sasl.password": "***", "ssl.key.pem": "***",
                            "client.id": "x" },
            "auth": { "user-password": { "user": "me", "password": "***" }, "nkey-seed": ["***"] },
            "servers": ["nats://…@a:4222", "b:4222"],
            "nats": { "auth": { "token": "***" }, "consumer": null },
        });
        assert_eq!(settings, wanted);
    }
}
