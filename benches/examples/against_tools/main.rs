//! Our queues, loaded by the harness, beside the servers' own tools: same server, rounds interleaved.
//!
//! ```text
//! cargo build --release
//! cargo queuebench up nats     # prints the address
//! cargo run --release --example against_tools -- nats 127.0.0.1:4222 [ROUNDS] [BYTES]
//! ```
//!
//! The cases are `nats`, `nats-live`, `nats-paced`, `kafka`, `kafka-paced`, `redis`, `postgres`, `rabbitmq` and `rabbitmq-go`.
//! Each module names the tools that it needs. For PostgreSQL, put the password that `up` prints into `POSTGRES_PASSWORD`.
//!
//! Ours is a whole `queuebench run` with ledger and recorder, so every message is stamped,
//! checksummed and accounted for. A round in which ours lost a message fails.

#![expect(clippy::print_stdout, reason = "a measuring program prints its table")]

use std::path::{Path, PathBuf};
use std::process::Command;

use queuebench_queue::postgres::Postgres;
use queuebench_queue::rabbitmq::Rabbitmq;
use queuebench_queue::redis::Redis;
use queuebench_reports::record::{Run, Trial};

mod batches;
mod kafka;
mod library;
mod nats;
mod paced;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), BoxError> {
    let usage = "want `nats|nats-live|nats-paced|kafka|kafka-paced|redis|postgres|rabbitmq|rabbitmq-go ADDRESS [ROUNDS] [BYTES]`";
    let mut arguments = std::env::args().skip(1);
    let case = arguments.next().ok_or(usage)?;
    let address = arguments.next().ok_or(usage)?;
    let rounds = number_or(arguments.next(), 5).ok_or(usage)?;
    let size = number_or(arguments.next(), 100).ok_or(usage)?;
    let bench = Bench { address, rounds, scratch: scratch()? };
    println!("{:<34} {:>12} {:>12} {:>6}  rounds (ours/tool)", "medians", "ours", "tool", "ratio");
    let result = match case.as_str() {
        "nats" => bench.nats(size),
        "nats-live" => bench.nats_live(size),
        "nats-paced" => bench.nats_paced(size),
        "kafka" => bench.kafka(size),
        "kafka-paced" => bench.kafka_paced(size),
        "redis" => bench.beside::<Redis>(size, Bench::redis),
        "postgres" => bench.beside::<Postgres>(size, Bench::postgres),
        "rabbitmq" => bench.beside::<Rabbitmq>(size, Bench::rabbitmq),
        "rabbitmq-go" => bench.beside::<Rabbitmq>(size, Bench::rabbitmq_go),
        _ => Err(usage.into()),
    };
    std::fs::remove_dir_all(&bench.scratch)?;
    result
}

/// `None` if the argument is there and no number.
fn number_or(argument: Option<String>, default: usize) -> Option<usize> {
    match argument {
        Some(text) => text.parse().ok(),
        None => Some(default),
    }
}

