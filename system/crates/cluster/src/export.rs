//! `cluster-state.json`: a human-readable export of the state. The node writes it beside the log and never reads it.
//!
//! The file is replaced atomically. It is as large as a snapshot, so a node removes it while its disk is nearly full.
//!
//! Another implementation keeps its only state in a file of the same name, so a node
//! refuses to start in that implementation's data directory (`check_owner`).

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{
    state::State,
    view::{Cluster, Show},
};
use queuebench_raft::disk::replace;

/// The file's name in the data directory.
pub(crate) const FILE_NAME: &str = "cluster-state.json";

/// Writing the export failed.
#[derive(Debug, thiserror::Error)]
#[error("{} cannot be written: {source}", path.display())]
pub(crate) struct ExportError {
    /// Which file.
    pub path: PathBuf,
    /// The I/O error.
    #[source]
    pub source: io::Error,
}

/// Checks that an export file in the directory, if any, was written by this program.
///
/// # Errors
///
/// When the directory has the file but no Raft log.
pub(crate) fn check_owner(directory: &Path) -> io::Result<()> {
    if !directory.join(FILE_NAME).exists() || directory.join("raft/meta").exists() {
        return Ok(());
    }
    let text = format!(
        "{} holds {FILE_NAME} but no log of this program: an older node keeps its state there, and it would be \
         overwritten. Start with an empty data directory and let this node join; if the file is a left-over, move it away",
        directory.display()
    );
    Err(io::Error::new(io::ErrorKind::AlreadyExists, text))
}

/// Writes the export into a directory. Does nothing before the cluster is initialized.
///
/// # Errors
///
/// When the write fails. The error names the file, and the previous export stays intact. An export of more than `room` bytes
/// fails too, and the previous one is then removed.
pub(crate) fn write_within(directory: &Path, state: &State, room: u64) -> Result<(), ExportError> {
    let Some(cluster) = Cluster::from_state(state, Show::Everything) else { return Ok(()) };
    let path = directory.join(FILE_NAME);
    let text = serde_json::to_vec_pretty(&cluster).map_err(io::Error::from);
    let written = text.and_then(|mut text| {
        text.push(b'\n');
        if text.len() as u64 <= room {
            return replace(&path, &text);
        }
        // There may be none.
        let _ = std::fs::remove_file(&path);
        Err(io::Error::new(io::ErrorKind::StorageFull, "the log needs the room that is left on the disk"))
    });
    written.map_err(|source| ExportError { path, source })
}

/// Removes what an earlier process has left of an export. It may hold the last bytes of a full disk.
pub(crate) fn remove_unfinished(directory: &Path) {
    // Usually there is none.
    let _ = std::fs::remove_file(directory.join(FILE_NAME).with_extension("tmp"));
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::{FILE_NAME, remove_unfinished, write_within};
    use crate::{command::Command, fixtures::init, state::State};

    #[test]
    fn an_export_leaves_a_full_disk_to_the_log() {
        let directory = tempfile::tempdir().unwrap();
        write_within(directory.path(), &initialized(), u64::MAX).unwrap();
        let bytes = directory.path().join(FILE_NAME).metadata().unwrap().len();
        write_within(directory.path(), &initialized(), bytes).unwrap();
        write_within(directory.path(), &initialized(), bytes - 1).unwrap_err();
        std::fs::write(directory.path().join("cluster-state.tmp"), "{").unwrap();
        remove_unfinished(directory.path());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    fn initialized() -> State {
        let mut state = State::default();
        state.apply(1, &Command::new(Timestamp::UNIX_EPOCH, init(16, 3))).outcome.unwrap();
        state
    }

    #[test]
    fn an_export_is_whole_and_replaces_the_one_before() {
        let directory = tempfile::tempdir().unwrap();
        write_within(directory.path(), &State::default(), u64::MAX).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing to show yet");
        std::fs::write(directory.path().join(FILE_NAME), "old").unwrap();
        write_within(directory.path(), &initialized(), u64::MAX).unwrap();
        let text = std::fs::read_to_string(directory.path().join(FILE_NAME)).unwrap();
        let read: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(read["config"]["partition_count"], 16);
        assert!(text.contains("\n  \"nodes\": []"), "indented for people: {text}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "nothing is left behind");
    }

    #[test]
    fn a_directory_that_is_gone_is_named() {
        let error =
            write_within(std::path::Path::new("/nonexistent/dir"), &initialized(), u64::MAX).unwrap_err();
        assert!(error.to_string().contains("/nonexistent/dir/cluster-state.json"));
    }
}
