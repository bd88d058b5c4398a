//! `queuebench compare pipeline`: runs the pipeline over several queues, with one or more processors, under a profile
//! or as a soak test.

use std::time::Duration;

use super::options::{RunOptions, load_profile};
use super::resolve::Draft;
use super::{Remarks, Usage, quoted, systems};
use crate::subject::{Backend, BackendName, SubjectRequest};
use crate::units::Span;

/// The profile of `--soak`.
const SOAK: &str = "pipeline-soak";

/// The pipeline's processor counts and soak duration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PipelineOptions {
    pub(crate) processors: Vec<u16>,
    /// In minutes.
    pub(crate) soak: Option<u64>,
}

/// Compares the pipeline over several queues.
pub(super) fn compare(
    backends: &[BackendName],
    profile: Option<&str>,
    shape: &PipelineOptions,
    options: &mut RunOptions,
    remarks: Remarks<'_>,
) -> anyhow::Result<Draft> {
    if shape.soak.is_some() && (profile.is_some() || options.load.shape.duration.is_some()) {
        return Err(Usage::naming(|names| {
            format!("--soak cannot be combined with {} or {}", names.profile, names.duration)
        })
        .into());
    }
    let backends = &super::compare::or_usual(backends, &Backend::COMPARED);
    let name = systems::choose_profile("pipeline", shape.soak.map(|_| SOAK).or(profile), &mut options.load)?;
    let flags = match shape.soak {
        Some(minutes) => format!(" --soak {minutes}"),
        // With a named profile, the duration would not follow from the rate.
        None if options.load.is_whole_load => String::new(),
        None => format!(" --profile {}", quoted(&name)),
    };
    let mut profile = load_profile(&name, options, remarks)?;
    if let (Some(minutes), Some(phase)) = (shape.soak, profile.phases.last_mut()) {
        phase.duration = Span(Duration::from_secs(minutes * 60));
        profile.check()?;
    }
    let durability = options.place.durability;
    let mut subjects: Vec<SubjectRequest> = Vec::new();
    let mut names = Vec::new();
    for &BackendName { name: ref word, backend } in backends {
        // The word may have more than the queue's name, such as a version.
        let name = word.replacen(backend.name(), over(backend)?.name(), 1);
        if names.contains(&name) {
            return Err(Usage::naming(|names| format!("{} names {word} twice", names.backends)).into());
        }
        let subject = SubjectRequest::new(&name, &profile, durability).map_err(Usage::new)?;
        names.push(name);
        if shape.processors.is_empty() {
            subjects.push(subject);
            continue;
        }
        for &count in &shape.processors {
            let subject = with_processors(&subject, count);
            if subjects.iter().any(|known| known.name == subject.name) {
                return Err(Usage::new(format!("--processors names {count} twice")).into());
            }
            subjects.push(subject);
        }
    }
    let list: Vec<_> = backends.iter().map(|backend| backend.name.as_str()).collect();
    let mut command = format!("compare pipeline --backends {}{flags}", list.join(","));
    if !shape.processors.is_empty() {
        let counts: Vec<_> = shape.processors.iter().map(u16::to_string).collect();
        command.push_str(&format!(" --processors {}", counts.join(",")));
    }
    super::compare::rounds("pipeline", subjects, profile, command, options)
}

/// The pipeline backend for `backend`, which may name either the queue or the pipeline.
fn over(backend: Backend) -> Result<Backend, Usage> {
    match backend.of_pipeline() {
        Some(_) => Ok(backend),
        None => backend.under_pipeline().ok_or_else(|| {
            Usage::naming(|names| {
                format!(
                    "{} names {backend}: the pipeline runs over memory, nats, kafka or composite",
                    names.backends
                )
            })
        }),
    }
}

fn with_processors(subject: &SubjectRequest, count: u16) -> SubjectRequest {
    let mut subject = subject.clone();
    subject.name = format!("{}-x{count}", subject.name);
    subject.overrides.insert("processors".to_owned(), toml::Value::Integer(count.into()));
    subject
}
