//! The tables `[[input]]`: the name and hash of each file that a run has read.
//!
//! A run's folder has no copy of the user's files. Its profile names them where they are, and these tables ensure that it
//! repeats the same load or none.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use digest_io::IoWrapper;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Profile, ProfileError, RunnerFiles, message_files};

/// A file or a folder of messages, as a run found it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InputFile {
    /// A file or folder that a run has read. The run writes these tables into its `profile.toml`, which then refuses another
    /// content.
    pub path: PathBuf,
    /// How much of it was read: all, unless a payload's `size` is less.
    pub bytes: u64,
    /// The hash of those bytes. For a folder, it is the hash of its files' hashes.
    pub sha256: String,
    /// If the file is a trace: how many messages it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// If the file is a profile: the keys that have `***` here, and get their values from there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gives: Vec<String>,
}

impl InputFile {
    /// Hashes the first `limit` bytes of a file, or the messages of a folder. Returns `None` for a pipe or a device, whose
    /// content differs at each read.
    pub fn read(path: &Path, limit: u64) -> io::Result<Option<Self>> {
        let located = RunnerFiles::locate(path);
        let kind = fs::metadata(&located)?;
        let mut hash = IoWrapper(Sha256::new());
        let mut bytes = 0;
        if kind.is_file() {
            bytes = io::copy(&mut File::open(&located)?.take(limit), &mut hash)?;
        } else if kind.is_dir() {
            for file in message_files(&located)? {
                let mut of_file = IoWrapper(Sha256::new());
                bytes += io::copy(&mut File::open(file)?, &mut of_file)?;
                hash.0.update(of_file.0.finalize());
            }
        } else {
            return Ok(None);
        }
        Ok(Some(Self {
            path: path.to_owned(),
            bytes,
            sha256: hex::encode(hash.0.finalize()),
            messages: None,
            gives: Vec::new(),
        }))
    }

    /// Describes the profile file at `path`, which has this `text`.
    pub fn from_profile_text(path: &Path, text: &str, gives: Vec<String>) -> Self {
        Self {
            path: path.to_owned(),
            bytes: text.len() as u64,
            sha256: hex::encode(Sha256::digest(text)),
            messages: None,
            gives,
        }
    }

    /// Whether it is a profile that has values of the load, as opposed to a file that the trials read.
    pub fn is_profile(&self) -> bool {
        !self.gives.is_empty()
    }

    /// Whether `path` is one of the ways to name this file.
    pub fn is_at(&self, path: &Path) -> bool {
        match (self.path.canonicalize(), path.canonicalize()) {
            (Ok(own), Ok(other)) => own == other,
            _ => self.path == path,
        }
    }

    /// The error for a repeated run that cannot have this file as it was. `problem` is like `has changed`.
    pub(super) fn refuse(&self, problem: &str) -> ProfileError {
        let Self { path, bytes, sha256, .. } = self;
        let message = format!(
            "{problem}. The profile repeats a run that read {bytes} bytes there, with the SHA-256 {sha256}. Bring that \
             file, or take its [[input]] out of the profile to run another load"
        );
        ProfileError::without_line(&path.display().to_string(), message)
    }

    /// Fails unless the file is as it was. `limit` is how much of it the load reads now.
    fn check(&self, limit: u64) -> Result<(), ProfileError> {
        match Self::read(&self.path, limit.max(self.bytes)) {
            Ok(Some(found)) if found.sha256 == self.sha256 => Ok(()),
            Ok(_) => Err(self.refuse("has changed")),
            Err(error) => Err(self.refuse(&format!("cannot be read: {error}"))),
        }
    }
}

impl Profile {
    /// Ensures that a profile from a run's folder gives the load of that run.
    ///
    /// # Errors
    /// Names a file that differs from its `[[input]]` or is gone, or a value that is still hidden.
    pub fn check_inputs(&self) -> Result<(), ProfileError> {
        self.refuse_hidden_values()?;
        // The runner has checked its own files, and has sent only the bytes that are read.
        if RunnerFiles::of_process().is_some() {
            return Ok(());
        }
        for (path, limit) in self.input_files_with_limits() {
            for input in &self.inputs {
                if !input.is_profile() && input.is_at(&path) {
                    input.check(limit)?;
                }
            }
        }
        Ok(())
    }
}
