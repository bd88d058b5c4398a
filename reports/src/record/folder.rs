//! The folder of a run: `<root>/<utc>-<profile>-<short id>/`.
//!
//! During a run the folder is named `.<id>.partial`; [`RunFolder::finish`] renames it and points `<root>/latest` at it.
//! Every file is written under a temporary name and then renamed, so a reader never sees half a file. The folder of a
//! killed run opens and renders like any other, marked partial.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use jiff::Timestamp;

use crate::{
    histograms::{Histograms, HlogError},
    record::{FORMAT, Run},
};

/// Name of the record in the folder.
pub const RECORD_FILE: &str = "result.json";
/// Name of the histogram log in the folder.
pub const HISTOGRAMS_FILE: &str = "histograms.hlog";
/// Name of the report in the folder.
pub const REPORT_FILE: &str = "index.html";
/// Name of the log in the folder.
pub const LOG_FILE: &str = "log.txt";
/// The profile that repeats the run.
pub const PROFILE_FILE: &str = "profile.toml";

/// Longest part of a profile's name that goes into a folder's name.
const PROFILE_NAME_MAX: usize = 40;
/// The largest file of a run that is read; a record of a day at one window per second stays far below.
const FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// A run's folder, being written or opened for reading.
#[derive(Debug)]
pub struct RunFolder {
    path: PathBuf,
    id: String,
    partial: bool,
}

/// What can go wrong with a run's folder.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FolderError {
    /// A file or folder could not be read or written.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The failed action, for instance `cannot write`.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// The path does not exist.
    #[error("{} does not exist; give a run's folder or its result.json", path.display())]
    Missing {
        /// The path as given.
        path: PathBuf,
    },
    /// A folder without a record.
    #[error("{} has no result.json, so it is not a run folder (or the run was killed before its first trial)", path.display())]
    NoRecord {
        /// The folder.
        path: PathBuf,
    },
    /// The record is not valid JSON, or not a run record.
    #[error("{}:{line}:{column}: {message}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// Line of the first error, from 1.
        line: usize,
        /// Column of the first error, from 1.
        column: usize,
        /// What is wrong there.
        message: String,
    },
    /// A record of another major version.
    #[error("{} has format \"{found}\"; this version reads \"{FORMAT}\"", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// What its `format` key says.
        found: String,
    },
    /// The histogram log is damaged.
    #[error("{}: {source}", path.display())]
    Histograms {
        /// The file.
        path: PathBuf,
        /// Where and why.
        source: HlogError,
    },
    /// The finished folder's name is taken.
    #[error("{} exists already; a run never overwrites another", path.display())]
    Exists {
        /// The name.
        path: PathBuf,
    },
    /// A file name that points outside the folder.
    #[error("\"{name}\" is not a valid file name inside a run folder")]
    Name {
        /// The name.
        name: String,
    },
}

impl RunFolder {
    /// The id of a run: time, profile and a short id, all safe as a file name.
    pub fn id_of(started_at: Timestamp, profile: &str, short_id: &str) -> String {
        let safe = |text: &str| -> String {
            let name: String = text
                .chars()
                .map(|c| if c.is_ascii_alphanumeric() || c == '-' || c == '_' { c } else { '-' })
                .take(PROFILE_NAME_MAX)
                .collect();
            if name.is_empty() { "unnamed".to_owned() } else { name }
        };
        format!("{}-{}-{}", started_at.strftime("%Y%m%dT%H%M%SZ"), safe(profile), safe(short_id))
    }

    /// Creates the folder for a new run, under its partial name.
    ///
    /// # Errors
    /// When the folder cannot be made or the id is taken.
    pub fn create(root: &Path, id: &str) -> Result<Self, FolderError> {
        check_name(id)?;
        fs::create_dir_all(root).map_err(io_error("cannot make", root))?;
        let finished = root.join(id);
        let path = root.join(format!(".{id}.partial"));
        for taken in [&finished, &path] {
            if taken.exists() {
                return Err(FolderError::Exists { path: taken.clone() });
            }
        }
        fs::create_dir(&path).map_err(io_error("cannot make", &path))?;
        Ok(Self { path, id: id.to_owned(), partial: true })
    }

