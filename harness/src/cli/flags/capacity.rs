//! The flags of `queuebench capacity`.

use clap::Args;
use queuebench_harness::subject::BackendName;
use queuebench_harness::units::{Rate, Span};
use queuebench_reports::gate::Slo;

use super::load::KeyFlags;
use super::recorded::Recorded;
use super::run::RunFlags;
use super::{Output, set, set_value};
use crate::run::experiment::Request;
use crate::run::experiment::capacity::SearchOptions;

/// Arguments of `queuebench capacity`.
#[derive(Debug, Args)]
pub(crate) struct Capacity {
    /// The objective, like `p99 < 100ms`; may be given more than once. Every acknowledged message must also
    /// arrive
    #[arg(long, value_name = "EXPR", required = true)]
    slo: Vec<Slo>,
    /// Systems, separated by commas [default: those of the profile, as for `run`, or else memory,nats,kafka,composite]
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    backends: Vec<BackendName>,
    /// A built-in profile or a file; the search sends its messages, at rates of its own [default: standard]
    #[arg(long, value_name = "NAME|FILE")]
    profile: Option<String>,
    #[command(flatten)]
    keys: KeyFlags<false>,
    #[command(flatten)]
    search: SearchFlags,
    #[command(flatten)]
    options: Recorded<RunFlags>,
}

impl Capacity {
    pub(super) fn fill(self, request: &mut Request) -> Output {
        request.backends = self.backends;
        request.profile = self.profile;
        request.question.slo = self.slo;
        self.keys.fill(&mut request.load);
        self.search.fill(&mut request.search);
        self.options.fill(request)
    }
}

#[derive(Debug, Args)]
pub(super) struct SearchFlags {
    /// The first rate to try [default: 1k/s; for a service, at most the profile's lowest constant rate]
    #[arg(long, value_name = "RATE")]
    from: Option<Rate>,
    /// The highest rate to try
    #[arg(long, value_name = "RATE", default_value = "2M/s")]
    to: Option<Rate>,
    /// Factor by which the rate grows while the objective is met
    #[arg(long, value_name = "FACTOR", default_value = "2")]
    growth: Option<f64>,
    /// Length of a trial's measured phase; extended at low rates, so that there are samples beyond the objective's
    /// percentile [default: 3s; for a service 10s, or 20s if only its commits show its progress]
    #[arg(long, value_name = "SPAN", conflicts_with = "duration")]
    step: Option<Span>,
    /// Time limit of the whole search; the rate found by then is still confirmed
    #[arg(long, value_name = "SPAN", default_value = "15m")]
    limit: Option<Span>,
}

impl SearchFlags {
    pub(super) fn fill(self, search: &mut SearchOptions) {
        set(&mut search.from, self.from);
        set_value(&mut search.to, self.to);
        set_value(&mut search.growth, self.growth);
        set(&mut search.step, self.step);
        set_value(&mut search.limit, self.limit);
    }
}
