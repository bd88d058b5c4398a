//! Fetches a token from the user's command or file. No error has any part of it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::Deserialize;
use serde_json::Value;

/// No profile can name a command or a file, so a shared one runs and reads nothing.
pub const VARIABLES: [&str; 2] = ["KAFKA_TOKEN_COMMAND", "KAFKA_TOKEN_FILE"];
const COMMAND_LIMIT: Duration = Duration::from_secs(30);
const BYTES_MAX: u64 = 64 << 10;
/// How often the command runs for a token that does not say when it expires.
const BLIND_RENEWAL: Duration = Duration::from_secs(60);
/// How often the file is read, and the least time between two runs of the command.
const LEAST_PAUSE: Duration = Duration::from_secs(1);
const FORMS: &str = "want a token, or JSON with `token` and `expires_in`";

pub(super) enum Source {
    Command(OsString),
    File(PathBuf),
}

#[derive(PartialEq)]
pub struct Token {
    pub(in crate::kafka) text: String,
    /// `None` if it does not say.
    pub(in crate::kafka) expires: Option<SystemTime>,
    /// Further keys of the log-in, like Confluent Cloud's `logicalCluster`.
    pub(in crate::kafka) extensions: BTreeMap<String, String>,
}

/// An identity provider's answer has this form too.
#[derive(Default, Deserialize)]
struct Described {
    #[serde(alias = "access_token")]
    token: String,
    expires_in: Option<Value>,
    #[serde(default)]
    extensions: BTreeMap<String, String>,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("expires", &self.expires).finish_non_exhaustive()
    }
}

impl Token {
    pub(super) fn has_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= SystemTime::now())
    }

    /// `expires_in` counts from `made`.
    fn read(bytes: &[u8], made: SystemTime) -> Result<Self, String> {
        let text = queuebench_os::text::read(bytes, BYTES_MAX).unwrap_or_default();
        let text = text.trim();
        let Described { token, expires_in, extensions } = match text.starts_with('{') {
            true => serde_json::from_str(text).unwrap_or_default(),
            false => Described { token: text.to_owned(), ..Described::default() },
        };
        let is_word = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_word(&token) {
            return Err(format!("gave no token; {FORMS}"));
        }
        let is_key =
            |key: &str| is_word(key) && key != "auth" && key.bytes().all(|byte| byte.is_ascii_alphabetic());
        if !extensions.iter().all(|(key, value)| is_key(key) && is_word(value)) {
            return Err("gave wrong `extensions`; want keys of letters, and values without spaces".to_owned());
        }
        let stated = expires_in.as_ref().map(seconds).transpose()?.and_then(|seconds| after(made, seconds));
        let token =
            Self { expires: stated.into_iter().chain(claimed_end(&token)).min(), text: token, extensions };
        if token.has_expired() { Err("gave a token that has expired".to_owned()) } else { Ok(token) }
    }
}

/// Reads `expires_in`. OAuth has a number there, and Azure the same as text.
fn seconds(expires_in: &Value) -> Result<f64, String> {
    let number = match expires_in {
        Value::String(text) => text.parse().ok(),
        other => other.as_f64(),
    };
    let number = number.filter(|number| number.is_finite());
    number.ok_or_else(|| "gave a wrong `expires_in`; want a number of seconds".to_owned())
}

fn after(start: SystemTime, seconds: f64) -> Option<SystemTime> {
    start.checked_add(Duration::try_from_secs_f64(seconds.max(0.0)).ok()?)
}

/// The claim `exp` of a JSON Web Token.
fn claimed_end(token: &str) -> Option<SystemTime> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?.trim_end_matches('=')).ok()?;
    after(UNIX_EPOCH, serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_f64()?)
}

impl Source {
    pub(super) fn of_environment() -> Result<Self, String> {
        let [command, file] = VARIABLES;
        match VARIABLES.map(|name| std::env::var_os(name).filter(|value| !value.is_empty())) {
            [Some(line), None] => Ok(Self::Command(line)),
            [None, Some(path)] => Ok(Self::File(path.into())),
            [None, None] => Err(format!("OAUTHBEARER needs a token; set {command} or {file}")),
            [Some(_), Some(_)] => Err(format!("both {command} and {file} are set; want one of them")),
        }
    }

    pub(super) fn fetch(&self) -> Result<Token, String> {
        let asked = SystemTime::now();
        let (variable, token) = match self {
            Self::Command(line) => (VARIABLES[0], run(line).and_then(|output| Token::read(&output, asked))),
            Self::File(path) => {
                let read =
                    read_file(path).map_err(|error| format!("names a file that cannot be read: {error}"));
                (VARIABLES[1], read.and_then(|(written, bytes)| Token::read(&bytes, written)))
            }
        };
        token.map_err(|reason| format!("{variable} {reason}"))
    }

    /// When to ask again, after the last attempt at `asked`. For a command, that is half way to the token's end.
    pub(super) fn next_fetch(&self, token: &Token, asked: SystemTime) -> SystemTime {
        let pause = match (self, token.expires) {
            (Self::File(_), _) => LEAST_PAUSE,
            (Self::Command(_), None) => BLIND_RENEWAL,
            (Self::Command(_), Some(expires)) => expires.duration_since(asked).unwrap_or_default() / 2,
        };
        asked + pause.max(LEAST_PAUSE)
    }
}

