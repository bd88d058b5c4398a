//! Takes what people type first, where its meaning is clear.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue};

use crate::run::experiment::RUNS_FOLDER;

/// Flags of other tools, each with ours. Their spelling is too far from it for a suggestion.
const OTHER_FLAGS: [(&str, &str); 5] = [
    ("--workers", "--consumers"),
    ("--subscribers", "--consumers"),
    ("--publishers", "--producers"),
    ("--size", "--payload"),
    ("--brokers", "--backends"),
];

/// The words of this process. `compare` with flags and no kind of system compares queues.
pub(super) fn words_of_process() -> Vec<OsString> {
    // `cargo bench` adds this flag.
    let mut words = Vec::from_iter(std::env::args_os().filter(|word| word != "--bench"));
    if let [_, command, next, ..] = &words[..]
        && command == "compare"
        && next.as_encoded_bytes().starts_with(b"--")
        && next != "--help"
    {
        words.insert(2, "queues".into());
    }
    words
}

/// Names our flag in the error about another tool's, if the command has it.
pub(super) fn with_hint(mut error: clap::Error, program: &clap::Command, words: &[OsString]) -> clap::Error {
    let command =
        words.iter().skip(1).fold(program, |command, word| command.find_subcommand(word).unwrap_or(command));
    let typed = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    if let Some((_, ours)) =
        OTHER_FLAGS.iter().find(|(theirs, ours)| *theirs == typed && offers(command, ours))
    {
        error.insert(ContextKind::SuggestedArg, ContextValue::String((*ours).to_owned()));
    }
    error
}

/// Whether the command's help lists `flag`, which has its dashes.
fn offers(command: &clap::Command, flag: &str) -> bool {
    command.get_arguments().any(|known| known.get_long() == flag.strip_prefix("--") && !known.is_hide_set())
}

/// A run that is named like `latest` or by its id lies in the usual folder, unless that path exists here.
pub(super) fn stored_run(given: PathBuf) -> PathBuf {
    let usual = Path::new(RUNS_FOLDER).join(&given);
    if !given.exists() && usual.exists() { usual } else { given }
}
