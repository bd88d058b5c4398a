//! Writes what repeats a run into its folder: the profile with its subjects, the command, and the servers' settings.
//!
//! The folder is what a bug report attaches. So it gets no secrets, and no copy of the user's own messages.

use std::path::Path;

use queuebench_reports::folder::RunFolder;
use queuebench_testcontainers::{ServerSetup, Via};

use super::{RunSpec, secrets};
use crate::profile::Profile;
use crate::subject::{Deployment, SubjectRequest};

pub(super) const FILE: &str = "profile.toml";
const SERVER_FILE: &str = "server_file";
/// The keys whose values are files that the folder does not hold.
const OUTSIDE_KEYS: [&str; 3] = ["path", "directory", "program"];

/// The commands that run a folder's profile, without the program's name.
#[derive(Debug)]
pub(crate) struct Repeat {
    /// For a plain run, or one point of a sweep.
    pub(crate) point: String,
    pub(crate) sweep: String,
}

impl Repeat {
    /// For a run that had no flags.
    pub(super) fn of(spec: &RunSpec) -> Self {
        let mut command = format!("run {FILE} --seed {}", spec.seed);
        if spec.via != Via::Auto {
            command += &format!(" --via {}", spec.via);
        }
        Self { point: command.clone(), sweep: command }
    }
}

pub(crate) fn write(
    folder: &RunFolder,
    profile: &Profile,
    subjects: &[SubjectRequest],
    command: &str,
) -> anyhow::Result<()> {
    let mut profile = profile.clone().with_absolute_paths();
    profile.subjects.clear();
    for (number, subject) in (1..).zip(subjects) {
        let mut table = without_secrets(subject)?;
        if let Some(text) = server_file(subject)? {
            // Two names may have one plain form.
            let name = format!("servers/{number}-{}.conf", subject.plain_name());
            folder.write(&name, text.as_bytes())?;
            table.insert(SERVER_FILE.to_owned(), name.into());
        }
        for (child_number, child) in (1..).zip(subject.children()) {
            if let Some(text) = server_file(&child)? {
                let name = format!("servers/{number}-{}-{child_number}.conf", subject.plain_name());
                folder.write(&name, text.as_bytes())?;
                SubjectRequest::settings_of_child(&mut table, &child.name)
                    .insert(SERVER_FILE.to_owned(), name.into());
            }
        }
        profile.subjects.insert(subject.name.clone(), table);
    }
    let text = toml::to_string(&profile)?;
    let mut head =
        vec!["In this folder, this command repeats the run:".to_owned(), format!("    queuebench {command}")];
    if text.contains(secrets::HIDDEN) {
        head.push(format!("Put your own secrets in place of {}.", secrets::HIDDEN));
    }
    let mut outside = Vec::new();
    find_outside_files(&toml::Value::try_from(&profile)?, &mut outside);
    head.extend(outside.iter().map(|path| format!("It also needs {path}, which this folder does not hold.")));
    let head: String =
        head.iter().map(|line| format!("# {}\n", line.replace(char::is_control, " "))).collect();
    folder.write(FILE, (head + &text).as_bytes())?;
    Ok(())
}

fn without_secrets(subject: &SubjectRequest) -> anyhow::Result<toml::Table> {
    let mut settings = serde_json::to_value(&subject.overrides)?;
    secrets::hide(&mut settings);
    let mut table: toml::Table = serde_json::from_value(settings)?;
    // The consent was given for this run only.
    table.remove(Deployment::ALLOW_HARM);
    if subject.name != subject.backend.name() {
        table.insert("backend".to_owned(), subject.backend.name().into());
    }
    Ok(table)
}

/// What the server gets of the subject's `server_file` and its includes. That leaves out log-ins, addresses and paths.
fn server_file(subject: &SubjectRequest) -> anyhow::Result<Option<String>> {
    let Some(&server) = subject.backend.servers().first() else { return Ok(None) };
    let setup = ServerSetup { file: Deployment::of(subject).setup.file, ..ServerSetup::default() };
    Ok(setup.settings_for(server)?.map(|settings| settings.to_file()))
}

fn find_outside_files(value: &toml::Value, found: &mut Vec<String>) {
    for item in value.as_array().into_iter().flatten() {
        find_outside_files(item, found);
    }
    for (key, inner) in value.as_table().into_iter().flatten() {
        match inner.as_str().filter(|_| OUTSIDE_KEYS.contains(&key.as_str())) {
            Some(path) if Path::new(path).exists() && !found.iter().any(|known| known == path) => {
                found.push(path.to_owned());
            }
            _ => find_outside_files(inner, found),
        }
    }
}
