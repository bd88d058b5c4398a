//! The title of a report, and the line that says what each subject is.

use queuebench_model::Fault;

use super::variants::release;
use crate::{
    conclusion::{Concluded, Subject},
    run::{Proof, WarningCode, provisioner},
    text::{and, capitalized},
};

const NUMBERS: [&str; 10] =
    ["three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"];

/// Like `Four queues compared`, or `main · nats under faults`.
pub(crate) fn title(run: &Concluded) -> String {
    with_name(run, what_was_measured(run))
}

/// Puts the run's name before a title.
pub(super) fn with_name(run: &Concluded, title: String) -> String {
    match &run.name {
        Some(name) => format!("{name} · {title}"),
        None => title,
    }
}

/// Like `nats and redis`, or `Four queues`. `None` without subjects.
pub(super) fn subject_names(run: &Concluded) -> Option<String> {
    let names: Vec<&str> = run.subjects.iter().map(|subject| subject.name.as_str()).collect();
    let kind = match run.compared.as_str() {
        "queues" => "queues",
        "pipeline" => "pipelines",
        "kv" => "stores",
        "cluster" => "clusters",
        "operations" => "operations",
        "services" => "services",
        _ => "systems",
    };
    Some(match names.len() {
        0 => return None,
        1 | 2 => and(&names),
        count => NUMBERS
            .get(count - 3)
            .map_or_else(|| format!("{count} {kind}"), |word| format!("{} {kind}", capitalized(word))),
    })
}

fn what_was_measured(run: &Concluded) -> String {
    let Some(who) = subject_names(run) else { return format!("A run of {}", run.profile.name) };
    let has_several = run.subjects.len() > 1;
    let what = if run.capacity.is_some() {
        if has_several { "at their highest rates" } else { "at its highest rate" }
    } else if run.objective().is_some() {
        "against an objective"
    } else if run.trials().any(|trial| trial.faults.iter().any(Fault::is_upgrade)) {
        "through an upgrade"
    } else if run.trials().any(|trial| !trial.faults.is_empty()) {
        "under faults"
    } else if has_several {
        "compared"
    } else {
        "under load"
    };
    format!("{who} {what}")
}

/// What stands below a subject's name: how it was started and its version, with `separator` between them. A service has
/// neither, and names its broker: `through Kafka 4.1.0`.
pub(crate) fn origin(subject: &Subject, separator: &str) -> String {
    if subject.kind.proof == Proof::Responses {
        return "over HTTP".to_owned();
    }
    if subject.kind.is_service {
        let (broker, version) = release(subject);
        let http = if subject.kind.has_url { "HTTP and " } else { "" };
        return format!("through {http}{broker} {version}").trim_end().to_owned();
    }
    let provisioner = provisioner(subject.provisioner);
    if subject.version.is_empty() {
        provisioner.to_owned()
    } else {
        [provisioner, &subject.version].join(separator)
    }
}

/// What a subject is, and what in this run explains its figures. Empty if the record says neither. Backticks enclose a
/// name or a setting.
pub(crate) fn description(run: &Concluded, subject: &Subject) -> String {
    let mut sentences = Vec::from_iter(subject.setup.description.clone());
    sentences.extend(super::client::sentence(run, subject));
    if run.has_warning(WarningCode::NotWarm, subject) {
        sentences.push("It was not warm yet, and may get faster.".to_owned());
    }
    sentences.join(" ")
}

/// The same, and what its acknowledgements mean, for an output whose table has no groups. `None` for a function.
pub(super) fn description_with_promise(run: &Concluded, subject: &Subject) -> Option<String> {
    if !subject.kind.has_promise {
        // A test's own code needs no description.
        return (!subject.kind.is_test_code).then(|| description(run, subject));
    }
    let fsync = subject.promise.fsync().map(|words| format!("; {words}")).unwrap_or_default();
    let text = format!(
        "{} Its acknowledgements survive {}{fsync}.",
        description(run, subject),
        subject.promise.class_survives()
    );
    Some(text.trim_start().to_owned())
}
