//! `queuebench compare pipeline`: runs the pipeline over several queues, with one or more processors, under a profile
//! or as a soak test.

use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, BackendName, SubjectRequest};
use queuebench_harness::units::Span;
use queuebench_queue::Durability;

use super::assignment::{self, Assignment, Origin};
use super::command_line::flag;
use super::compare::{backends_flag, or_usual};
use super::draft::Draft;
use super::load::LoadOptions;
use super::usage::Usage;

/// The profile of `--soak`.
pub(super) const SOAK_PROFILE: &str = "pipeline-soak";

/// The pipeline's processor counts and soak duration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PipelineOptions {
    pub(crate) processors: Vec<u16>,
    /// In minutes.
    pub(crate) soak: Option<u64>,
}

impl PipelineOptions {
    /// Drafts a comparison of the pipeline over several queues, under the profile `name`. `--soak` sets the length of
    /// the profile's last phase.
    pub(super) fn draft(
        &self,
        backends: &[BackendName],
        name: &str,
        mut profile: Profile,
        load: &LoadOptions,
        durability: Option<Durability>,
    ) -> anyhow::Result<Draft> {
        if let Some(minutes) = self.soak {
            let key = format!("phase.{}.duration", profile.phases.len());
            let duration = Span(Duration::from_secs(minutes * 60)).to_string();
            let soak = Assignment::new(&key, duration.into(), Origin::OtherFlag("soak"));
            assignment::apply_keeping_lines(&[soak], &mut profile, &mut [])?;
            profile.check()?;
        }
        let pipelines = pipelines_over(&or_usual(backends, &Backend::COMPARED), &profile, durability)?;
        let subjects = self.with_processors(pipelines, &mut profile)?;

        let mut command = format!("compare pipeline{}", backends_flag(backends));
        match self.soak {
            Some(minutes) => command += &flag("soak", &minutes.to_string()),
            // The command names no profile here, because the duration follows from the rate only without `--profile`.
            None if load.is_whole_load => {}
            None => command += &flag("profile", name),
        }
        if !self.processors.is_empty() {
            let counts: Vec<_> = self.processors.iter().map(u16::to_string).collect();
            command += &flag("processors", &counts.join(","));
        }
        Ok(Draft::rounds("pipeline", subjects, profile, command))
    }

    /// Makes a variant of each pipeline for each count of `--processors`.
    fn with_processors(
        &self,
        pipelines: Vec<SubjectRequest>,
        profile: &mut Profile,
    ) -> anyhow::Result<Vec<SubjectRequest>> {
        if self.processors.is_empty() {
            return Ok(pipelines);
        }
        let mut variants: Vec<SubjectRequest> = Vec::new();
        let mut assignments = Vec::new();
        for pipeline in &pipelines {
            for &count in &self.processors {
                let mut variant = pipeline.clone();
                variant.name = format!("{}-x{count}", pipeline.name);
                if variants.iter().any(|earlier| earlier.name == variant.name) {
                    return Err(Usage::new(format!("--processors names {count} twice")).into());
                }
                let processors = Assignment::new("processors", i64::from(count).into(), Origin::Flag);
                assignments.push(processors.for_subject(variants.len()));
                variants.push(variant);
            }
        }
        assignment::apply_keeping_lines(&assignments, profile, &mut variants)?;
        Ok(variants)
    }
}

/// A pipeline for each backend, which may name either the queue or the pipeline.
fn pipelines_over(
    backends: &[BackendName],
    profile: &Profile,
    durability: Option<Durability>,
) -> Result<Vec<SubjectRequest>, Usage> {
    let mut pipelines: Vec<SubjectRequest> = Vec::new();
    for BackendName { name: word, backend } in backends {
        // The word may have more than the queue's name, such as a version.
        let name = word.replacen(backend.name(), pipeline_backend(*backend)?.name(), 1);
        if pipelines.iter().any(|earlier| earlier.name == name) {
            return Err(Usage::naming(|names| format!("{} names {word} twice", names.backends)));
        }
        pipelines.push(SubjectRequest::new(&name, profile, durability).map_err(Usage::new)?);
    }
    Ok(pipelines)
}

/// Returns the backend of the pipeline over this queue, or `backend` itself if it is a pipeline already.
fn pipeline_backend(backend: Backend) -> Result<Backend, Usage> {
    if backend.queue_of_pipeline().is_some() {
        return Ok(backend);
    }
    backend.under_pipeline().ok_or_else(|| {
        Usage::naming(|names| {
            format!(
                "{} names {backend}: the pipeline runs over memory, nats, kafka or composite",
                names.backends
            )
        })
    })
}