/// When it was written, and its content.
fn read_file(path: &Path) -> std::io::Result<(SystemTime, Vec<u8>)> {
    let found = std::fs::metadata(path)?;
    if !found.is_file() {
        // A pipe may block for ever, and cannot be read again.
        return Err(std::io::Error::other("it is not a regular file"));
    }
    Ok((found.modified()?, bounded(std::fs::File::open(path)?)?))
}

fn bounded(source: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes)
}

/// The thread ends with the pipe.
fn collect(pipe: Option<impl Read + Send + 'static>) -> Receiver<Vec<u8>> {
    let (sender, receiver) = channel();
    // Without the thread, the receiver gets nothing.
    let _ = std::thread::Builder::new()
        .spawn(move || pipe.map(|pipe| sender.send(bounded(pipe).unwrap_or_default())));
    receiver
}

/// The standard output of a line for the shell.
fn run(line: &OsString) -> Result<Vec<u8>, String> {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(line).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = shell.process_group(0).spawn().map_err(|error| format!("cannot start: {error}"))?;
    let pipes = [collect(child.stdout.take()), collect(child.stderr.take())];
    let deadline = Instant::now() + COMMAND_LIMIT;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(10)),
            _ => {
                // With all that it has started.
                let _ = Command::new("/bin/sh").args(["-c", "kill -9 -$0", &child.id().to_string()]).status();
                let _ = child.kill().and_then(|()| child.wait());
                return Err(format!("did not end within {COMMAND_LIMIT:?}"));
            }
        }
    };
    let [output, errors] = pipes;
    let take =
        |pipe: Receiver<_>| pipe.recv_timeout(LEAST_PAUSE.max(deadline - Instant::now())).unwrap_or_default();
    if status.success() {
        return Ok(take(output));
    }
    let how = status.code().map_or("was killed".to_owned(), |code| format!("ended with {code}"));
    Err(format!(
        "{how}{}",
        last_line(&take(errors), &take(output)).map(|line| format!(": {line}")).unwrap_or_default()
    ))
}

/// Without its long words and those of the `output`, since a script may print a token or a key among its errors.
fn last_line(errors: &[u8], output: &[u8]) -> Option<String> {
    let [errors, output] = [errors, output].map(String::from_utf8_lossy);
    let printed =
        Vec::from_iter(output.split(|c: char| c.is_whitespace() || c == '"').filter(|word| word.len() > 3));
    let is_secret = |word: &str| word.len() > 24 || printed.iter().any(|printed| word.contains(printed));
    let words = errors.lines().rfind(|line| !line.trim().is_empty())?.split_whitespace().take(40);
    Some(Vec::from_iter(words.map(|word| if is_secret(word) { "…" } else { word })).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetched(line: &str) -> Result<Token, String> {
        Source::Command(line.into()).fetch()
    }

    #[test]
    fn a_token_is_renewed_half_way_to_the_end_that_it_or_its_command_states() {
        let now = SystemTime::now();
        let end_s = now.duration_since(UNIX_EPOCH).unwrap().as_secs() + 601;
        let claims = BASE64_URL_SAFE_NO_PAD.encode(format!("{{\"exp\":{end_s}}}"));
        for (printed, wanted_s) in [
            ("opaque".to_owned(), 60),
            (format!("head.{claims}.signature"), 300),
            (r#"{ "access_token": "opaque", "expires_in": 900, "token_type": "Bearer" }"#.to_owned(), 450),
            (r#"{ "access_token": "opaque", "expires_in": "3599", "refresh_token": "" }"#.to_owned(), 1_800),
            (format!(r#"{{ "token": "head.{claims}.", "expires_in": 900 }}"#), 300),
        ] {
            let line = format!("echo '{printed}'");
            let next = Source::Command(line.clone().into()).next_fetch(&fetched(&line).unwrap(), now);
            assert!(next.duration_since(now).unwrap().as_secs().abs_diff(wanted_s) < 10, "{printed}");
        }
    }

    #[test]
    fn an_error_says_what_is_wrong_and_has_no_token() {
        for (line, wanted) in [
            ("echo hush; echo no such role >&2; exit 3", "KAFKA_TOKEN_COMMAND ended with 3: no such role"),
            ("echo sent hushhushhushhushhushhushhush >&2; false", "ended with 1: sent …"),
            ("echo hush; echo sent hush. >&2; false", "ended with 1: sent …"),
            ("true", "gave no token"),
            ("echo Bearer hush", "gave no token"),
            (r#"echo '{ "token": ["hush"] }'"#, "gave no token"),
            (r#"echo '{ "token": "hush", "expires_in": 0 }'"#, "has expired"),
            (r#"echo '{ "token": "hush", "expires_in": "hush" }'"#, "wrong `expires_in`"),
            (r#"echo '{ "token": "hush", "extensions": { "a b": "c" } }'"#, "wrong `extensions`"),
            ("yes hush", "KAFKA_TOKEN_COMMAND"),
        ] {
            let error = fetched(line).err().unwrap();
            assert!(error.contains(wanted) && !error.contains("hush"), "{line}: {error}");
        }
    }
}
