//! A request: what a user asks for, as typed values. The command line and a load test each fill one.

use super::capacity::SearchOptions;
use super::options::RunOptions;
use super::pipeline::PipelineOptions;
use super::service::ServiceOptions;
use super::{Experiment, Names, Usage, capacity, compare, pipeline, service, set};
use crate::profile::builtin;
use crate::subject::{Backend, BackendName};

#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) kind: Kind,
    /// Empty for the usual subjects of the kind.
    pub(crate) backends: Vec<BackendName>,
    /// A built-in profile or a file.
    pub(crate) profile: Option<String>,
    pub(crate) pipeline: PipelineOptions,
    pub(crate) search: SearchOptions,
    pub(crate) service: ServiceOptions,
    pub(crate) options: RunOptions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Queues,
    Pipeline,
    Stores,
    /// The operations of a load test, or its stores and their rivals.
    Functions,
    /// The subjects that the profile names.
    Profile,
    Capacity,
    /// The service that the options describe.
    Service,
}

/// Takes what the user should know about the way a request was read. The front end decides where the lines go.
#[derive(Clone, Copy)]
pub(crate) struct Remarks<'a>(pub(crate) &'a dyn Fn(&str));

impl Remarks<'_> {
    pub(super) fn say(self, line: &str) {
        (self.0)(line);
    }

    pub(super) fn warn(self, text: &str) {
        self.say(&format!("warning: {text}"));
    }
}

impl Request {
    /// Reads the profile and checks everything that can be checked without a server.
    pub(crate) fn resolve(self, remarks: Remarks<'_>) -> anyhow::Result<Experiment> {
        Usage::check(|names| self.needless_option(names))?;
        let Self { kind, mut backends, profile, pipeline, search, service, mut options } = self;
        set::take_flags(&mut options)?;
        if backends.is_empty() && (kind == Kind::Queues || kind == Kind::Capacity && profile.is_none()) {
            backends = subjects_at(&options.place.at);
        }
        let profile = profile.as_deref();
        options.placement.profile_file = profile.filter(|name| builtin::text(name).is_none()).map(Into::into);
        options.is_main_job =
            matches!(kind, Kind::Queues | Kind::Pipeline) && profile.is_none() && pipeline.soak.is_none();
        let draft = match kind {
            Kind::Queues => compare::queues(&backends, profile, &mut options, remarks),
            Kind::Pipeline => pipeline::compare(&backends, profile, &pipeline, &mut options, remarks),
            Kind::Stores => compare::stores(&backends, profile, &mut options, remarks),
            Kind::Functions => compare::functions(&backends, profile, &mut options, remarks),
            Kind::Profile => compare::file(profile.unwrap_or("standard"), &options, remarks),
            Kind::Capacity => capacity::search(&backends, profile, search, &mut options, remarks),
            Kind::Service => service::load(&service, profile, &options, remarks),
        }?;
        draft.resolve(options, remarks)
    }

    /// Names an option that would have no effect.
    fn needless_option(&self, names: &Names) -> Option<String> {
        let load = &self.options.load;
        let problem = if self.kind != Kind::Capacity && self.search != SearchOptions::default() {
            format!(
                "{}, {}, --growth, --precision, --step and --limit are for a capacity search",
                names.from, names.to
            )
        } else if self.kind != Kind::Pipeline && self.pipeline != PipelineOptions::default() {
            "--processors and --soak are for comparisons of the pipeline".to_owned()
        } else if self.options.upgrade_to.is_some() && !self.options.faults.is_empty() {
            format!("--upgrade-to cannot be combined with {}; a profile can have both", names.faults)
        } else if load.headroom.is_some() && load.slo.is_empty() {
            format!("--headroom needs an objective: give {}", names.slo)
        } else {
            return None;
        };
        Some(problem)
    }
}

/// A subject for each server of `--at`. Empty if the usual subjects use them all.
fn subjects_at(addresses: &[String]) -> Vec<BackendName> {
    let mut named: Vec<BackendName> = Vec::new();
    for subject in addresses.iter().filter_map(|text| text.split_once('=')?.0.parse::<BackendName>().ok()) {
        if named.iter().all(|known| known.name != subject.name) {
            named.push(subject);
        }
    }
    if named.iter().all(|subject| Backend::COMPARED.contains(&subject.backend)) { Vec::new() } else { named }
}
