//! The folder through which agents talk to a *whole command*: a run that the user's queuebench (the *runner*) has
//! handed to this machine. The command has no pipe to any agent, so it outlives them.
//!
//! | file | writer | content |
//! |---|---|---|
//! | `agent` | agent | nothing. It is locked for as long as the agent lives that made the folder |
//! | `command` | agent | the runner's command, until it is read. It is the command's standard input, and locked for as long as that lives |
//! | `lease` | agent | the time at which the command gives up its runner |
//! | `timeout` | agent | how far ahead an agent sets the lease, in nanoseconds |
//! | `files/` | agent | the runner's files, until the command ends. A profile may have a password |
//! | `stop` | agent | why the command is to stop |
//! | `said`, `runs/` | command | its standard error, and its `--out` |
//! | `metrics` | command | the values of `--metrics`, which the runner serves |
//! | `ending` | command | how it ended |

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::profile::RunnerFiles;
use queuebench_reports::folder::RunFolder;

use crate::metrics::Metrics;
use crate::run::experiment::folder_profile::INPUTS_FOLDER;
use crate::run::trial::remote::protocol::command::{
    Command, Ending, KEEPING, Listing, NAME_PREFIX, OUT_FOLDER, State, Version,
};

/// The most output that one look takes.
const SAID_BYTES_MAX: u64 = 256 << 10;
/// The folders of a run that are large or change under load. Copying them would disturb the trials.
const FETCHED_LAST: [&str; 3] = ["shards", "logs", "histories"];

pub(crate) struct CommandFolder(pub(crate) PathBuf);

impl CommandFolder {
    /// Returns the folder of the run with this name, whether or not it exists. Fails if the name is not that of a run.
    pub(super) fn named(name: &str) -> anyhow::Result<Self> {
        ensure!(name.starts_with(NAME_PREFIX) && !name.contains('/'), "`{name}` is not the name of a run");
        Ok(Self(std::env::temp_dir().join(name)))
    }

    /// Tidies up after this user's commands whose process is gone. The copies of the runner's files, which may have a
    /// password, are removed at once. The rest of a folder stays for a day, so that its run can still be fetched. The
    /// folder of a killed agent goes at once.
    pub(super) fn remove_old() {
        let Ok(entries) = fs::read_dir(std::env::temp_dir()) else { return };
        for entry in entries.flatten() {
            let name = entry.file_name();
            let Some(Ok(folder)) = name.to_str().map(Self::named) else { continue };
            if folder.is_of_killed_agent() {
                folder.remove();
            }
            if !folder.is_abandoned() {
                continue;
            }
            if folder.time_unchanged().is_some_and(|time| time > KEEPING) {
                folder.remove();
            } else {
                folder.forget_files();
            }
        }
    }

    /// Whether this is the folder of one of this user's commands, whose process has ended.
    fn is_abandoned(&self) -> bool {
        self.is_of_this_user() && self.exists() && self.has_no_process().unwrap_or(false)
    }

    fn is_of_this_user(&self) -> bool {
        let Ok(found) = fs::symlink_metadata(&self.0) else { return false };
        found.is_dir() && found.uid() == rustix::process::geteuid().as_raw()
    }

    /// Marks the folder as that of a living agent, until the returned file is closed.
    pub(super) fn lock_for_agent(&self) -> io::Result<File> {
        // Another agent must not find the file before it is locked.
        let unlocked = self.0.join("agent.new");
        let file = File::create(&unlocked)?;
        file.lock()?;
        fs::rename(unlocked, self.0.join("agent"))?;
        Ok(file)
    }

    /// Whether an agent that launched no command was killed here, and so has left the runner's files behind.
    fn is_of_killed_agent(&self) -> bool {
        if !self.is_of_this_user() {
            return false;
        }
        let Ok(lock) = File::open(self.0.join("agent")) else { return false };
        // The lock is tried first: an agent that launches a command writes the lease before it ends.
        lock.try_lock_shared().is_ok() && !self.exists()
    }

    /// The time since an agent renewed the lease or the command ended, whichever came later.
    fn time_unchanged(&self) -> Option<Duration> {
        let changes = ["lease", "ending"].map(|name| fs::metadata(self.0.join(name))?.modified());
        changes.into_iter().flatten().max()?.elapsed().ok()
    }

