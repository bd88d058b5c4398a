//! Copies the payload and trace files of a run into its folder.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use queuebench_harness::profile::{Profile, RunnerFiles};
use queuebench_harness::units::Size;
use queuebench_reports::folder::RunFolder;

pub(super) const FOLDER: &str = "inputs";
/// The limit for all copies of a run together. Every run keeps its own, and a bug report must stay small enough to
/// attach.
const BYTES_MAX: u64 = 16 << 20;
/// A longer name loses its beginning, and keeps its extension.
const NAME_CHARS_MAX: usize = 60;

/// What became of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// Its name below the run's folder.
    Copied(String),
    /// Why there is no copy.
    LeftOut(String),
}

/// The files that a run has met so far. The points of a sweep share them.
#[derive(Debug, Default)]
pub(super) struct Inputs {
    known: Vec<(PathBuf, Input)>,
    copied_bytes: u64,
}

impl Inputs {
    /// Copies the file at `path` into the run's folder, unless it was met before. Returns the name of the copy, or why
    /// there is none.
    pub(super) fn add(&mut self, run: &RunFolder, path: &Path) -> anyhow::Result<Input> {
        if let Some(input) = self.find(path) {
            return Ok(input.clone());
        }
        let input = match read_within(&RunnerFiles::locate(path), BYTES_MAX - self.copied_bytes) {
            Ok(content) => {
                let name = format!("{FOLDER}/{}-{}", self.known.len() + 1, plain_name(path));
                run.write(&name, &content)?;
                self.copied_bytes += content.len() as u64;
                Input::Copied(name)
            }
            Err(reason) => Input::LeftOut(reason),
        };
        self.known.push((identity(path), input.clone()));
        Ok(input)
    }

    /// Marks the profile's file of messages as left out if a header in it is a credential, so that `add` does not copy
    /// it.
    pub(super) fn withhold_credentials(&mut self, profile: &Profile) {
        let Some(path) = profile.workload.message.as_ref().map(|message| &message.path) else { return };
        // A file that gets no copy anyway is not worth reading.
        let is_small =
            RunnerFiles::locate(path).metadata().is_ok_and(|file| file.is_file() && file.len() <= BYTES_MAX);
        if !is_small || self.find(path).is_some() {
            return;
        }
        let messages = profile.message_outline().ok().flatten();
        if let Some(name) = messages.and_then(|messages| messages.credential_in_file()) {
            self.known.push((identity(path), Input::LeftOut(format!("its header {name:?} is a credential"))));
        }
    }

    /// Returns the name of a file's copy below the run's folder, or `None` if the file was not copied.
    pub(super) fn copy_of(&self, path: &Path) -> Option<&String> {
        match self.find(path)? {
            Input::Copied(name) => Some(name),
            Input::LeftOut(_) => None,
        }
    }

    fn find(&self, path: &Path) -> Option<&Input> {
        let path = identity(path);
        self.known.iter().find(|(known, _)| *known == path).map(|(_, input)| input)
    }

    /// Returns notes for the user on which of their files the folder holds, and which it lacks.
    pub(super) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.known.iter().any(|(_, input)| matches!(input, Input::Copied(_))) {
            remarks.push(format!(
                "note: the run's folder has a copy of your payloads in {FOLDER}/; if they are private, remove that \
                 before you share the folder"
            ));
        }
        for (path, input) in &self.known {
            if let Input::LeftOut(reason) = input {
                remarks.push(format!("note: the run's folder has no copy of {}: {reason}", path.display()));
            }
        }
        remarks
    }
}

/// Returns a path that is the same for every way to name one file.
pub(super) fn identity(path: &Path) -> PathBuf {
    // This process works for a runner (`--on`), so the path is one of the runner's machine and is resolved as text.
    if let Some(RunnerFiles { current, .. }) = RunnerFiles::of_process() {
        return RunnerFiles { copies: "/".into(), current: current.clone() }.copy_of(path);
    }
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Reads a regular file of at most `room` bytes. The error says why the file is not copied.
fn read_within(path: &Path, room: u64) -> Result<Vec<u8>, String> {
    // Reading a pipe would take away what the trials need, and a device has no end.
    if !path.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    let mut content = Vec::new();
    let read = File::open(path).and_then(|file| file.take(room + 1).read_to_end(&mut content));
    read.map_err(|error| format!("it cannot be read ({error})"))?;
    if content.len() as u64 > room {
        return Err(format!("a run keeps at most {} of payload and trace files", Size(BYTES_MAX)));
    }
    Ok(content)
}

/// Turns the file's name into one that needs no quotes in a shell or in a list of swept values.
fn plain_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let excess = name.chars().count().saturating_sub(NAME_CHARS_MAX);
    name.chars().skip(excess).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect()
}
