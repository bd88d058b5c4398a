//! Lists the commands that a run would execute, and refuses them without the user's consent.
//!
//! People share profiles, so all that a profile or a server's configuration can execute needs `--allow-programs`. A
//! program, an image or a plugin that the user names with `--set` or `--sweep` is only printed.

use indexmap::IndexSet;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::program::ProgramConfig;
use queuebench_harness::subject::{ClientSettings, Deployment, Endpoints, SubjectRequest, configure_at};
use queuebench_testcontainers::Server;

use super::point::Point;
use super::resolved::Experiment;
use super::secrets;
use super::usage::Usage;

pub(crate) const CODE_OF_PROFILE: &str =
    "the profile names code that would run with your rights; if you trust it";
/// How the properties begin with which librdkafka loads a library, or builds the shell command for Kerberos.
const KAFKA_PROPERTIES_WITH_CODE: [&str; 4] =
    ["plugin.library.paths", "sasl.kerberos.", "ssl.engine.", "ssl.providers"];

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

/// Returns a line for each program, image and plugin that the subject or one of its children names.
pub(crate) fn code(subject: &SubjectRequest) -> Vec<String> {
    let name = subject.name.escape_debug();
    let mut lines: Vec<String> = own_code(subject).iter().map(|fact| format!("{name} {fact}")).collect();
    for child in subject.children() {
        lines.extend(code(&child).iter().map(|line| format!("in {name}, {line}")));
    }
    lines
}

/// Whether a point still has some of the code that the subjects `of_profile` name, before any flag has changed them.
pub(super) fn has_code_of_profile(of_profile: &[SubjectRequest], points: &[Point]) -> bool {
    let named: Vec<String> = of_profile.iter().flat_map(code).collect();
    points.iter().flat_map(|point| &point.subjects).flat_map(code).any(|line| named.contains(&line))
}

/// Describes each program, image and plugin in the subject's own table.
fn own_code(subject: &SubjectRequest) -> Vec<String> {
    let Deployment { image, program, .. } = Deployment::from_request(subject);
    let mut facts = Vec::new();
    if let Some(image) = image {
        facts.push(format!("runs the image {image:?}"));
    }
    if let Some(program) = program {
        facts.push(format!("runs the program {program:?}"));
    }
    if subject.backend.server_kinds() == [Server::Kafka]
        && let Some(toml::Value::Table(properties)) = subject.overrides.get("properties")
    {
        for (key, value) in properties {
            if KAFKA_PROPERTIES_WITH_CODE.iter().any(|start| key.starts_with(start)) {
                let value = secrets::masked(value.as_str().unwrap_or_default());
                facts.push(format!("gives its client {} = {value:?}", key.escape_debug()));
            }
        }
    }
    facts
}

/// Refuses a run that can run commands, and lists them. Call it if the user has not given `--allow-programs`.
pub(crate) fn refuse(experiment: &Experiment) -> Result<(), Usage> {
    let mut subjects = experiment.points.iter().flat_map(|point| &point.subjects);
    let danger = if experiment.subjects.iter().any(|subject| subject.backend.traits().runs_commands) {
        format!("profile {} runs commands with your rights; if you trust them", experiment.profile.name)
    } else if experiment.has_code_of_profile {
        CODE_OF_PROFILE.to_owned()
    } else if subjects.any(needs_consent) {
        "a server's configuration can run commands with your rights; if you trust this one".to_owned()
    } else {
        return Ok(());
    };
    Err(refusal(&danger, &Vec::from_iter(of_experiment(experiment))))
}

/// The error that asks for `--allow-programs` because of `danger`, and lists what would run.
pub(crate) fn refusal(danger: &str, lines: &[String]) -> Usage {
    Usage::new(format!("{danger}, add --allow-programs\n  {}", lines.join("\n  ")))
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
    let mut facts = own_code(subject);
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
