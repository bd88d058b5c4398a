//! The runner's copy of a run's folder on another machine. If that machine is lost, the copy has the trials so far.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, ensure};
use queuebench_reports::folder::{FolderError, RECORD_FILE, RunFolder};

use crate::run::trial::remote::link::Link;
use crate::run::trial::remote::protocol::command::{Listing, Version};

pub(super) struct Mirror<'a> {
    out: &'a Path,
    folder: Option<RunFolder>,
    /// The files that are here, by their names below the folder.
    copied: BTreeMap<String, Version>,
}

impl<'a> Mirror<'a> {
    pub(super) fn new(out: &'a Path) -> Self {
        Self { out, folder: None, copied: BTreeMap::new() }
    }

    /// Downloads the listed files that are new or changed, and removes the copies of files that are not listed any
    /// more. Returns whether the copy has all listed files; one may be missing if the run has renamed it meanwhile.
    pub(super) async fn update(
        &mut self,
        link: &Link,
        Listing { id, files }: Listing,
    ) -> anyhow::Result<bool> {
        let folder = match &self.folder {
            Some(folder) => folder,
            None => self.folder.insert(create(self.out, &id)?),
        };
        let mut is_complete = true;
        for (name, version) in &files {
            let is_inside = name.split('/').all(|part| !["", ".", ".."].contains(&part));
            ensure!(is_inside, "{} lists a file outside its run: {name}", link.name());
            if self.copied.get(name) == Some(version) {
                continue;
            }
            if link.download_if_there(name, folder.path()).await? {
                self.copied.insert(name.clone(), *version);
            } else {
                is_complete = false;
            }
        }
        // A point of a sweep gets its final name when it ends. The files of the old name stay until the new ones are
        // here.
        if is_complete {
            for (name, _) in self.copied.extract_if(.., |name, _| !files.contains_key(name)) {
                remove_with_empty_folders(folder.path(), &name)?;
            }
        }
        Ok(is_complete)
    }

    /// Gives the copy's folder its final name, and returns it. Returns `None` if nothing was ever copied.
    pub(super) fn finish(self) -> Option<Result<RunFolder, FolderError>> {
        self.folder.map(RunFolder::finish)
    }

    /// Adds to the error that ended a run how to draw the trials copied so far, if the copy has a record.
    pub(super) fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match &self.folder {
            Some(folder) if self.copied.contains_key(RECORD_FILE) => {
                let folder = crate::run::experiment::quoted(&folder.path().display().to_string());
                anyhow::anyhow!("{error:#}\n`queuebench report {folder}` draws what it had measured")
            }
            _ => error,
        }
    }
}

/// Removes the file `name` below `root`, and the folders between them that are then empty.
fn remove_with_empty_folders(root: &Path, name: &str) -> anyhow::Result<()> {
    let path = root.join(name);
    std::fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
    for parent in path.ancestors().skip(1).take_while(|parent| *parent != root) {
        // It fails for a folder that has other files.
        let _ = std::fs::remove_dir(parent);
    }
    Ok(())
}

/// Creates the folder for the copy of run `id`. An unfinished copy that an earlier runner has left is removed, since
/// the other machine still has all its files. A finished copy is an error.
fn create(out: &Path, id: &str) -> anyhow::Result<RunFolder> {
    match RunFolder::create(out, id) {
        // Only a finished copy has the name `id` itself.
        Err(FolderError::Exists { path }) if path != out.join(id) => {
            std::fs::remove_dir_all(&path).with_context(|| format!("cannot remove {}", path.display()))?;
            Ok(RunFolder::create(out, id)?)
        }
        created => Ok(created?),
    }
}
