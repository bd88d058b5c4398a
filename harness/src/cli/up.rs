//! `queuebench up`: runs one system's servers until Ctrl-C. It prints what `--at` needs to reach each.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use queuebench_harness::subject::BackendName;
use queuebench_testcontainers::{Extension, Needs, Running, Server, StartOptions, start, start_cluster};

use super::flags::{DurabilityArg, ViaArg};
use super::{print, stop_on_signal};
use crate::exit::Exit;
use crate::program::{runtime, with_own_program};
use crate::run::experiment::{Usage, targets};
use crate::ui::{Ui, say, server_line};

/// The default number of members.
const NODES: u8 = 3;
/// How long servers may take to stop.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// One system's servers.
#[derive(Debug, Args)]
pub(super) struct Up {
    /// A queue with a server, or kv, etcd or cluster
    subject: BackendName,
    /// How servers may be started
    #[arg(long, value_enum, default_value = "auto")]
    via: ViaArg,
    /// What an acknowledgement must survive [default: process-crash; for postgres, power-loss]
    #[arg(long, value_enum, value_name = "CLASS")]
    durability: Option<DurabilityArg>,
    /// The client port, for a system with one server; defaults to a free port
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Members of a store or a cluster [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Option<u8>,
    /// Where the servers keep their data while they run [default: the temporary folder; /var/tmp if that is in memory]
    #[arg(long, value_name = "DIR", env = "QUEUEBENCH_DATA_DIR", hide_env_values = true, value_parser = crate::run::experiment::servers::data_dir)]
    data_dir: Option<PathBuf>,
}

impl Up {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let subject = self.subject.backend;
        if matches!(self.durability, Some(DurabilityArg::NodeLoss)) {
            bail!(Usage::new("--durability node-loss needs replicas, and `up` starts single brokers"));
        }
        let members =
            Server::ALL.into_iter().find(|server| server.has_members() && server.name() == subject.name());
        if members.is_none() && self.nodes.is_some() {
            bail!(Usage::new(format!("{subject} has no members: --nodes applies to stores and clusters")));
        }
        let servers = subject.server_kinds();
        if self.subject.name.contains('+') {
            bail!(Usage::new(format!("{} is a dual write: start each child by itself", self.subject.name)));
        }
        if self.port.is_some() && servers.len() > 1 {
            let names = servers.iter().map(|server| server.name()).collect::<Vec<_>>().join(" and ");
            bail!(Usage::new(format!(
                "--port applies to a single server, but {subject} has {names}: start each by itself"
            )));
        }
        if let Some(line) = targets::line_of_unused_variables(servers) {
            say(&line);
        }
        match members {
            Some(_) if self.port.is_some() => {
                bail!(Usage::new("--port applies to a single server; each member gets a free port"))
            }
            Some(backend) => {
                crate::own_servers::require([subject])?;
                runtime()?.block_on(self.run_members(backend))
            }
            None if servers.is_empty() => {
                print(&format!("{subject} needs no server"));
                Ok(Exit::Done)
            }
            None => runtime()?.block_on(self.run_servers()),
        }
    }

    /// The variables give the image of the usual release, which must not stand in for another.
    fn options(&self, backend: Server) -> StartOptions {
        if self.subject.setup().names_release() {
            StartOptions::default()
        } else {
            StartOptions::from_env(backend)
        }
    }

    fn needs(&self) -> Needs {
        Needs { data_root: self.data_dir.clone(), setup: self.subject.setup(), ..Needs::default() }
    }

    /// Runs a store or a cluster and prints one member address per line.
    async fn run_members(self, backend: Server) -> anyhow::Result<Exit> {
        let ui = Ui::detect();
        let stop = stop_on_signal();
        let nodes = usize::from(self.nodes.unwrap_or(NODES));
        let step = ui.step(&format!("starting {nodes} nodes of {}", backend.name()));
        let options = StartOptions {
            via: self.via.into(),
            progress: step.progress(),
            needs: self.needs(),
            ..with_own_program(backend, self.options(backend))
        };
        let started = tokio::select! {
            started = start_cluster(backend, nodes, &options) => started,
            () = stop.cancelled() => return Ok(Exit::Interrupted),
        };
        let cluster = match started {
            Ok(cluster) => cluster,
            Err(error) => {
                step.fail(&error.to_string());
                return Ok(Exit::Missing);
            }
        };
        step.done(&server_line(&cluster.members()[0]));
        for member in cluster.members() {
            print(&format!("{} {}", backend.name(), member.address()));
        }
        say("running; Ctrl-C stops");
        stop.cancelled().await;
        cluster.stop(STOP_DEADLINE).await?;
        Ok(Exit::Done)
    }

    async fn run_servers(self) -> anyhow::Result<Exit> {
        let ui = Ui::detect();
        let stop = stop_on_signal();
        let mut running: Vec<Running> = Vec::new();
        let mut has_failed = false;
        for &backend in self.subject.backend.server_kinds() {
            let step = ui.step(&format!("starting {}", backend.name()));
            let options = StartOptions {
                via: self.via.into(),
                durability: self.durability.map_or(backend.default_durability(), Into::into),
                port: self.port,
                progress: step.progress(),
                needs: self.needs(),
                ..self.options(backend)
            };
            let starting = async {
                let server = start(backend, options.clone()).await?;
                Extension::install_all(&[&self.subject.name], &server, &options).await.map(|()| server)
            };
            let started = tokio::select! {
                started = starting => started,
                () = stop.cancelled() => break,
            };
            match started {
                Ok(server) => {
                    step.done(&server_line(&server));
                    print(&format!("{} {}", backend.name(), server.address_with_login()));
                    running.push(server);
                }
                Err(error) => {
                    step.fail(&error.to_string());
                    has_failed = true;
                    break;
                }
            }
        }
        let is_interrupted = stop.is_cancelled();
        if !has_failed && !is_interrupted {
            say("running; Ctrl-C stops");
            stop.cancelled().await;
        }
        for server in &running {
            server.stop(STOP_DEADLINE).await?;
        }
        Ok(match has_failed {
            _ if is_interrupted => Exit::Interrupted,
            true => Exit::Missing,
            false => Exit::Done,
        })
    }
}
