//! Writes what repeats a run into its folder: the profile with its subjects, the command, and the servers' settings.
//!
//! The folder gets forwarded. So it gets no secrets and none of the user's messages. The profile names those files where they
//! are, with their hashes, unless `--keep-inputs` asks for copies.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_reports::folder::RunFolder;
use queuebench_reports::sweep::{Axis, POINTS_FOLDER};
use queuebench_testcontainers::ServerSetup;

use super::command_line::sweep_flags;
use super::gate_options::needs_baseline;
use super::point::Point;
use super::secrets;

mod inputs;

use inputs::Copies;
pub(crate) use inputs::FOLDER as INPUTS_FOLDER;

pub(super) const FILE: &str = queuebench_reports::folder::PROFILE_FILE;
const SERVER_FILE: &str = "server_file";
/// The keys of a subject whose values are files that the folder does not hold.
const OUTSIDE_KEYS: [&str; 2] = ["directory", "program"];

/// The commands that run a folder's profile, without the program's name.
#[derive(Debug)]
pub(crate) struct Repeat {
    /// For a plain run, or one point of a sweep.
    pub(crate) point: String,
    /// Without its `--sweep` flags, whose values may be files that get new names in the folder.
    pub(crate) sweep: String,
    /// A baseline is another run, and holds only on its own machine. So the commands leave it out.
    pub(crate) has_baseline: bool,
    /// Whether the user has named or trusted each address of the run.
    pub(crate) is_trusted: bool,
}

/// Writes the profiles of one run, and the files that they name.
#[derive(Debug)]
pub(crate) struct Writer<'a> {
    run: &'a RunFolder,
    repeat: &'a Repeat,
    copies: Copies,
    /// Below the run's folder, the first copy of each `server_file`.
    server_files: BTreeMap<PathBuf, String>,
}

