//! The accepted bearer tokens: one from the settings, and those in a file that is reloaded when it changes.
//!
//! The file has one token per line, so an operator can add a new token before removing the old one. Incoming requests
//! trigger the reload, at most once a second. If the file later goes missing or is empty, the previous tokens stay
//! valid.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use queuebench_service::bearer::same;
use queuebench_service::telemetry::redact;

/// Shortest interval between two reads of the file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Tokens {
    fixed: Option<String>,
    file: Option<(PathBuf, Mutex<CachedTokens>)>,
}

queuebench_service::redacted_debug!(Tokens { fixed: redact::secret, file });

/// The file's last valid tokens, and when it was last checked.
struct CachedTokens {
    at: Instant,
    tokens: Vec<String>,
}

impl std::fmt::Debug for CachedTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CachedTokens").field("tokens", &self.tokens.len()).finish_non_exhaustive()
    }
}

/// Reads the tokens in a file.
///
/// # Errors
/// When the file cannot be read or holds no token.
pub(crate) fn read(path: &Path) -> std::io::Result<Vec<String>> {
    let text = std::fs::read_to_string(path)?;
    let tokens: Vec<_> =
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    if tokens.is_empty() { Err(std::io::Error::other("there is no token in it")) } else { Ok(tokens) }
}

impl Tokens {
    /// Returns `None` if no token is configured.
    pub(super) fn new(fixed: Option<&str>, file: Option<&Path>) -> Option<Self> {
        if fixed.is_none() && file.is_none() {
            return None;
        }
        let file = file.map(|path| {
            let tokens = read(path).unwrap_or_else(|error| {
                tracing::error!(file = %path.display(), %error, "cannot load the token file");
                Vec::new()
            });
            (path.to_owned(), Mutex::new(CachedTokens { at: Instant::now(), tokens }))
        });
        Some(Self { fixed: fixed.map(|token| token.trim_end_matches(['\r', '\n']).to_owned()), file })
    }

    /// Whether `given` is an accepted token. Compares it with every token in constant time.
    pub(super) fn contain(&self, given: &[u8]) -> bool {
        let mut found = self.fixed.as_ref().is_some_and(|token| same(given, token.as_bytes()));
        if let Some((path, known)) = &self.file {
            let mut known = known.lock();
            if known.at.elapsed() >= RELOAD_INTERVAL {
                known.at = Instant::now();
                match read(path) {
                    Ok(tokens) if tokens != known.tokens => {
                        tracing::info!(file = %path.display(), tokens = tokens.len(), "new tokens");
                        known.tokens = tokens;
                    }
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%error, "token reload failed; keeping the old tokens"),
                }
            }
            for token in &known.tokens {
                found |= same(given, token.as_bytes());
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_token_passes() {
        assert!(same(b"secret", b"secret"));
        for other in [&b""[..], b"secre", b"secrets", b"Secret"] {
            assert!(!same(other, b"secret"));
        }
        assert!(!same(b"", b""));
    }

    #[test]
    fn tokens_change_with_their_file_and_a_line_end_is_no_part_of_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, "old\n").unwrap();
        let tokens = Tokens::new(Some("fixed\n"), Some(&path)).unwrap();
        assert!(tokens.contain(b"fixed") && tokens.contain(b"old") && !tokens.contain(b"old\n"));
        for (text, valid) in [("old\r\nnew\r\n", [true, true]), ("new", [false, true]), ("", [false, true])] {
            std::fs::write(&path, text).unwrap();
            // As if a second had passed.
            tokens.file.as_ref().unwrap().1.lock().at -= RELOAD_INTERVAL;
            assert_eq!([tokens.contain(b"old"), tokens.contain(b"new")], valid, "{text:?}");
        }
    }
}
