//! The commands that measure.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use queuebench_harness::subject::BackendName;

use super::capacity::Capacity;
use super::load::LoadFlags;
use super::recorded::Recorded;
use super::run::RunFlags;
use super::service::ServiceFlags;
use super::{Output, set};
use crate::run::experiment::pipeline::PipelineOptions;
use crate::run::experiment::{Kind, Request};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Compare systems of one kind under the same load
    #[command(subcommand)]
    Compare(Compare),
    /// Run a profile on the systems that it names
    Run {
        /// A built-in profile or a file; also an OpenMessaging workload (.yaml) or k6 options (.json)
        file: PathBuf,
        #[command(flatten)]
        options: Recorded<RunFlags>,
        #[command(flatten)]
        load: LoadFlags,
    },
    /// Load your own service through its broker or its URL
    Load {
        #[command(flatten)]
        service: Box<ServiceFlags>,
        /// A built-in profile or a file, whose phases replace --rate and --duration
        #[arg(long, value_name = "NAME|FILE")]
        profile: Option<String>,
        #[command(flatten)]
        options: Recorded<RunFlags>,
        #[command(flatten)]
        load: LoadFlags,
    },
    /// Find the highest rate that meets an objective
    Capacity(Capacity),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Compare {
    /// Message queues: memory, nats, kafka, composite, postgres, pgmq, rabbitmq, redis
    Queues {
        /// Systems, separated by commas; `redis+kafka` is a dual write [default: memory,nats,kafka,composite; the servers of
        /// --at if one is not among those]
        ///
        /// The queues are memory, null, nats, kafka, composite, redis, valkey, postgres, postgres-stock, pgmq and rabbitmq.
        /// Behind queuebench's pipeline, they are pipeline-memory, pipeline-nats, pipeline-kafka and pipeline-composite.
        /// `queuebench backends` says which can start here.
        #[arg(long, value_delimiter = ',', value_name = "LIST")]
        backends: Vec<BackendName>,
        /// A built-in profile or a file [default: standard; steady with --rate; jobs with --work alone]
        #[arg(long, value_name = "NAME|FILE")]
        profile: Option<String>,
        #[command(flatten)]
        options: Recorded<RunFlags>,
        #[command(flatten)]
        load: LoadFlags,
    },
    /// The HTTP pipeline (gateway, ingest, processor) over each queue
    Pipeline {
        /// Queues to run the pipeline over, separated by commas
        #[arg(
            long,
            value_delimiter = ',',
            value_name = "LIST",
            default_value = "memory,nats,kafka,composite"
        )]
        backends: Vec<BackendName>,
        /// A built-in profile or a file [default: pipeline; pipeline-steady with --rate]
        #[arg(long, value_name = "NAME|FILE")]
        profile: Option<String>,
        #[command(flatten)]
        shape: PipelineFlags,
        #[command(flatten)]
        options: Recorded<RunFlags>,
        #[command(flatten)]
        load: LoadFlags,
    },
    /// Key-value stores: queuebench's and etcd, with three members unless --replicas is given
    Kv {
        /// Systems, separated by commas
        #[arg(long, value_delimiter = ',', value_name = "LIST", default_value = "kv,etcd")]
        backends: Vec<BackendName>,
        /// A built-in profile or a file [default: kv; kv-steady with --rate]
        #[arg(long, value_name = "NAME|FILE")]
        profile: Option<String>,
        #[command(flatten)]
        options: Recorded<RunFlags>,
        #[command(flatten)]
        load: LoadFlags,
    },
}

impl Command {
    pub(crate) fn into_request(self) -> (Request, Output) {
        let usual = Request::default();
        match self {
            Self::Compare(Compare::Queues { backends, profile, options, load }) => {
                with_shared_flags(Request { kind: Kind::Queues, backends, profile, ..usual }, options, load)
            }
            Self::Compare(Compare::Pipeline { backends, profile, shape, options, load }) => {
                let mut request = Request { kind: Kind::Pipeline, backends, profile, ..usual };
                shape.fill(&mut request.pipeline);
                with_shared_flags(request, options, load)
            }
            Self::Compare(Compare::Kv { backends, profile, options, load }) => {
                with_shared_flags(Request { kind: Kind::Stores, backends, profile, ..usual }, options, load)
            }
            Self::Run { file, options, load } => {
                let profile = Some(file.display().to_string());
                with_shared_flags(Request { kind: Kind::Profile, profile, ..usual }, options, load)
            }
            Self::Load { service, profile, options, load } => {
                let service = service.into_options();
                with_shared_flags(Request { kind: Kind::Service, service, profile, ..usual }, options, load)
            }
            Self::Capacity(capacity) => {
                let mut request = Request { kind: Kind::Capacity, ..usual };
                let output = capacity.fill(&mut request);
                (request, output)
            }
        }
    }
}

fn with_shared_flags(
    mut request: Request,
    options: Recorded<RunFlags>,
    load: LoadFlags,
) -> (Request, Output) {
    load.fill(&mut request);
    let output = options.fill(&mut request);
    (request, output)
}

/// The pipeline's processor counts and soak duration.
#[derive(Debug, Args)]
pub(crate) struct PipelineFlags {
    /// Processors that share the work; several counts, separated by commas, are compared
    #[arg(long, value_delimiter = ',', value_name = "LIST", value_parser = clap::value_parser!(u16).range(1..=64))]
    processors: Vec<u16>,
    /// Run a steady load for this many minutes. The run fails if memory, tasks or open files grow (exit code 3) or
    /// messages are lost (4)
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["profile", "duration"],
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    soak: Option<u64>,
}

impl PipelineFlags {
    pub(crate) fn fill(self, pipeline: &mut PipelineOptions) {
        set(&mut pipeline.soak, self.soak);
        pipeline.processors.extend(self.processors);
    }
}