    /// Opens the folder of an existing run, given the path of the folder or of its `result.json`.
    ///
    /// # Errors
    /// When the path does not exist or the folder has no record.
    pub fn open(path: &Path) -> Result<Self, FolderError> {
        let metadata = fs::metadata(path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => FolderError::Missing { path: path.to_owned() },
            _ => FolderError::Io { action: "cannot open", path: path.to_owned(), source },
        })?;
        let folder = if metadata.is_dir() {
            path.to_owned()
        } else {
            match path.parent() {
                Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
                _ => PathBuf::from("."),
            }
        };
        let folder = folder.canonicalize().map_err(io_error("cannot open", &folder))?;
        if !folder.join(RECORD_FILE).is_file() {
            return Err(FolderError::NoRecord { path: folder });
        }
        let name = folder.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        let (id, partial) = match name.strip_prefix('.').and_then(|n| n.strip_suffix(".partial")) {
            Some(id) => (id.to_owned(), true),
            None => (name, false),
        };
        Ok(Self { path: folder, id, partial })
    }

    /// The current path; [`Self::finish`] changes it.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The run's id, which becomes the folder's name.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// `None` if the folder has no profile that can be read, as that of an early release.
    pub(crate) fn profile_text(&self) -> Option<String> {
        read_whole(&self.path().join(PROFILE_FILE)).ok()
    }

    /// Whether the run has not finished (or never will).
    pub fn is_partial(&self) -> bool {
        self.partial
    }

    /// Writes a file in the folder atomically. `name` may include one subfolder (`charts/a.svg`).
    ///
    /// # Errors
    /// When the name points outside the folder or the file cannot be written.
    pub fn write(&self, name: &str, content: &[u8]) -> Result<PathBuf, FolderError> {
        for part in name.split('/') {
            check_name(part)?;
        }
        let target = self.path.join(name);
        let parent = target.parent().unwrap_or(&self.path);
        fs::create_dir_all(parent).map_err(io_error("cannot make", parent))?;
        write_whole(&target, content)?;
        Ok(target)
    }

    /// Writes `result.json`.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_record(&self, run: &Run) -> Result<PathBuf, FolderError> {
        self.write_as_record(run)
    }

    pub(crate) fn write_as_record(&self, record: &impl serde::Serialize) -> Result<PathBuf, FolderError> {
        let mut json = serde_json::to_vec_pretty(record).map_err(|source| FolderError::Io {
            action: "cannot encode",
            path: self.path.join(RECORD_FILE),
            source: source.into(),
        })?;
        json.push(b'\n');
        self.write(RECORD_FILE, &json)
    }

    /// Writes `histograms.hlog` with the run's start as its base time.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write_histograms(
        &self,
        histograms: &Histograms,
        started_at: Timestamp,
    ) -> Result<PathBuf, FolderError> {
        let path = self.path.join(HISTOGRAMS_FILE);
        let text =
            histograms.to_hlog(started_at).map_err(|source| FolderError::Histograms { path, source })?;
        self.write(HISTOGRAMS_FILE, text.as_bytes())
    }

    /// Appends histograms to `histograms.hlog` during the run, without rewriting the existing ones.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn append_histograms(&self, new: &Histograms, started_at: Timestamp) -> Result<PathBuf, FolderError> {
        let path = self.path.join(HISTOGRAMS_FILE);
        let text = if path.exists() { new.to_hlog_intervals() } else { new.to_hlog(started_at) };
        let text = text.map_err(|source| FolderError::Histograms { path: path.clone(), source })?;
        File::options()
            .create(true)
            .append(true)
            .open(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(io_error("cannot write", &path))?;
        Ok(path)
    }

    /// Opens `log.txt` for appending. The run counts as going on until the file is closed.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn log_file(&self) -> Result<File, FolderError> {
        let path = self.path.join(LOG_FILE);
        let file =
            File::options().create(true).append(true).open(&path).map_err(io_error("cannot open", &path))?;
        // On a file system without locks, a list of runs shows this one as incomplete while it goes on.
        let _ = file.try_lock();
        Ok(file)
    }

    /// Whether a process still writes the run in the folder at `path`. Its lock ends however the process does.
    pub(crate) fn is_in_use(path: &Path) -> bool {
        let log = File::open(path.join(LOG_FILE));
        log.is_ok_and(|log| matches!(log.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
    }

    /// Gives the folder its final name and points `latest` at it.
    ///
    /// # Errors
    /// When the name is taken or renaming fails; the folder is then still there under its partial name.
    pub fn finish(mut self) -> Result<Self, FolderError> {
        if !self.partial {
            return Ok(self);
        }
        let root = self.path.parent().map(Path::to_owned).unwrap_or_default();
        let target = root.join(&self.id);
        if target.exists() {
            return Err(FolderError::Exists { path: target });
        }
        fs::rename(&self.path, &target).map_err(io_error("cannot rename", &self.path))?;
        self.path = target;
        self.partial = false;
        point_latest(&root, &self.id)?;
        Ok(self)
    }

    /// Reads `histograms.hlog`; empty when the run was killed before it was written.
    ///
    /// # Errors
    /// Gives the number of the malformed line.
    pub fn histograms(&self) -> Result<Histograms, FolderError> {
        let path = self.path.join(HISTOGRAMS_FILE);
        match read_whole(&path) {
            Ok(mut text) => {
                if self.partial {
                    // A run may be killed while it writes a line.
                    text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
                }
                Histograms::from_hlog(&text).map_err(|source| FolderError::Histograms { path, source })
            }
            Err(source) if source.kind() == io::ErrorKind::NotFound => Ok(Histograms::default()),
            Err(source) => Err(FolderError::Io { action: "cannot read", path, source }),
        }
    }
}

/// Reads a record by the path of its JSON.
///
/// # Errors
/// Gives the line and column of a syntax error, or both versions if the format differs.
pub fn read_record(path: &Path) -> Result<Run, FolderError> {
    let text = read_whole(path).map_err(io_error("cannot read", path))?;
    let malformed = |error: &serde_json::Error| FolderError::Malformed {
        path: path.to_owned(),
        line: error.line(),
        column: error.column(),
        message: plain_message(error),
    };
    // Check the version first: a record of another version may lack keys that this one requires.
    let head: Head = serde_json::from_str(&text).map_err(|error| malformed(&error))?;
    if head.format != FORMAT {
        return Err(FolderError::Format { path: path.to_owned(), found: head.format });
    }
    serde_json::from_str(&text).map_err(|error| malformed(&error))
}

/// Reads a file of a run's folder, which may have come from anybody.
pub(crate) fn read_whole(path: &Path) -> io::Result<String> {
    // A device has no length to check, and may have no end.
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let size = metadata.len();
    if size > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("{size} bytes; a file of a run has at most {FILE_BYTES_MAX}")));
    }
    fs::read_to_string(path)
}

