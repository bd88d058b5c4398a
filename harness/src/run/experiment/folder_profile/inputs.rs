//! `--keep-inputs`: copies the files that a run reads into its folder. Nobody may read a copy who may not read its original.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown,
};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use queuebench_harness::profile::{InputFile, Profile, RunnerFiles, message_files};
use queuebench_reports::folder::RunFolder;

use super::super::secrets;

pub(crate) const FOLDER: &str = "inputs";
/// A longer name loses its beginning, and keeps its extension.
const NAME_CHARS_MAX: usize = 60;

/// The copies of a run, which the points of a sweep share. Without `--keep-inputs` there are none.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Each original, with the name of its copy below the run's folder.
    files: Vec<(PathBuf, String)>,
    /// Each profile that has given values, with its copy. The path of that is below the run's folder.
    profiles: Vec<(PathBuf, InputFile)>,
    /// For the user.
    pub(super) remarks: Vec<String>,
}

impl Copies {
    /// Copies the `inputs` of a run into its folder, but no credential. `profiles` are the loads that read them.
    pub(super) fn make(run: &RunFolder, inputs: &[InputFile], profiles: &[&Profile]) -> anyhow::Result<Self> {
        let mut copies = Self::default();
        for (number, input) in (1_usize..).zip(inputs) {
            let shown = input.path.display();
            if let Some(header) = credential_in(input, profiles) {
                copies.remarks.push(format!(
                    "note: the run's folder has no copy of {shown}: its header {header:?} is a credential"
                ));
                continue;
            }
            let name = format!("{FOLDER}/{number}-{}", plain_name(&input.path));
            let copied = copies.add(input, run.path(), name);
            copied.with_context(|| format!("--keep-inputs: cannot copy {shown}"))?;
        }
        Ok(copies)
    }

    fn add(&mut self, input: &InputFile, run: &Path, name: String) -> anyhow::Result<()> {
        fs::create_dir_all(run.join(FOLDER))?;
        let original = RunnerFiles::locate(&input.path);
        let target = run.join(&name);
        if input.is_profile() {
            // A profile that came through a pipe cannot be read again.
            let Ok(profile) = input.read_profile() else { return Ok(()) };
            let without_secrets = secrets::without_credentials(&profile)?;
            let values = profile.inline_values();
            let kept = without_secrets.inline_values();
            let mut gives = input.gives.clone();
            gives.retain(|key| kept.get(key) == values.get(key));
            let text = toml::to_string(&without_secrets)?;
            write_like(&target, text.as_bytes(), &fs::metadata(&original)?)?;
            let copy = InputFile::from_profile_text(Path::new(&name), &text, gives);
            self.profiles.push((identity(&input.path), copy));
            return Ok(());
        }
        if original.is_dir() {
            copy_folder(&original, &target)?;
        } else {
            copy_file(&original, &target, input.bytes)?;
        }
        self.files.push((identity(&input.path), name));
        Ok(())
    }

    /// Returns the name of a file's copy below the run's folder, or `None` if the file was not copied.
    pub(super) fn name_of(&self, path: &Path) -> Option<&String> {
        let path = identity(path);
        self.files.iter().find(|(original, _)| *original == path).map(|(_, name)| name)
    }

    /// Makes the profile name the copies, in its load and in its inputs. `up` leads from its folder to that of the run.
    pub(super) fn use_in(&self, profile: &mut Profile, up: &Path) {
        for path in profile.input_files_mut() {
            if let Some(name) = self.name_of(path) {
                *path = up.join(name);
            }
        }
        for mut input in std::mem::take(&mut profile.inputs) {
            if !input.is_profile() {
                if let Some(name) = self.name_of(&input.path) {
                    input.path = up.join(name);
                }
                profile.inputs.push(input);
                continue;
            }
            let original = identity(&input.path);
            if let Some((_, copy)) = self.profiles.iter().find(|(known, _)| *known == original) {
                // The credentials still come from the original.
                let (of_copy, of_original) =
                    input.gives.into_iter().partition(|key| copy.gives.contains(key));
                input.gives = of_original;
                let copy = InputFile { path: up.join(&copy.path), gives: of_copy, ..copy.clone() };
                if copy.is_profile() {
                    profile.inputs.push(copy);
                }
            }
            if input.is_profile() {
                profile.inputs.push(input);
            }
        }
    }
}

/// Returns the name of a header that is a credential, if `input` is a file of messages that has one.
fn credential_in(input: &InputFile, profiles: &[&Profile]) -> Option<String> {
    for profile in profiles {
        if profile.workload.message.as_ref().is_some_and(|message| message.path.as_ref() == Some(&input.path))
        {
            return profile.message_outline().ok()??.credential_in_file();
        }
    }
    None
}

/// Returns a path that is the same for every way to name one file.
pub(super) fn identity(path: &Path) -> PathBuf {
    // This process works for a runner (`--on`), so the path is one of the runner's machine and is resolved as text.
    if let Some(RunnerFiles { current, .. }) = RunnerFiles::of_process() {
        return RunnerFiles { copies: "/".into(), current: current.clone() }.copy_of(path);
    }
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Copies the messages of a folder.
fn copy_folder(original: &Path, target: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(target)?;
    for file in message_files(original)? {
        copy_file(&file, &target.join(file.file_name().unwrap_or_default()), u64::MAX)?;
    }
    // Its owner must be able to remove the run.
    take_mode(target, &fs::metadata(original)?, 0o700)
}

/// Copies the first `limit` bytes of a file.
fn copy_file(original: &Path, target: &Path, limit: u64) -> io::Result<()> {
    let file = File::open(original)?;
    let metadata = file.metadata()?;
    write_like(target, file.take(limit), &metadata)
}

/// Writes a new file that only its owner can read, and then gives it the mode of `original`.
fn write_like(target: &Path, mut content: impl Read, original: &Metadata) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(target)?;
    io::copy(&mut content, &mut file)?;
    take_mode(target, original, 0)
}

/// Gives a copy the group and the mode of its `original`, and the `further` bits of a mode.
fn take_mode(copy: &Path, original: &Metadata, further: u32) -> io::Result<()> {
    let mut mode = original.mode() & 0o777;
    if chown(copy, None, Some(original.gid())).is_err() {
        // The members of the copy's group were others to the original.
        let of_others = mode & 0o007;
        mode = (mode & 0o707) | (of_others << 3);
    }
    fs::set_permissions(copy, Permissions::from_mode(mode | further))
}

/// Turns the file's name into one that needs no quotes in a shell or in a list of swept values.
fn plain_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let excess = name.chars().count().saturating_sub(NAME_CHARS_MAX);
    name.chars().skip(excess).map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect()
}
