//! The one way to set a key of the profile or of a subject (a system under test). A flag, `--set`, a value of `--sweep`
//! and a method of `LoadTest` each become an `Assignment`, and `apply` sets them.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{SettingsError, SubjectRequest};
use toml::Value;

use super::command_line::flag;
use super::key::{Key, Place};
use super::key_flags::KeyFlag;
use super::usage::{Names, Usage};

/// `choose_reading` tries every combination of at most this many values that may be meant as text.
const AMBIGUOUS_VALUES_MAX: usize = 6;

/// A value for one key.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    /// As the user wrote it, like `rate`, `workload.stamp` or `kafka.linger_ms`.
    pub(crate) key: String,
    value: Value,
    /// The value as a command line has it.
    pub(super) text: String,
    pub(super) origin: Origin,
    reach: Reach,
}

/// Which table an assignment's key is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The one that the key's name leads to.
    ByName,
    /// That of the subject at this index.
    Subject(usize),
    /// That of the subject at this index, unless it has the key already.
    DefaultOfSubject(usize),
}

/// Where an assignment came from. An error names that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The flag with the key's name.
    Flag,
    /// This flag, whose key has another name.
    OtherFlag(&'static str),
    /// This method of `LoadTest`.
    Method(&'static str),
    Set,
    Sweep,
}

/// A value of `--set` or `--sweep` that its key cannot hold. The caller says with which flags, or at which point.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unreadable(String);

impl Assignment {
    pub(crate) fn new(key: &str, value: Value, origin: Origin) -> Self {
        Self { key: key.to_owned(), text: text_of(&value), value, origin, reach: Reach::ByName }
    }

    /// Makes it set a key of the subject at `index`.
    pub(super) fn for_subject(self, index: usize) -> Self {
        Self { reach: Reach::Subject(index), ..self }
    }

    /// Makes it set a key of the subject at `index`, unless the profile has given the subject that key.
    pub(super) fn default_for_subject(self, index: usize) -> Self {
        Self { reach: Reach::DefaultOfSubject(index), ..self }
    }

    /// Parses `text` with the parser of `flag`. The error says what is wrong with the text.
    pub(crate) fn from_flag(flag: &KeyFlag, text: &str, origin: Origin) -> Result<Self, String> {
        Ok(Self::new(flag.key, (flag.read)(text)?, origin))
    }

    /// Reads `text` as TOML, or else as a string.
    pub(super) fn from_text(key: &str, text: &str, origin: Origin) -> Self {
        Self {
            key: key.to_owned(),
            value: read_value(text),
            text: text.to_owned(),
            origin,
            reach: Reach::ByName,
        }
    }

    /// Splits the `KEY=VALUE` of `--set`. Without a `=`, key and value are both empty. `take_flags_from_set` refuses
    /// that later, because an error of the command line's parser would print the word, which may be a password.
    pub(crate) fn from_set(word: &str) -> Self {
        let (key, text) = word.split_once('=').unwrap_or_default();
        Self::from_text(key.trim(), text.trim(), Origin::Set)
    }

    pub(super) fn value(&self) -> &Value {
        &self.value
    }

    /// Returns the assignment that `flag` would make of this value, or `None` if the flag's parser refuses the value.
    pub(super) fn as_flag(&self, flag: &KeyFlag) -> Option<Self> {
        let text = self.value.as_str().unwrap_or(&self.text);
        Self::from_flag(flag, text, Origin::Flag).ok()
    }

    /// `KEY=VALUE`, as `--set` takes it.
    pub(super) fn word(&self) -> String {
        format!("{}={}", self.key, self.text)
    }

    /// The flag with the key's name and this value, with a space in front. A list repeats the flag for each item.
    pub(super) fn flag_words(&self) -> String {
        let name = flag_of_key(&self.key);
        match &self.value {
            Value::Array(items) => items.iter().map(|item| flag(&name, &text_of(item))).collect(),
            Value::Boolean(true) if self.origin == Origin::Flag => format!(" --{name}"),
            _ => flag(&name, &self.text),
        }
    }

    /// Returns what the user wrote to make this assignment, like `--rate`, `.rate()` or `--set rate`.
    pub(super) fn name(&self, names: &Names) -> String {
        match self.origin {
            Origin::Flag => format!("--{}", flag_of_key(&self.key)),
            Origin::OtherFlag(name) => format!("--{name}"),
            Origin::Method(method) => format!(".{method}()"),
            Origin::Set => format!("--set {}", self.key),
            Origin::Sweep => format!("{} {}", names.sweep, self.key),
        }
    }

    /// Makes a usage error that names this assignment and gives `reason`.
    pub(super) fn refuse(&self, reason: &str) -> Usage {
        Usage::naming(|names| format!("{}: {reason}", self.name(names)))
    }

    /// Finds the place in the profile or in the subjects that the assignment's key means. Refuses an unknown key.
    pub(super) fn find_key(&self, profile: &Profile, subjects: &[SubjectRequest]) -> Result<Key, Usage> {
        let indices = match self.reach {
            Reach::ByName => {
                return Key::find(&self.key, profile, subjects).map_err(|reason| self.refuse(&reason));
            }
            Reach::DefaultOfSubject(index) if subjects[index].overrides.contains_key(&self.key) => Vec::new(),
            Reach::Subject(index) | Reach::DefaultOfSubject(index) => vec![index],
        };
        Ok(Key { place: Place::Subjects(indices), path: vec![self.key.clone()] })
    }
}

/// The name of the flag that is called after this key, like `dead-letters` for `dead_letters`.
pub(super) fn flag_of_key(key: &str) -> String {
    key.replace('_', "-")
}

/// A value as a command line has it: a string has no quotes.
fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// A value as TOML reads it, or else as a string.
pub(crate) fn read_value(text: &str) -> Value {
    text.parse().unwrap_or_else(|_| text.into())
}

/// Sets the key of each assignment, in order. The caller checks the profile and the subjects afterwards, since one key
/// may mend what another breaks.
///
/// The changed profile differs from its file, so its later errors name no line of that file.
pub(super) fn apply(
    assignments: &[Assignment],
    profile: &mut Profile,
    subjects: &mut [SubjectRequest],
) -> anyhow::Result<()> {
    // All keys are found first, so that none changes the meaning of another, as a new name of a phase would.
    let mut keys = Vec::new();
    for assignment in assignments {
        keys.push(assignment.find_key(profile, subjects)?);
    }
    // A phase without a `duration` still plays its whole trace or series after a change of its rate.
    profile.forget_lengths_from_files();
    for (key, assignment) in keys.iter().zip(assignments) {
        if let Err(reason) = key.set(&assignment.value, profile, subjects) {
            // `choose_reading` recognises `Unreadable` by its type, and then prefers a more telling error.
            return Err(match assignment.origin {
                Origin::Flag | Origin::OtherFlag(_) | Origin::Method(_) => assignment.refuse(&reason).into(),
                Origin::Set | Origin::Sweep => Unreadable(reason).into(),
            });
        }
    }
    Ok(profile.take_lengths_from_files()?)
}

/// Sets keys as `apply` does, but later errors of the profile still name the lines of its file. Use it for the flags
/// that do not make a load of its own out of the profile, like `--trials` and `--replicas`.
pub(super) fn apply_keeping_lines(
    assignments: &[Assignment],
    profile: &mut Profile,
    subjects: &mut [SubjectRequest],
) -> anyhow::Result<()> {
    let before = profile.clone();
    apply(assignments, profile, subjects)?;
    profile.keep_source_of(&before);
    Ok(())
}

/// Returns the first reading of the values that passes `check`. A reading takes each value either as TOML or as a
/// string: the shell takes quotes away, so `5` may be meant as `"5"`.
///
/// If no reading passes, the error is that of the first reading whose values all fit their keys' types, since that
/// error says what is really wrong.
pub(super) fn choose_reading(
    assignments: &[Assignment],
    check: impl Fn(&[Assignment]) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Assignment>> {
    let Err(mut error) = check(assignments) else { return Ok(assignments.to_vec()) };
    for reading in other_readings(assignments) {
        match check(&reading) {
            Ok(()) => return Ok(reading),
            Err(other) if is_unreadable(&error) && !is_unreadable(&other) => error = other,
            Err(_) => {}
        }
    }
    Err(error)
}

/// Returns copies of `assignments` in each of which some values that are not strings are taken as strings.
fn other_readings(assignments: &[Assignment]) -> Vec<Vec<Assignment>> {
    let mut readings = vec![assignments.to_vec()];
    let ambiguous = assignments.iter().enumerate().filter(|(_, assignment)| !assignment.value.is_str());
    for (count, (index, assignment)) in ambiguous.enumerate() {
        // Each value doubles the combinations. So beyond the limit, a value is not combined with the others.
        let earlier =
            if count < AMBIGUOUS_VALUES_MAX { readings.clone() } else { vec![assignments.to_vec()] };
        for mut reading in earlier {
            reading[index].value = Value::String(assignment.text.clone());
            readings.push(reading);
        }
    }
    // The first entry is the unchanged reading, which the caller has tried already.
    readings.split_off(1)
}

/// Whether the error says that a value does not fit the type of its key, as opposed to breaking a rule.
fn is_unreadable(error: &anyhow::Error) -> bool {
    error.is::<Unreadable>() || matches!(error.downcast_ref(), Some(SettingsError::Unreadable(_)))
}
