//! The environment as a value, so that tests need not change the process's own.
//!
//! Existing deployments rely on a non-numeric value of a numeric variable being ignored. Such a value causes a warning
//! that names the value used instead. An unknown variable whose name is close to a known one causes a warning too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::ConfigError;

/// Valid ports, for error messages.
const PORT: &str = "a port from 0 to 65535";
/// Valid values of a number without a range of its own, for error messages.
const NUMBER: &str = "a non-negative number that is not too large";
/// Valid rate limits, for error messages.
pub(super) const LIMIT: &str = "a number from 0 (no limit) to 1e9";
/// Variables that the programs read outside their settings.
const OTHERS: [&str; 4] = ["SERVICE_THREADS", "SHUTDOWN_DEADLINE_S", "RUST_LOG", "LOG_FORMAT"];

/// Variables by name.
#[derive(Clone, Default)]
pub struct Env {
    variables: BTreeMap<String, String>,
    log: Arc<Mutex<ReadLog>>,
}

// The lock hides these auto traits, which users may rely on. A panic cannot leave the log half-written.
impl std::panic::UnwindSafe for Env {}
impl std::panic::RefUnwindSafe for Env {}

/// Shows names only: any value may be a secret.
impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Env").field("variables", &self.variables.keys()).finish_non_exhaustive()
    }
}

/// Which variables were read, and warnings about ignored values.
#[derive(Debug, Default)]
struct ReadLog {
    looked_up: BTreeSet<&'static str>,
    ignored: Vec<String>,
}

impl Env {
    /// The environment of this process, without variables that are not UTF-8.
    pub fn of_process() -> Self {
        let variables =
            std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)));
        Self { variables: variables.collect(), ..Self::default() }
    }

    /// An environment with exactly these variables.
    pub fn from_pairs(variables: &[(&str, &str)]) -> Self {
        let owned = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Self { variables: owned.collect(), ..Self::default() }
    }

    /// The value, unless it is unset or empty.
    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.log.lock().looked_up.insert(name);
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Records a warning that `value` is ignored and `fallback` is used instead.
    fn ignore(&self, name: &str, value: &str, wanted: &str, fallback: &dyn Display) {
        let warning = format!("{name} is `{value}`, which is not {wanted}: using {fallback}");
        self.log.lock().ignored.push(warning);
    }

    /// Warnings about ignored values, and about variables that look like misspellings of a name looked up in `all`.
    pub(super) fn warnings(&self, all: &Self) -> Vec<String> {
        let known: Vec<_> = all.log.lock().looked_up.iter().copied().chain(OTHERS).collect();
        let mistyped = self.variables.keys().filter(|name| !known.contains(&name.as_str()));
        let mistyped = mistyped.filter_map(|name| {
            let meant = known.iter().find(|known| is_misspelling_of(name, known))?;
            Some(format!("{name} is not a known variable: did you mean {meant}?"))
        });
        self.log.lock().ignored.iter().cloned().chain(mistyped).collect()
    }

    pub(super) fn text(&self, name: &'static str, into: &mut String) {
        if let Some(value) = self.get(name) {
            value.clone_into(into);
        }
    }

    pub(super) fn optional_text(&self, name: &'static str, into: &mut Option<String>) {
        if let Some(value) = self.get(name) {
            *into = Some(value.to_owned());
        }
    }

    pub(super) fn optional_path(&self, name: &'static str, into: &mut Option<PathBuf>) {
        if let Some(value) = self.get(name) {
            *into = Some(value.into());
        }
    }

    pub(super) fn number<T: FromStr + Display>(
        &self,
        name: &'static str,
        into: &mut T,
    ) -> Result<(), ConfigError> {
        if let Some(number) = self.integer(name, NUMBER, into)? {
            *into = number;
        }
        Ok(())
    }

    pub(super) fn port(&self, name: &'static str, into: &mut u16) -> Result<(), ConfigError> {
        if let Some(port) = self.integer(name, PORT, into)? {
            *into = port;
        }
        Ok(())
    }

    pub(super) fn optional_port(
        &self,
        name: &'static str,
        into: &mut Option<u16>,
    ) -> Result<(), ConfigError> {
        let fallback = into.map_or_else(|| "none".to_owned(), |port| port.to_string());
        if let Some(port) = self.integer(name, PORT, &fallback)? {
            *into = Some(port);
        }
        Ok(())
    }

    /// Parses an integer. Ignores a non-integer, so `fallback` stays in effect. An integer out of range is an error.
    fn integer<T: FromStr>(
        &self,
        name: &'static str,
        wanted: &'static str,
        fallback: &dyn Display,
    ) -> Result<Option<T>, ConfigError> {
        let Some(value) = self.get(name) else { return Ok(None) };
        let digits = value.strip_prefix(['+', '-']).unwrap_or(value);
        match value.parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) if !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit()) => {
                Err(ConfigError::Value { name, value: value.to_owned(), wanted })
            }
            Err(_) => {
                self.ignore(name, value, "a whole number", fallback);
                Ok(None)
            }
        }
    }

    /// Parses a rate limit. A malformed one is an error, because ignoring it could switch the limit off.
    pub(super) fn limit(&self, name: &'static str, into: &mut f64) -> Result<(), ConfigError> {
        let Some(value) = self.get(name) else { return Ok(()) };
        *into =
            value.parse().map_err(|_| ConfigError::Value { name, value: value.to_owned(), wanted: LIMIT })?;
        Ok(())
    }

    pub(super) fn flag(&self, name: &'static str, into: &mut bool) {
        match self.get(name) {
            Some("1" | "true" | "yes" | "on") => *into = true,
            Some("0" | "false" | "no" | "off") => *into = false,
            Some(value) => self.ignore(name, value, "true or false", into),
            None => {}
        }
    }
}

/// Whether `name` differs from `known` only in case or by at most two edits (one for short names).
fn is_misspelling_of(name: &str, known: &str) -> bool {
    let most = if known.len() < 10 { 1 } else { 2 };
    name.eq_ignore_ascii_case(known)
        || (name.len().abs_diff(known.len()) <= most && strsim::levenshtein(name, known) <= most)
}
