//! Which headers are credentials. A run's files are meant to be shared, so they do not keep the values of those.

/// They mark a credential at any place of a name that is written without its separators. The list is generous: to hide
/// too much costs a line of the report, and to hide too little leaks a password.
const PARTS: [&str; 18] = [
    "accesskey",
    "apikey",
    "authentication",
    "authorization",
    "bearer",
    "cookie",
    "credential",
    "encryptionkey",
    "hmac",
    "jwt",
    "passphrase",
    "passwd",
    "password",
    "privatekey",
    "secret",
    "signature",
    "subscriptionkey",
    "token",
];

/// They mark a credential only as whole words, since `author` and `design` are none.
const WORDS: [&str; 6] = ["auth", "oauth", "pass", "pwd", "session", "sig"];

/// Vendors name their API keys freely, as in `X-Functions-Key`. So any key is a credential, unless it follows one of these.
const PLAIN_KEYS: [&str; 14] = [
    "business",
    "cache",
    "correlation",
    "dedup",
    "deduplication",
    "group",
    "idempotency",
    "message",
    "ordering",
    "partition",
    "primary",
    "routing",
    "shard",
    "sort",
];

/// Whether a header of this name holds a credential, as `Authorization` and `x-api-key` do.
pub fn is_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words: Vec<&str> = name.split(|c: char| !c.is_ascii_alphanumeric()).collect();
    let joined = words.concat();
    let is_key = matches!(words[..], [.., kind, "key"] if !PLAIN_KEYS.contains(&kind));
    is_key || PARTS.iter().any(|part| joined.contains(part)) || words.iter().any(|word| WORDS.contains(word))
}
