//! Profile errors, with line and reason.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};

use queuebench_messages::Unreadable;
use queuebench_messages::spelling::did_you_mean;

use super::validate::{Problem, Step};
use super::{MessageOutline, MessageSource, Recording, TraceSource};

/// Why a profile cannot be run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin}{}: {message}", line.map(|l| format!(", line {l}")).unwrap_or_default())]
pub struct ProfileError {
    origin: String,
    line: Option<usize>,
    message: String,
}

impl ProfileError {
    pub fn unreadable(origin: &str, message: &str) -> Self {
        Self::without_line(origin, format!("cannot be read: {message}"))
    }

    /// An error at a line, counted from 1.
    pub(super) fn at(origin: &str, line: usize, message: impl Into<String>) -> Self {
        Self { line: Some(line), ..Self::without_line(origin, message) }
    }

    /// An error that has no line.
    pub(super) fn without_line(origin: &str, message: impl Into<String>) -> Self {
        Self { origin: origin.to_owned(), line: None, message: message.into() }
    }

    /// An error of the TOML parser in `text`, with a hint on how to mend it where there is one.
    pub(super) fn from_toml(origin: &str, text: &str, error: &toml::de::Error) -> Self {
        let line = error.span().map(|span| line_of(text, span.start));
        let mut message = with_suggestion(error.message().trim().replace('\n', "; "));
        let text_of_line = line.and_then(|line| text.lines().nth(line - 1)).unwrap_or_default();
        if let Some(hint) = hidden_cause(text_of_line, &message).or_else(|| what_to_add(&message)) {
            message.push_str(hint);
        }
        Self { origin: origin.to_owned(), line, message }
    }

    /// A broken rule, at the line of its key in `text`.
    pub(super) fn from_problem(origin: &str, text: &str, problem: &Problem) -> Self {
        Self {
            origin: origin.to_owned(),
            line: locate(text, &problem.path),
            message: format!("`{}` {}", dotted(&problem.path), problem.message),
        }
    }

    /// The line the error is about, from 1.
    pub fn line(&self) -> Option<usize> {
        self.line
    }
}

impl From<Unreadable> for ProfileError {
    fn from(file: Unreadable) -> Self {
        Self::unreadable(&file.origin, &file.reason)
    }
}

/// The text that a profile was parsed from, kept to locate errors that are found later.
#[derive(Clone, Debug, Default)]
pub struct Source {
    origin: String,
    text: Arc<str>,
    /// The trace, once it has been read. Clones of the profile share it.
    pub(super) trace: Arc<OnceLock<CachedTrace>>,
    /// The indices of the phases that have their `duration` from a trace or a series.
    pub(super) as_long_as_file: Vec<usize>,
    /// The cached outline of a service's messages, with their source.
    pub(super) messages: Arc<OnceLock<(MessageSource, Arc<MessageOutline>)>>,
    /// The longest message, kept when the cached trace is dropped.
    pub(super) longest: Option<queuebench_messages::units::Size>,
}

/// A trace in memory, and how it was read.
#[derive(Debug)]
pub(super) struct CachedTrace {
    pub(super) source: TraceSource,
    /// Whether each record had to have a timestamp.
    pub(super) needs_times: bool,
    pub(super) recording: Arc<Recording>,
}

impl CachedTrace {
    /// Whether reading `source` again would give nothing else.
    pub(super) fn serves(&self, source: &TraceSource, needs_times: bool) -> bool {
        self.source == *source && (self.needs_times || !needs_times)
    }
}

impl PartialEq for Source {
    /// The source text does not affect a profile's equality.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl super::Profile {
    /// Takes over the source text of `earlier`, from which this profile was derived, so that errors can still name the
    /// file and line. The cached trace and outline of messages come with it.
    pub fn keep_source_of(&mut self, earlier: &Self) {
        self.source = earlier.source.clone();
    }
}

impl Source {
    pub(super) fn new(origin: &str, text: &str) -> Self {
        Self { origin: origin.to_owned(), text: text.into(), ..Self::default() }
    }

    /// The error for a broken rule, with its line if the text is known. `name` is that of the profile.
    pub(super) fn error_of(&self, name: &str, problem: &Problem) -> ProfileError {
        if self.text.is_empty() {
            ProfileError::from_problem(&format!("profile {name}"), "", problem)
        } else {
            ProfileError::from_problem(&self.origin, &self.text, problem)
        }
    }

    /// Whether this is a built-in profile, and not a user's copy of one.
    pub(crate) fn is_built_in(&self) -> bool {
        let Some(name) = self.origin.strip_prefix("profile ") else { return false };
        super::builtin::text(name) == Some(&*self.text)
    }

