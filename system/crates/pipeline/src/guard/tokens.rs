//! The accepted bearer tokens: one from the settings, and those in a file that is reloaded when it changes.
//!
//! The file has one token per line, so an operator can add a new token before removing the old one. Incoming requests
//! trigger the reload, at most once a second. A file that stays empty or unreadable admits nobody.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use queuebench_service::bearer::same;
use queuebench_service::telemetry::redact;

/// Room for a hundred thousand tokens, each with a comment.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Shortest interval between two reads of the file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// How long tokens outlast the last read that found them. A file is empty or missing for a moment while it is rewritten.
const GRACE: Duration = Duration::from_secs(2);
/// Shortest interval between two reads while the file admits nobody.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Tokens {
    fixed: Option<String>,
    file: Option<(PathBuf, Mutex<CachedTokens>)>,
}

queuebench_service::redacted_debug!(Tokens { fixed: redact::secret, file });

/// The file's valid tokens.
struct CachedTokens {
    checked_at: Instant,
    /// When a read last found tokens.
    found_at: Instant,
    tokens: Vec<String>,
}

impl CachedTokens {
    fn reload(&mut self, path: &Path, now: Instant) {
        let interval = if self.tokens.is_empty() { RETRY_INTERVAL } else { RELOAD_INTERVAL };
        if now - self.checked_at < interval {
            return;
        }
        self.checked_at = now;
        match read(path) {
            Ok(tokens) => {
                if tokens != self.tokens {
                    tracing::info!(file = %path.display(), tokens = tokens.len(), "new tokens");
                }
                self.found_at = now;
                self.tokens = tokens;
            }
            Err(_) if self.tokens.is_empty() || now - self.found_at < GRACE => {}
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "the token file admits nobody now");
                self.tokens.clear();
            }
        }
    }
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
    let text = queuebench_os::text::read_file(path, FILE_BYTES_MAX)?;
    let tokens: Vec<_> =
        text.lines().map(without_comment).filter(|token| !token.is_empty()).map(str::to_owned).collect();
    if tokens.is_empty() { Err(std::io::Error::other("there is no token in it")) } else { Ok(tokens) }
}

/// As in a shell, a comment begins with a `#` at the start of a word.
fn without_comment(line: &str) -> &str {
    let mut before_marks = line.match_indices('#').map(|(at, _)| &line[..at]);
    let token = before_marks.find(|before| before.is_empty() || before.ends_with(char::is_whitespace));
    token.unwrap_or(line).trim()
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
            let now = Instant::now();
            (path.to_owned(), Mutex::new(CachedTokens { checked_at: now, found_at: now, tokens }))
        });
        Some(Self { fixed: fixed.map(|token| token.trim_end_matches(['\r', '\n']).to_owned()), file })
    }

    /// Whether `given` is an accepted token. Compares it with every token in constant time.
    pub(super) fn contain(&self, given: &[u8]) -> bool {
        let mut found = self.fixed.as_ref().is_some_and(|token| same(given, token.as_bytes()));
        if let Some((path, known)) = &self.file {
            let mut known = known.lock();
            known.reload(path, Instant::now());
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
        for (text, valid) in [("old\r\nnew\r\n", [true, true]), ("new", [false, true])] {
            std::fs::write(&path, text).unwrap();
            // As if a second had passed.
            tokens.file.as_ref().unwrap().1.lock().checked_at -= RELOAD_INTERVAL;
            assert_eq!([tokens.contain(b"old"), tokens.contain(b"new")], valid, "{text:?}");
        }
    }

    #[test]
    fn a_comment_is_no_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}# billing\none\n  #revoked\ntwo\t# search\nth#ree\n").unwrap();
        assert_eq!(read(file.path()).unwrap(), ["one", "two", "th#ree"]);
        std::fs::write(&file, "# billing\n").unwrap();
        assert_eq!(read(file.path()).unwrap_err().to_string(), "there is no token in it");
    }

    #[test]
    fn tokens_outlast_a_rewrite_of_their_file_but_not_their_removal() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let began = Instant::now();
        let mut known = CachedTokens { checked_at: began, found_at: began, tokens: vec!["old".to_owned()] };
        for (second, text, valid) in [
            (1, Some(""), "old"),
            (2, Some("old"), "old"),
            (3, Some(""), "old"),
            (4, Some(""), ""),
            (5, Some("new"), "new"),
            // The first request after a quiet time gets no grace.
            (60, None, ""),
        ] {
            match text {
                Some(text) => std::fs::write(&path, text).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            known.reload(&path, began + Duration::from_secs(second));
            assert_eq!(known.tokens.concat(), valid, "at second {second}");
        }
    }
}
