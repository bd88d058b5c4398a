//! Lists the commands that a run would execute, and refuses them without the user's consent.
//!
//! A profile can name commands, and so can a server's configuration. Both need `--allow-programs`. The keys `program`
//! and `image` were released without that need, so they are only printed.

use indexmap::IndexSet;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::program::ProgramConfig;
use queuebench_harness::subject::{ClientSettings, Deployment, Endpoints, SubjectRequest, configure_at};

use super::resolved::Experiment;
use super::secrets;
use super::usage::Usage;

/// Returns lines that show all that the subjects and their servers run. Control characters are escaped, so that a
/// profile cannot hide a part of a command.
pub(crate) fn commands(profile: &Profile, subjects: &[SubjectRequest]) -> Vec<String> {
    let mut lines = Vec::new();
    for subject in subjects {
        lines.extend(own_command(profile, subject));
        lines.extend(of_server(subject));
    }
    lines
}

/// Returns the lines of `commands` for all points, each line once. A sweep can change a command from point to point.
pub(crate) fn of_experiment(experiment: &Experiment) -> IndexSet<String> {
    experiment.points.iter().flat_map(|point| commands(&point.profile, &point.subjects)).collect()
}

/// Returns the lines about what the servers run, each once. A run prints them when it begins.
pub(crate) fn of_servers(experiment: &Experiment) -> IndexSet<String> {
    experiment.points.iter().flat_map(|point| &point.subjects).flat_map(of_server).collect()
}

/// Whether the subject, or the configuration of one of its servers, can run commands.
fn needs_consent(subject: &SubjectRequest) -> bool {
    subject.backend.traits().runs_commands
        || !configuration(subject).is_empty()
        || subject.children().iter().any(needs_consent)
}

/// Refuses a run that can run commands, and lists them. Call it if the user has not given `--allow-programs`.
pub(crate) fn refuse(experiment: &Experiment) -> Result<(), Usage> {
    let mut subjects = experiment.points.iter().flat_map(|point| &point.subjects);
    let danger = if experiment.subjects.iter().any(|subject| subject.backend.traits().runs_commands) {
        format!("profile {} runs commands with your rights; if you trust them", experiment.profile.name)
    } else if subjects.any(needs_consent) {
        "a server's configuration can run commands with your rights; if you trust this one".to_owned()
    } else {
        return Ok(());
    };
    Err(Usage::new(format!(
        "{danger}, add --allow-programs\n  {}",
        Vec::from_iter(of_experiment(experiment)).join("\n  ")
    )))
}

/// Returns the line that shows the command of a subject that is a program. Returns `None` for any other subject, and if
/// the subject's settings are invalid.
fn own_command(profile: &Profile, subject: &SubjectRequest) -> Option<String> {
    if !subject.backend.traits().runs_commands {
        return None;
    }
    let config = configure_at(subject, profile, &Endpoints::default(), "probe").ok()?;
    let ClientSettings::Program(program) = config.client else { return None };
    let ProgramConfig { command, directory, .. } = *program;
    Some(format!("{} runs {command:?} in {directory:?}", subject.name.escape_debug()))
}

/// Lines about what the subject's server runs, and where its settings come from.
fn of_server(subject: &SubjectRequest) -> Vec<String> {
    if subject.backend.is_composite() {
        let lines = subject.children().into_iter().flat_map(|child| of_server(&child));
        return lines.map(|line| format!("in {}, {line}", subject.name.escape_debug())).collect();
    }
    let Deployment { image, program, .. } = Deployment::from_request(subject);
    let mut facts = Vec::new();
    if let Some(image) = image {
        facts.push(format!("runs the image {image:?}"));
    }
    if let Some(program) = program {
        facts.push(format!("runs the program {program:?}"));
    }
    facts.extend(configuration(subject));
    if let Ok(Some(settings)) = subject.server_settings() {
        if let Some(file) = settings.companion() {
            facts.push(format!("also takes those of {file:?}"));
        }
        facts.extend(settings.left_out().iter().map(|line| format!("leaves out {line}")));
    }
    facts.iter().map(|fact| format!("{} {fact}", subject.name.escape_debug())).collect()
}

/// Describes each part of the configuration of the subject's servers that needs `--allow-programs`.
fn configuration(subject: &SubjectRequest) -> Vec<String> {
    let setup = Deployment::from_request(subject).setup;
    let mut parts = Vec::new();
    if let Some(file) = &setup.file {
        parts.push(format!("takes its server's settings from {file:?}"));
    }
    for &server in subject.backend.server_kinds() {
        for (key, value) in setup.settings_that_need_consent(server) {
            parts.push(format!("sets {key} = {:?}", secrets::masked(value)));
        }
    }
    parts
}