fn scratch() -> Result<PathBuf, BoxError> {
    let folder = std::env::temp_dir().join(format!("queuebench-against-tools-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}

struct Bench {
    address: String,
    rounds: usize,
    scratch: PathBuf,
}

/// One row of the table, in pairs of ours and the tool's.
#[derive(Default)]
struct Row(Vec<[f64; 2]>);

/// The figures of one run of the harness.
struct Ours {
    messages: u32,
    publish_per_s: f64,
    drain_per_s: f64,
    cpu_us_per_message: f64,
    one_at_a_time_p90_us: f64,
}

impl Bench {
    /// One trial of the harness against the same server.
    fn trial(&self, system: &str, profile: &str) -> Result<Trial, BoxError> {
        let file = self.scratch.join("profile.toml");
        std::fs::write(&file, profile)?;
        let out = self.scratch.join("runs");
        let mut run = Command::new(sibling_program("queuebench")?);
        // The server is this benchmark's own, so nothing bounds what a trial may store on it.
        run.args(["run", "--allow-harm"]).arg(format!("--at={system}={}", self.address));
        output_of(run.arg(&file).arg("--out").arg(&out))?;
        let trial = trial(&out)?;
        std::fs::remove_dir_all(&out)?;
        Ok(trial)
    }

    /// The figures of a [`profile`].
    fn ours(&self, system: &str, profile: &str) -> Result<Ours, BoxError> {
        let trial = self.trial(system, profile)?;
        let publish =
            trial.phases.iter().find(|phase| phase.name == "publish").ok_or("no phase `publish`")?;
        let single = trial.phases.iter().find(|phase| phase.name == "single").ok_or("no phase `single`")?;
        Ok(Ours {
            messages: trial.delivery.acknowledged.try_into()?,
            publish_per_s: publish.achieved_per_s,
            cpu_us_per_message: trial.resources.harness.cpu_us_per_message,
            drain_per_s: trial.backlog.as_ref().ok_or("no backlog")?.drain_per_s,
            one_at_a_time_p90_us: single.service_us.p90,
        })
    }
}

/// A program of the same build.
fn sibling_program(name: &str) -> Result<PathBuf, BoxError> {
    let me = std::env::current_exe()?;
    let program = me.ancestors().nth(2).unwrap_or(Path::new(".")).join(name);
    if program.exists() { Ok(program) } else { Err("first: cargo build --release -p queuebench".into()) }
}

/// The only trial of the only run in `out`.
fn trial(out: &Path) -> Result<Trial, BoxError> {
    let records = std::fs::read_dir(out)?.filter_map(|entry| Some(entry.ok()?.path().join("result.json")));
    let record = records.into_iter().find(|path| path.is_file()).ok_or("no record")?;
    let run: Run = serde_json::from_slice(&std::fs::read(record)?)?;
    let mut trials = run.subjects.into_iter().flat_map(|subject| subject.trials);
    Ok(trials.next().ok_or("no trial")?)
}

/// One message at a time, which also warms up; then as many as fit in flight; then the backlog is drained.
/// `consumers` says what they are until then; `workload` and `subject` hold the lines that differ.
fn profile(size: usize, in_flight: u32, consumers: &str, workload: &str, subject: &str) -> String {
    format!(
        r#"
name = "against-tools"
trials = 1
warm_up = "0s"
drain_deadline = "120s"
[workload]
payload = "{size}B"
keys = {{ kind = "none" }}
{workload}
[[phase]]
name = "single"
model = "closed"
in_flight = 1
duration = "2s"
consumers = "{consumers}"
[[phase]]
name = "publish"
model = "closed"
in_flight = {in_flight}
duration = "3s"
consumers = "{consumers}"
[[phase]]
name = "drain"
model = "open"
rate = "10/s"
duration = "1s"
{subject}
"#
    )
}

/// A tool with a timeout: a consuming tool would wait forever for a missing message.
fn tool(program: &str) -> Command {
    let mut command = Command::new("timeout");
    command.args(["120", program]);
    if let Some(password) = std::env::var_os("POSTGRES_PASSWORD") {
        command.env("PGPASSWORD", password);
    }
    command
}

/// What a program printed, if it succeeded.
fn output_of(command: &mut Command) -> Result<String, BoxError> {
    let output = command.output().map_err(|error| format!("{}: {error}", command.get_program().display()))?;
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        return Err(
            format!("{:?}: {}\n{printed}", command.get_args().collect::<Vec<_>>(), output.status).into()
        );
    }
    Ok(printed.into_owned())
}

fn own_cpu_s() -> Result<f64, BoxError> {
    Ok(queuebench_os::clock::process_cpu().as_secs_f64())
}

/// The CPU time of the programs that have ended.
fn children_cpu_s() -> Result<f64, BoxError> {
    let own = queuebench_os::process::by_pid(queuebench_os::process::own_pid());
    Ok(own
        .and_then(|own| own.cpu_of_children)
        .ok_or("only Linux tells the CPU time of ended programs")?
        .as_secs_f64())
}

impl Row {
    fn push(&mut self, ours: f64, tool: f64) {
        self.0.push([ours, tool]);
    }

    fn median(&self, value: fn(&[f64; 2]) -> f64) -> f64 {
        median(self.0.iter().map(value).collect())
    }

    fn print(&self, what: &str) {
        let rounds: Vec<String> = self.0.iter().map(|[ours, tool]| format!("{ours:.0}/{tool:.0}")).collect();
        println!(
            "{what:<34} {:>12.0} {:>12.0} {:>6.2}  {}",
            self.median(|[ours, _]| *ours),
            self.median(|[_, tool]| *tool),
            self.median(|[ours, tool]| ours / tool),
            rounds.join(" ")
        );
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}
