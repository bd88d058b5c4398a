//! Finds the files that a command names, when `--on` runs that command on another machine.
//!
//! The runner sends copies. Flags and profiles keep the runner's paths, so the record names the files as the user knows them.

use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

/// The copies of a runner's files on this machine.
#[derive(Debug)]
pub struct RunnerFiles {
    /// Stands for the runner's `/`.
    pub copies: PathBuf,
    /// The runner's current folder.
    pub current: PathBuf,
}

// Both folders are passed in the environment, because the processes of a trial read the files too.
const COPIES_VARIABLE: &str = "QUEUEBENCH_RUNNER_COPIES";
const CURRENT_VARIABLE: &str = "QUEUEBENCH_RUNNER_FOLDER";

impl RunnerFiles {
    /// Returns where the runner's files were copied to, as the environment says. Returns `None` unless `--on` started
    /// this process from another machine.
    pub fn of_process() -> Option<&'static Self> {
        static FILES: LazyLock<Option<RunnerFiles>> = LazyLock::new(|| {
            let copies = std::env::var_os(COPIES_VARIABLE)?;
            let current = std::env::var_os(CURRENT_VARIABLE)?;
            Some(RunnerFiles { copies: copies.into(), current: current.into() })
        });
        FILES.as_ref()
    }

    /// Returns the environment variables that let a child process find these copies.
    pub fn variables(&self) -> impl Iterator<Item = (&'static str, &PathBuf)> {
        [(COPIES_VARIABLE, &self.copies), (CURRENT_VARIABLE, &self.current)].into_iter()
    }

    /// Returns where the copy of the runner's file `path` would lie. Even a path with `..` cannot lead out of `copies`.
    pub fn copy_of(&self, path: &Path) -> PathBuf {
        let mut below = PathBuf::new();
        for part in self.current.join(path).components() {
            match part {
                Component::Normal(name) => below.push(name),
                Component::ParentDir => _ = below.pop(),
                _ => {}
            }
        }
        self.copies.join(below)
    }

    /// Returns the path from which this process reads a file that a flag or a profile names: the copy that the runner
    /// sent if there is one, or else `path` itself.
    pub fn locate(path: &Path) -> PathBuf {
        let Some(files) = Self::of_process() else { return path.to_owned() };
        let copy = files.copy_of(path);
        // A file that the run has made on this machine has no copy.
        if copy.exists() { copy } else { path.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_name_a_file_gives_one_copy_among_the_copies() {
        let files = RunnerFiles { copies: "/copies".into(), current: "/home/load".into() };
        for path in
            ["../order.json", "/home/order.json", "./a/../../order.json", "../../../../home/order.json"]
        {
            assert_eq!(files.copy_of(Path::new(path)), Path::new("/copies/home/order.json"), "{path}");
        }
    }
}