    /// Whether the command's process has ended. It holds a lock on the file `command` for as long as it lives.
    fn has_no_process(&self) -> io::Result<bool> {
        Ok(File::open(self.0.join("command"))?.try_lock_shared().is_ok())
    }

    /// Returns where the copies of the runner's files are. `current` is the runner's working directory.
    pub(super) fn files(&self, current: PathBuf) -> RunnerFiles {
        RunnerFiles { copies: self.0.join("files"), current }
    }

    /// Deletes the copies of the runner's files.
    pub(crate) fn forget_files(&self) {
        // The command may have had none.
        let _ = fs::remove_dir_all(self.files(PathBuf::new()).copies);
    }

    /// Starts `queuebench command` in the background. The caller need not wait for the process: it ends when its folder
    /// is removed, or a day after its run.
    pub(super) fn launch(&self, command: &Command, is_in_pod: bool) -> anyhow::Result<()> {
        self.write("command", &serde_json::to_vec(command)?)?;
        let input = File::open(self.0.join("command"))?;
        // The process inherits this file as its standard input, and with it the lock that shows that it lives.
        input.lock()?;
        self.write("timeout", clock::nanos(command.runner_timeout).to_string().as_bytes())?;
        self.renew_lease()?;
        let files = self.files(command.current.clone());
        let said = File::create(self.0.join("said"))?;
        let program = crate::program::path().context("cannot find the current executable")?;
        let mut process = std::process::Command::new(program);
        process.arg("command").arg(&self.0).envs(files.variables());
        if is_in_pod {
            process.arg("--in-pod");
        }
        process.stdin(input).stdout(said.try_clone()?).stderr(said).process_group(0);
        // Tokio reaps it, should it end before this agent.
        tokio::process::Command::from(process).spawn().map(drop).context("cannot start the command")
    }

    /// Empties the file `command`, because the command's arguments may have a password.
    pub(crate) fn forget_command(&self) -> io::Result<()> {
        File::create(self.0.join("command")).map(drop)
    }

    pub(super) fn exists(&self) -> bool {
        self.lease().is_some()
    }

    /// Moves the end of the lease to one timeout from now, which tells the command that its runner is still there.
    pub(super) fn renew_lease(&self) -> anyhow::Result<()> {
        let timeout = self.number("timeout").context("the run is not there any more")?;
        self.write("lease", (clock::now() + timeout).to_string().as_bytes())
    }

    /// Returns the time at which the command gives up waiting for its runner, or `None` once the folder is removed.
    pub(crate) fn lease(&self) -> Option<Nanos> {
        self.number("lease")
    }

    /// Reads the number in the folder's file `name`; `None` if there is no such file or number.
    fn number(&self, name: &str) -> Option<Nanos> {
        fs::read_to_string(self.0.join(name)).ok()?.parse().ok()
    }

    /// Tells the command to stop. If it was told before, the first reason stays.
    pub(crate) fn ask_to_stop(&self, reason: &str) -> anyhow::Result<()> {
        if self.why_to_stop().is_some() {
            return Ok(());
        }
        self.write("stop", reason.as_bytes())
    }

    /// Returns the reason why the command was told to stop, or `None` if it was not.
    pub(crate) fn why_to_stop(&self) -> Option<String> {
        fs::read_to_string(self.0.join("stop")).ok()
    }

    pub(crate) fn out(&self) -> PathBuf {
        self.0.join(OUT_FOLDER)
    }

    pub(crate) fn write_metrics(&self, metrics: &Metrics) -> anyhow::Result<()> {
        self.write("metrics", &serde_json::to_vec(&metrics.values())?)
    }

    pub(crate) fn end(&self, ending: &Ending) -> anyhow::Result<()> {
        self.write("ending", &serde_json::to_vec(ending)?)
    }

    pub(crate) fn remove(&self) {
        // Another agent may renew the lease meanwhile, which would bring the run back. So the folder loses its name first.
        let aside = self.0.with_extension("removed");
        let folder = if fs::rename(&self.0, &aside).is_ok() { &aside } else { &self.0 };
        // The command and an agent may both do so.
        let _ = fs::remove_dir_all(folder);
    }

