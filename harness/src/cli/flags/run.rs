//! The flags that all kinds of run share.

use std::path::PathBuf;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use queuebench_harness::units::Span;
use queuebench_reports::run::parse_name;

use super::placement::PlacementFlags;
use super::recorded::Recorded;
use super::servers::{ServerFlags, ViaArg};
use super::{Output, set, set_value};
use crate::metrics::parse_address;
use crate::run::experiment::assignment::Assignment;
use crate::run::experiment::gate_options::GateOptions;
use crate::run::experiment::scenario::Scenario;
use crate::run::experiment::{RUNS_FOLDER, Request, input_hashes};

/// Flags shared by `compare`, `run` and `capacity`.
#[derive(Debug, Args)]
pub(crate) struct RunFlags {
    /// A soak test: add one trial of this length for each system. After a curve, that trial runs at the highest rate that
    /// the system kept up with. 0s skips it [default: 1m to 2m for --slo on servers that the run starts, unless --trials
    /// or --duration is given]
    #[arg(long, value_name = "SPAN")]
    hold: Option<Span>,
    /// Also measure each system at rising rates until it falls behind, and draw p95 against throughput [default: for
    /// queues and pipelines on servers that the run starts, unless you choose the profile, rate, length, objective or a fault]
    #[arg(long, overrides_with = "no_curve")]
    curve: bool,
    /// Leave the curve out
    #[arg(long, overrides_with = "curve")]
    no_curve: bool,
    /// Inject this fault during the longest measured phase, instead of the profile's faults; several, separated by
    /// commas, follow one another
    #[arg(long, value_enum, value_delimiter = ',', value_name = "NAME")]
    faults: Vec<Scenario>,
    /// Upgrade the servers to this release under load, one member after the other, instead of the profile's faults. Like
    /// `2.12.1` or `valkey@9.1`; an older one is a rollback
    #[arg(long, value_name = "VERSION", conflicts_with = "faults")]
    upgrade_to: Option<String>,
    /// Set a key of the profile or of a system, like `kafka.linger_ms=0`; it takes the keys of --sweep. May be given more than once
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Vary a key, like `consumers=1..8`; it may be a system's, like `kafka.linger_ms=0,5`. May be given twice
    #[arg(long, value_name = "KEY=VALUES")]
    sweep: Vec<String>,
    /// Print the plan and start nothing; with `--on kubernetes`, print the Job
    #[arg(long)]
    dry_run: bool,
    /// Allow what can run code: a profile's `program`, `image`, `backend = "program"` or plugin of Kafka's client, a
    /// `server_file`, and text in `server_settings`
    #[arg(long)]
    allow_programs: bool,
    /// How servers may be started
    #[arg(long, value_enum, default_value = "auto")]
    via: Option<ViaArg>,
    /// How precisely to locate the highest rate [default: 5 for `capacity` and for a service. Otherwise 20 for the headroom,
    /// and a curve ends at one of its steps]
    #[arg(long, value_name = "PERCENT")]
    precision: Option<f64>,
    #[command(flatten)]
    place: ServerFlags,
    /// Seed for payloads, keys, arrivals and trial order
    #[arg(long, default_value = "1")]
    seed: Option<u64>,
    /// Systems and servers of a built-in list that must start, separated by commas, or `all`. Those that you name always
    /// must. Defaults to the entries of QUEUEBENCH_REQUIRE that this run uses
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    require: Vec<String>,
    /// Name the run in its title, in `runs` and in comparisons, like `main`
    #[arg(long, value_name = "TEXT", value_parser = parse_name)]
    name: Option<String>,
    /// Where run folders go
    #[arg(long, value_name = "DIR", default_value = RUNS_FOLDER)]
    out: Option<PathBuf>,
    /// Copy the message, payload and trace files into the run's folder, with their modes. Without it, the folder has only
    /// their names and hashes
    #[arg(long)]
    keep_inputs: bool,
    /// Refuse a message, payload or trace file unless its SHA-256 begins with one of these. The command in a report has
    /// them, so that it repeats the same load. May be given more than once
    #[arg(long, value_name = "HEX", value_parser = input_hashes::parse)]
    input_hash: Vec<String>,
    /// Print the record's summary as JSON, and nothing else, on standard output
    #[arg(long)]
    json: bool,
    /// Serve counts and latencies to Prometheus while the load runs, on an address of this machine like `127.0.0.1:9464`
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    metrics: Option<String>,
    #[command(flatten)]
    gates: GateFlags,
    #[command(flatten)]
    placement: PlacementFlags,
}

impl Recorded<RunFlags> {
    pub(super) fn fill(self, request: &mut Request) -> Output {
        let flags = self.record_in(&mut request.flags);

        request.load.set.extend(flags.set.iter().map(|word| Assignment::from_set(word)));
        request.load.sweep.extend(flags.sweep);
        request.load.faults.extend(flags.faults);
        set(&mut request.load.upgrade_to, flags.upgrade_to);

        set(&mut request.question.hold, flags.hold);
        set(&mut request.question.precision, flags.precision);
        if flags.curve || flags.no_curve {
            request.question.curve = Some(flags.curve);
        }

        set_value(&mut request.servers.sources.via, flags.via.map(Into::into));
        flags.place.fill(&mut request.servers);
        flags.gates.fill(&mut request.gates);
        flags.placement.fill(&mut request.placement);

        request.allow_programs |= flags.allow_programs;
        request.keep_inputs |= flags.keep_inputs;
        request.input_hashes.extend(flags.input_hash);
        request.require.extend(flags.require);
        set_value(&mut request.seed, flags.seed);
        set(&mut request.name, flags.name);
        set_value(&mut request.out, flags.out);
        set(&mut request.metrics, flags.metrics);
        Output { dry_run: flags.dry_run, json: flags.json }
    }
}

/// Conditions on a run.
#[derive(Debug, Args)]
pub(crate) struct GateFlags {
    /// A condition like `p95 < 5ms` or `kafka.steady.p95 < 5ms`; may be given more than once. Exit code 3 when one fails
    #[arg(long = "gate", value_name = "EXPR")]
    gates: Vec<String>,
    /// An earlier run to compare with, in the summary and in gates like `p95 <= 1.1x baseline`
    #[arg(long, value_name = "RUN")]
    baseline: Option<PathBuf>,
    /// Accept a baseline with a different load, machine or durability
    #[arg(long)]
    any_baseline: bool,
    /// Fail a gate for which the run is too coarse, such as an undecided one against a baseline
    #[arg(long)]
    strict: bool,
}

impl GateFlags {
    pub(crate) fn fill(self, gates: &mut GateOptions) {
        set(&mut gates.baseline, self.baseline);
        gates.gates.extend(self.gates);
        gates.any_baseline |= self.any_baseline;
        gates.strict |= self.strict;
    }
}

impl ValueEnum for Scenario {
    fn value_variants<'a>() -> &'a [Self] {
        Self::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = self.words();
        Some(PossibleValue::new(name).help(help))
    }
}