    /// Whether the text sets the key at this `path` explicitly.
    pub(super) fn has(&self, path: &[&str]) -> bool {
        let Ok(document) = self.text.parse::<toml::Table>() else { return false };
        path.iter().try_fold(&toml::Value::Table(document), |value, key| value.get(key)).is_some()
    }

    /// The key's full path, preceded by file and line if they are known.
    pub(super) fn place_of(&self, path: &[&str]) -> String {
        let path: Vec<_> = path.iter().map(|key| Step::Key((*key).to_owned())).collect();
        match locate(&self.text, &path) {
            Some(line) => format!("{}, line {line}: `{}`", self.origin, dotted(&path)),
            None => format!("`{}`", dotted(&path)),
        }
    }
}

/// The line, from 1, that has the byte at `offset`.
fn line_of(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|&byte| byte == b'\n').count() + 1
}

/// A path as errors show it, like `phase[1].rate`.
fn dotted(path: &[Step]) -> String {
    let mut out = String::new();
    for step in path {
        match step {
            Step::Key(key) if out.is_empty() => out.push_str(key),
            Step::Key(key) => {
                let _ = write!(out, ".{key}");
            }
            Step::Index(index) => {
                let _ = write!(out, "[{index}]");
            }
        }
    }
    out
}

/// Finds the line of the value at `path` in the TOML `text`, or else that of its nearest ancestor. Returns `None` if
/// the text has no part of the path, or cannot be parsed.
fn locate(text: &str, path: &[Step]) -> Option<usize> {
    let document = toml::de::DeTable::parse(text).ok()?;
    let mut offset = None;
    // `None` stands for the document itself.
    let mut value: Option<&toml::de::DeValue<'_>> = None;
    for step in path {
        let next = match (step, value) {
            (Step::Key(key), None) => document.get_ref().get(key.as_str()),
            (Step::Key(key), Some(value)) => value.as_table().and_then(|table| table.get(key.as_str())),
            (Step::Index(index), Some(value)) => value.as_array().and_then(|array| array.get(*index)),
            (Step::Index(_), None) => None,
        };
        let Some(next) = next else { break };
        offset = Some(next.span().start);
        value = Some(next.get_ref());
    }
    offset.map(|offset| line_of(text, offset))
}

/// Returns a hint if the `line` has a fault that the parser's `message` does not make plain, as is common in pasted
/// text.
fn hidden_cause(line: &str, message: &str) -> Option<&'static str> {
    if line.contains(['\u{a0}', '\u{202f}']) {
        Some(" (this line has a no-break space: type a plain one)")
    } else if line.trim_start().starts_with("```") {
        Some(" (remove the Markdown fence)")
    } else if refuses_quoted_number(message) {
        Some(" (write a number without quotes)")
    } else {
        None
    }
}

/// Whether serde's message is like `invalid type: string "2", expected u16`. Its errors have no other form than their text.
fn refuses_quoted_number(message: &str) -> bool {
    let Some((_, after_quote)) = message.split_once(": string \"") else { return false };
    let string = after_quote.split('"').next().unwrap_or_default();
    string.parse::<f64>().is_ok()
}

/// Returns a hint with an example if the parser's `message` is about a missing key that we have an example for.
fn what_to_add(message: &str) -> Option<&'static str> {
    let missing_key = message.strip_prefix("missing field `")?.strip_suffix('`')?;
    Some(match missing_key {
        "name" => " (add a line such as `name = \"orders\"`)",
        "payload" => " (add a line such as `payload = \"256B\"`)",
        "phase" => " (add a table `[[phase]]`; `queuebench profiles show standard` has examples)",
        "model" => {
            " (add `model = \"open\"` to send at a rate, or `model = \"closed\"` to send as fast as possible)"
        }
        "at" => " (add the time from the start of the load, such as `at = \"5s\"`)",
        _ => return None,
    })
}

/// Appends a spelling suggestion to a TOML or JSON deserializer's error message.
pub(crate) fn with_suggestion(message: String) -> String {
    let suggestion = suggestion(&message).unwrap_or_default();
    message + &suggestion
}

/// Returns a hint at the word that was probably meant, for a message like "unknown field `rtae`, expected `rate` or
/// `name`". Returns `None` for any other kind of message, and an empty hint if no word is close.
fn suggestion(message: &str) -> Option<String> {
    let (found, expected) = message.split_once("expected")?;
    if !found.contains("unknown") {
        return None;
    }
    let wrong = words_in_backticks(found).next()?;
    Some(did_you_mean(wrong, words_in_backticks(expected)))
}

fn words_in_backticks(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