    /// Returns the command's state for the runner: its new output, the files of its run, its metrics, and how it ended.
    /// `heard` is the number of bytes of output that the runner already has.
    pub(super) fn state(&self, heard: u64) -> anyhow::Result<State> {
        // The ending is read first. If there is one, the output and the files that are read after it are complete.
        let ending = self.ending()?;
        let has_ended = ending.is_some();

        let mut file = File::open(self.0.join("said"))?;
        file.seek(SeekFrom::Start(heard))?;
        let mut said = Vec::new();
        let has_more = file.take(SAID_BYTES_MAX).read_to_end(&mut said)? as u64 == SAID_BYTES_MAX;
        // An unfinished line waits for the next call, unless it fills a whole reply by itself.
        if !has_ended || has_more {
            match said.iter().rposition(|byte| *byte == b'\n') {
                Some(last_line_end) => said.truncate(last_line_end + 1),
                None if has_more => {}
                None => said.clear(),
            }
        }

        let run = match self.run().map(|run| list_files(&run, has_ended)).transpose() {
            Ok(listing) => listing,
            // The run has renamed a file or a folder meanwhile.
            Err(_) if !has_ended => None,
            Err(error) => return Err(error.into()),
        };
        Ok(State {
            heard: heard + said.len() as u64,
            said: String::from_utf8_lossy(&said).into_owned(),
            run,
            metrics: fs::read_to_string(self.0.join("metrics")).ok(),
            // The runner stops looking once it has the ending, so that comes with the last of the output.
            ending: if has_more { None } else { ending },
        })
    }

    /// How the command has ended; `None` while it runs.
    fn ending(&self) -> anyhow::Result<Option<Ending>> {
        // Check the process before reading the file. Otherwise a command that ends between the two would pass for
        // killed.
        let has_died = self.has_no_process()?;
        match fs::read(self.0.join("ending")) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
            Err(_) if has_died => Ok(Some(Ending::Failed {
                message: "its process was killed, perhaps for lack of memory".to_owned(),
                is_usage: false,
            })),
            Err(_) => Ok(None),
        }
    }

    /// Returns the folder of the command's run, or `None` until the run has its first record.
    pub(super) fn run(&self) -> Option<RunFolder> {
        fs::read_dir(self.out()).ok()?.flatten().find_map(|entry| RunFolder::open(&entry.path()).ok())
    }

    /// Replaces the folder's file `name` atomically, so that a reader sees either the old content or the new.
    fn write(&self, name: &str, content: &[u8]) -> anyhow::Result<()> {
        crate::whole_file::write(&self.0.join(name), content)
    }
}

/// Lists the files of a run that the runner should fetch, each with its size and time of change. The folders in
/// `FETCHED_LAST` are listed only once the command `has_ended`.
fn list_files(run: &RunFolder, has_ended: bool) -> io::Result<Listing> {
    let mut files = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(run.path().join(&folder))? {
            let entry = entry?;
            let name = folder.join(entry.file_name());
            let found = entry.metadata()?;
            if found.is_dir() {
                let is_fetched_last = FETCHED_LAST.iter().any(|last| name.ends_with(last));
                if has_ended || !is_fetched_last {
                    folders.push(name);
                }
            } else if found.is_file() && !is_being_written(&name) {
                let version = Version { bytes: found.len(), modified: found.modified()? };
                files.insert(name.display().to_string(), version);
            }
        }
    }
    Ok(Listing { id: run.id().to_owned(), files })
}

/// Whether this is a temporary file like `result.json.123.tmp`. The user's files in `inputs` may have any name.
fn is_being_written(name: &Path) -> bool {
    name.extension().is_some_and(|end| end == "tmp") && !name.starts_with(INPUTS_FOLDER)
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::block_until;

    use super::*;

    #[test]
    fn a_folder_is_removed_while_another_agent_renews_its_lease() {
        let parent = tempfile::tempdir().unwrap();
        for number in 0..20 {
            let folder = CommandFolder(parent.path().join(format!("{NAME_PREFIX}{number}")));
            fs::create_dir(&folder.0).unwrap();
            folder.write("timeout", b"1").unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| while folder.renew_lease().is_ok() {});
                block_until("there is a lease", || folder.exists());
                folder.remove();
            });
            assert!(!folder.0.exists());
        }
    }
}