/// The run's own folder, or that of a point.
struct Place<'a> {
    folder: &'a RunFolder,
    /// The way from the run's folder to this one, once the run has ended.
    down: String,
    /// The way back.
    up: &'static str,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(run: &'a RunFolder, repeat: &'a Repeat) -> Self {
        Self { run, repeat, copies: Copies::default(), server_files: BTreeMap::new() }
    }

    /// Copies the inputs of the run's `profile` into the folder, so that the written profiles name the copies. `loads` are the
    /// profiles of the points. Returns notes for the user on what was not copied.
    pub(crate) fn keep_inputs(
        &mut self,
        profile: &Profile,
        loads: &[&Profile],
    ) -> anyhow::Result<Vec<String>> {
        let profiles = [loads, &[profile]].concat();
        self.copies = Copies::make(self.run, &profile.inputs, &profiles)?;
        Ok(std::mem::take(&mut self.copies.remarks))
    }

    /// Writes the profile of a sweep's point, whose `number` counts from 1.
    pub(crate) fn write_point(
        &mut self,
        folder: &RunFolder,
        number: usize,
        point: &Point,
    ) -> anyhow::Result<()> {
        let place = Place { folder, down: format!("{POINTS_FOLDER}/{number}/"), up: "../../" };
        self.write(&place, &point.profile, &point.subjects, &self.repeat.point)
    }

    /// Writes the profile of the whole run. Call it after `write_point` for each point.
    pub(crate) fn finish(
        mut self,
        profile: &Profile,
        subjects: &[SubjectRequest],
        axes: &[Axis],
    ) -> anyhow::Result<()> {
        let command = if axes.is_empty() {
            self.repeat.point.clone()
        } else {
            let values: Vec<_> = axes.iter().map(|axis| self.swept_values(axis)).collect();
            format!("{}{}", self.repeat.sweep, sweep_flags(axes, &values))
        };
        self.write(&Place { folder: self.run, down: String::new(), up: "" }, profile, subjects, &command)
    }

    /// Joins the values of a swept key with commas. A value that names a file is changed to name it from the folder.
    fn swept_values(&self, axis: &Axis) -> String {
        let mut values = Vec::new();
        for value in &axis.values {
            values.push(self.value_from_folder(&axis.key, value).unwrap_or_else(|| value.clone()));
        }
        values.join(",")
    }

    /// Rewrites a swept value so that it names its file from the run's folder. Returns `None` if it names no file.
    fn value_from_folder(&self, key: &str, value: &str) -> Option<String> {
        let path = Path::new(value.trim_matches(['"', '\'']));
        match key.rsplit('.').next()? {
            "path" | "message" if !value.starts_with('{') => Some(list_item(self.path_from_folder(path))),
            SERVER_FILE => self.server_files.get(&inputs::identity(path)).cloned(),
            _ => self.table_from_folder(value),
        }
    }

    /// Rewrites a value like `{ kind = "file", path = "order.json" }` so that `path` names the file from the run's
    /// folder. Returns `None` for any other value.
    fn table_from_folder(&self, value: &str) -> Option<String> {
        let mut table: toml::Value = value.parse().ok()?;
        let path = table.get_mut("path")?;
        *path = self.path_from_folder(Path::new(path.as_str()?)).into();
        Some(table.to_string())
    }

    /// The name of an input's copy, or else the input's absolute path.
    fn path_from_folder(&self, path: &Path) -> String {
        match self.copies.name_of(path) {
            Some(name) => name.clone(),
            None => inputs::identity(path).display().to_string(),
        }
    }

    /// Writes one `profile.toml`, which begins with comments on how to run it.
    fn write(
        &mut self,
        place: &Place<'_>,
        profile: &Profile,
        subjects: &[SubjectRequest],
        command: &str,
    ) -> anyhow::Result<()> {
        let mut profile = profile.clone().with_absolute_paths().with_unread_series();
        let subjects = &hide_values(&mut profile, subjects);
        profile.mask_credentials(secrets::HIDDEN);
        self.copies.use_in(&mut profile, Path::new(place.up));
        // The folder has neither the baseline nor a load test's functions, so the gates and faults that need them go.
        profile.gates.retain(|gate| !needs_baseline(gate));
        let has_own_faults = profile.faults.iter().any(|fault| fault.is_own());
        profile.faults.retain(|fault| !fault.is_own());
        let mut outside_files = self.replace_subjects(place, &mut profile, subjects)?;
        for input in &profile.inputs {
            // Only a copy has a relative path.
            if input.path.is_absolute() {
                outside_files.push(input.path.display().to_string());
            }
        }
        let text = toml::to_string(&profile)?;

        let mut comments = how_to_repeat(subjects, command);
        if has_own_faults {
            comments.push("It leaves out the faults of `LoadTest::fault_with`.".to_owned());
        }
        if text.contains(secrets::HIDDEN) {
            comments.push(format!(
                "Put your own secrets in place of each {} that no [[input]] gives.",
                secrets::HIDDEN
            ));
        }
        if self.repeat.has_baseline {
            comments.push("It leaves out the run's --baseline, and the gates that need it.".to_owned());
        }
        for path in outside_files {
            comments.push(format!("It also needs {path}, which this folder does not contain."));
        }
        let head: String =
            comments.iter().map(|line| format!("# {}\n", line.replace(char::is_control, " "))).collect();
        let whole = head + &text;
        place.folder.write(FILE, whole.as_bytes())?;
        if self.repeat.is_trusted {
            super::trust::note_written(&whole, subjects);
        }
        Ok(())
    }

    /// Replaces the profile's subjects by a table for each of `subjects` that is not a load test's own code. Returns
    /// the files that those tables name and that the folder lacks.
    fn replace_subjects(
        &mut self,
        place: &Place<'_>,
        profile: &mut Profile,
        subjects: &[SubjectRequest],
    ) -> anyhow::Result<Vec<String>> {
        profile.subjects.clear();
        let mut outside_files = Vec::new();
        for (number, subject) in (1..).zip(subjects) {
            if subject.backend.traits().is_test_code {
                continue;
            }
            let table = self.table_of(place, number, subject)?;
            find_outside_files(&table.clone().into(), &mut outside_files);
            profile.subjects.insert(subject.name.clone(), table);
        }
        Ok(outside_files)
    }

    /// Returns the subject's table without secrets. Copies the `server_file` of the subject and of its children into
    /// the folder, and makes the table name the copies.
    fn table_of(
        &mut self,
        place: &Place<'_>,
        number: usize,
        subject: &SubjectRequest,
    ) -> anyhow::Result<toml::Table> {
        let mut table = without_secrets(subject)?;
        // The number keeps apart two subjects whose names give the same file name.
        let stem = format!("servers/{number}-{}", subject.plain_name());
        if let Some(name) = self.copy_server_file(place, subject, format!("{stem}.conf"))? {
            table.insert(SERVER_FILE.to_owned(), name.into());
        }
        for (child_number, child) in (1..).zip(subject.children()) {
            if let Some(name) = self.copy_server_file(place, &child, format!("{stem}-{child_number}.conf"))? {
                SubjectRequest::settings_of_child(&mut table, &child.name)
                    .insert(SERVER_FILE.to_owned(), name.into());
            }
        }
        Ok(table)
    }

    /// Writes the settings that the server takes from the subject's `server_file` and its includes to the file `name`,
    /// without log-ins, addresses and paths. Returns `name`, or `None` if the subject has no such file.
    fn copy_server_file(
        &mut self,
        place: &Place<'_>,
        subject: &SubjectRequest,
        name: String,
    ) -> anyhow::Result<Option<String>> {
        let Some(&server) = subject.backend.server_kinds().first() else { return Ok(None) };
        let Some(file) = Deployment::from_request(subject).setup.file else { return Ok(None) };
        let original = inputs::identity(&file);
        let setup = ServerSetup { file: Some(file), ..ServerSetup::default() };
        let Some(settings) = setup.settings_for(server)? else { return Ok(None) };
        place.folder.write(&name, settings.to_file().as_bytes())?;
        self.server_files.entry(original).or_insert_with(|| format!("{}{name}", place.down));
        Ok(Some(name))
    }
}