#[derive(serde::Deserialize)]
struct Head {
    format: String,
}

/// serde_json's message without the position, which the error states itself.
fn plain_message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rfind(" at line ") {
        Some(end) => text[..end].to_owned(),
        None => text,
    }
}

fn check_name(name: &str) -> Result<(), FolderError> {
    let plain = !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '\\', '\0']);
    if plain { Ok(()) } else { Err(FolderError::Name { name: name.to_owned() }) }
}

pub(crate) fn write_whole(target: &Path, content: &[u8]) -> Result<(), FolderError> {
    replace_file(target, content).map_err(io_error("cannot write", target))
}

fn replace_file(target: &Path, content: &[u8]) -> io::Result<()> {
    let folder = target.parent().unwrap_or(Path::new("."));
    // The umask decides who may read it, as for any new file. A temporary file would be for its owner alone.
    let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(folder)?;
    file.write_all(content)?;
    file.as_file().sync_all()?;
    file.persist(target)?;
    Ok(())
}

/// Replaces `latest` with one rename, so it always points at a complete folder.
fn point_latest(root: &Path, id: &str) -> Result<(), FolderError> {
    // Two runs of one process may end at once.
    let temporary = root.join(format!(".latest.{id}.tmp"));
    let _ = fs::remove_file(&temporary);
    std::os::unix::fs::symlink(id, &temporary).map_err(io_error("cannot link", &temporary))?;
    let latest = root.join("latest");
    fs::rename(&temporary, &latest).map_err(|source| {
        let _ = fs::remove_file(&temporary);
        FolderError::Io { action: "cannot link", path: latest, source }
    })
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    let path = path.to_owned();
    move |source| FolderError::Io { action, path, source }
}

/// The folder, within the run's, of the hold.
pub const HOLD_FOLDER: &str = "hold";

#[cfg(test)]
mod tests;
