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

    /// Copies what has changed. Returns whether the copy has all that was listed: the run may rename a file meanwhile.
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
        // A point of a sweep gets its final name when it ends. The files of the old name stay until the new ones are here.
        if is_complete {
            for (name, _) in self.copied.extract_if(.., |name, _| !files.contains_key(name)) {
                remove_with_empty_folders(folder.path(), &name)?;
            }
        }
        Ok(is_complete)
    }

    /// Gives the copy its final name; `None` if there is none.
    pub(super) fn finish(self) -> Option<Result<RunFolder, FolderError>> {
        self.folder.map(RunFolder::finish)
    }

    /// Adds to the error that ended a run where its trials so far are.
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

/// Creates the copy's folder, in place of one that an earlier runner has left unfinished. The other machine still has all of that.
fn create(out: &Path, id: &str) -> anyhow::Result<RunFolder> {
    match RunFolder::create(out, id) {
        Err(FolderError::Exists { path }) if path != out.join(id) => {
            std::fs::remove_dir_all(&path).with_context(|| format!("cannot remove {}", path.display()))?;
            Ok(RunFolder::create(out, id)?)
        }
        created => Ok(created?),
    }
}