/// Hides the values that a profile file has given to the profile and its subjects. Returns the subjects without them.
fn hide_values(profile: &mut Profile, subjects: &[SubjectRequest]) -> Vec<SubjectRequest> {
    // Only the subjects have what `--set` and `--sweep` did to their tables.
    profile.subjects =
        subjects.iter().map(|subject| (subject.name.clone(), subject.overrides.clone())).collect();
    profile.forget_replaced_values();
    profile.hide_inline_values();
    let mut hidden = subjects.to_vec();
    for subject in &mut hidden {
        subject.overrides.clone_from(&profile.subjects[&subject.name]);
    }
    hidden
}

/// Quotes a path if a list of swept values would split it.
fn list_item(path: String) -> String {
    if path.contains([',', '"', '\'', '{', '[']) { toml::Value::from(path).to_string() } else { path }
}

/// Returns the comment lines with which a written profile begins, which say how to repeat the run. The page repeats them.
fn how_to_repeat(subjects: &[SubjectRequest], command: &str) -> Vec<String> {
    if subjects.iter().any(|subject| subject.backend.traits().is_test_code) {
        vec![
            "Give this file to `LoadTest::profile` to repeat the load on the test's operations or stores."
                .to_owned(),
        ]
    } else {
        vec!["In this folder, this command repeats the run:".to_owned(), format!("    queuebench {command}")]
    }
}

/// The subject's table as a profile has it, with its secrets hidden.
fn without_secrets(subject: &SubjectRequest) -> anyhow::Result<toml::Table> {
    let mut settings = serde_json::to_value(&subject.overrides)?;
    secrets::hide(&mut settings);
    let mut table: toml::Table = serde_json::from_value(settings)?;
    // The user's `--allow-harm` was given for this run only, and must not pass to whoever repeats it.
    table.remove(Deployment::ALLOW_HARM);
    if subject.name != subject.backend.name() {
        table.insert("backend".to_owned(), subject.backend.name().into());
    }
    Ok(table)
}

/// Adds to `found` the existing files that one of the [`OUTSIDE_KEYS`] names, at any depth of `value`.
fn find_outside_files(value: &toml::Value, found: &mut Vec<String>) {
    match value {
        toml::Value::Array(items) => {
            for item in items {
                find_outside_files(item, found);
            }
        }
        toml::Value::Table(table) => {
            for (key, inner) in table {
                if let toml::Value::String(path) = inner
                    && OUTSIDE_KEYS.contains(&key.as_str())
                    && Path::new(path).exists()
                    && !found.contains(path)
                {
                    found.push(path.clone());
                }
                find_outside_files(inner, found);
            }
        }
        _ => {}
    }
}
