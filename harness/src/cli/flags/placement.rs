//! The flags that choose the machines which generate the load.

use std::path::PathBuf;

use clap::Args;
use queuebench_harness::units::Span;

use super::set;
use crate::run::experiment::placement::{On, PlacementOptions, parse_on};

#[derive(Debug, Args)]
pub(crate) struct PlacementFlags {
    /// Work from the pods of a Job, or from these hosts. Servers need --at, with an address that those reach
    #[arg(long, value_name = "kubernetes|ssh:HOST,HOST", value_parser = parse_on)]
    on: Option<On>,
    /// The pods' image, with the same version of queuebench [default: for the program of a release, that release's]
    #[arg(long, requires = "on")]
    image: Option<String>,
    /// The Kubernetes context [default: kubectl's]
    #[arg(long, value_name = "NAME", requires = "on")]
    context: Option<String>,
    /// The Job's namespace [default: the context's]
    #[arg(long, value_name = "NAME", requires = "on")]
    namespace: Option<String>,
    /// A Secret whose keys become the pods' variables, such as KAFKA_SASL_PASSWORD; may be given more than once
    #[arg(long, value_name = "NAME", requires = "on")]
    secret: Vec<String>,
    /// A pod's `metadata` and `spec` in YAML or JSON, merged over queuebench's; the container is named `shard`
    #[arg(long, value_name = "FILE", requires = "on")]
    pod_template: Option<PathBuf>,
    /// How long pods may take to start [default: 2m]
    #[arg(long, value_name = "SPAN", requires = "on")]
    start_timeout: Option<Span>,
    /// How long the load of one shard goes on if this machine is cut off or killed; shorten it in a CI [default: 2m]
    #[arg(long, value_name = "SPAN", requires = "on")]
    runner_timeout: Option<Span>,
    /// The configuration file of ssh [default: ssh's]
    #[arg(long, value_name = "FILE", requires = "on")]
    ssh_config: Option<PathBuf>,
    /// The program in the image or on the hosts [default: queuebench]
    #[arg(long, value_name = "PATH", requires = "on")]
    remote_program: Option<String>,
    /// Warn if the shards' clocks are more uncertain than this [default: a tenth of the median latency]
    #[arg(long, value_name = "SPAN", requires = "on")]
    clock_tolerance: Option<Span>,
}

impl PlacementFlags {
    pub(crate) fn fill(self, placement: &mut PlacementOptions) {
        set(&mut placement.on, self.on);
        set(&mut placement.image, self.image);
        set(&mut placement.context, self.context);
        set(&mut placement.namespace, self.namespace);
        set(&mut placement.pod_template, self.pod_template);
        set(&mut placement.start_timeout, self.start_timeout);
        set(&mut placement.runner_timeout, self.runner_timeout);
        set(&mut placement.ssh_config, self.ssh_config);
        set(&mut placement.remote_program, self.remote_program);
        set(&mut placement.clock_tolerance, self.clock_tolerance);
        placement.secret.extend(self.secret);
    }
}
