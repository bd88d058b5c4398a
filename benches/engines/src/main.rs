//! Compares our Raft log and key-value state with crates that could replace them. Prints the tables of decisions 0011
//! and 0012.
//!
//!     just engines logs
//!     just engines states
//!
//! Every trial runs in its own processes, the engines alternate, and each figure is the median of the rounds. Use an
//! idle machine, and a real disk under this program's folder or `--dir`.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    sync::LazyLock,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum};

mod logs;
mod states;

/// Bytes of a value.
const VALUE_BYTES: usize = 256;

/// A trial's measurements, by name.
type Figures = Vec<(String, f64)>;

#[derive(Parser)]
#[command(about, long_about = None)]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Compares Raft logs: raft::log, raft-log, raft-engine, and bare writes to a file.
    Logs {
        #[command(flatten)]
        how: How,
    },
    /// Compares key-value states: ours in memory, fjall, redb.
    States {
        #[command(flatten)]
        how: How,
        /// Numbers of keys, one table each.
        #[arg(long, value_delimiter = ',', default_values_t = [100_000, 1_000_000])]
        keys: Vec<u64>,
    },
    /// One trial, in this process.
    #[command(hide = true)]
    Trial { part: Part, engine: usize, dir: PathBuf, seconds: f64, keys: u64 },
}

#[derive(Args)]
struct How {
    /// Trials per engine.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How long each rate is measured.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The folder for temporary files.
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// Which process of a trial.
#[derive(Clone, Copy, ValueEnum)]
enum Part {
    Log,
    Fill,
    Serve,
}

fn main() -> Result<()> {
    match Cli::parse().task {
        Task::Logs { how } => compare_logs(&how),
        Task::States { how, keys } => keys.into_iter().try_for_each(|keys| compare_states(&how, keys)),
        Task::Trial { part, engine, dir, seconds, keys } => {
            let lasts = Duration::from_secs_f64(seconds);
            let figures = match part {
                Part::Log => logs::ENGINES[engine].1(&dir, lasts),
                Part::Fill => states::ENGINES[engine].1(&dir, lasts, keys),
                Part::Serve => states::ENGINES[engine].2(&dir, lasts, keys),
            };
            figures?.iter().for_each(|(name, figure)| println!("{name} {figure}"));
            Ok(())
        }
    }
}

fn compare_logs(how: &How) -> Result<()> {
    let names = logs::ENGINES.map(|(name, _)| name);
    let seen = Seen::by_trials(how, &names, &[Part::Log], 0)?;
    let batches = logs::BATCHES.map(|batch| format!("entries/s, {batch} a batch"));
    let reopened = rounded(logs::REOPENED as f64);
    println!("| | {} | opens {reopened} entries in | and reads them in |", batches.join(" | "));
    println!("|---|{}", "---|".repeat(batches.len() + 2));
    let bare = logs::BATCHES.map(|batch| rounded(seen.median(None, &format!("bare/{batch}"))));
    println!("| write and `fdatasync` | {} | | |", bare.join(" | "));
    for (engine, name) in names.iter().enumerate() {
        let median = |figure: &str| seen.median(Some(engine), figure);
        let rates = logs::BATCHES.map(|batch| {
            let rate = rounded(median(&format!("append/{batch}")));
            format!("{rate} ({:.2})", median(&format!("ratio/{batch}")))
        });
        let (open, read) = (median("open_ms"), median("read_ms"));
        println!("| `{name}` | {} | {open:.0} ms | {read:.0} ms |", rates.join(" | "));
    }
    Ok(())
}

fn compare_states(how: &How, keys: u64) -> Result<()> {
    let names = states::ENGINES.map(|(name, ..)| name);
    let seen = Seen::by_trials(how, &names, &[Part::Fill, Part::Serve], keys)?;
    let batches = states::BATCHES.map(|batch| format!("puts/s, {batch} a batch"));
    println!(
        "| {} keys | {} | gets/s | restart | on disk | resident |",
        rounded(keys as f64),
        batches.join(" | ")
    );
    println!("|---|{}", "---|".repeat(batches.len() + 4));
    for (engine, name) in names.iter().enumerate() {
        let median = |figure: &str| seen.median(Some(engine), figure);
        let puts = states::BATCHES.map(|batch| rounded(median(&format!("puts/{batch}"))));
        let (gets, restart) = (rounded(median("gets")), median("restart_ms"));
        let (disk, memory) = (median("disk_mb"), median("memory_mb"));
        let puts = puts.join(" | ");
        println!("| {name} | {puts} | {gets} | {restart:.0} ms | {disk:.0} MB | {memory:.0} MB |");
    }
    println!();
    Ok(())
}

/// The results of all trials: engine index, name and value.
struct Seen(Vec<(usize, String, f64)>);

impl Seen {
    /// Runs the engines in turn, starting with a different one in each round.
    fn by_trials(how: &How, names: &[&str], parts: &[Part], keys: u64) -> Result<Self> {
        let program = std::env::current_exe()?;
        let place = how.dir.as_deref().or(program.parent()).context("no folder for the files")?;
        let mut seen = Vec::new();
        for round in 0..how.rounds {
            for engine in (0..names.len()).map(|turn| (round + turn) % names.len()) {
                eprintln!("round {} of {}: {}", round + 1, how.rounds, names[engine]);
                let dir = tempfile::Builder::new().prefix("engines-").tempdir_in(place)?;
                // Flush the previous trial's dirty pages, so that they are not written during this one.
                ensure!(Command::new("sync").status()?.success(), "sync failed");
                for part in parts {
                    let part = part.to_possible_value().context("a part without a name")?;
                    let trial = Command::new(&program)
                        .args(["trial", part.get_name(), &engine.to_string()])
                        .arg(dir.path())
                        .args([how.seconds.to_string(), keys.to_string()])
                        .stderr(Stdio::inherit())
                        .output()?;
                    ensure!(
                        trial.status.success(),
                        "the trial of {} ended with {}",
                        names[engine],
                        trial.status
                    );
                    for line in String::from_utf8(trial.stdout)?.lines() {
                        let (name, figure) = line.split_once(' ').context("a line without a figure")?;
                        seen.push((engine, name.to_owned(), figure.parse()?));
                    }
                }
            }
        }
        Ok(Self(seen))
    }

    /// The median for one engine, or over all.
    fn median(&self, engine: Option<usize>, name: &str) -> f64 {
        let wanted =
            self.0.iter().filter(|seen| engine.is_none_or(|engine| engine == seen.0) && seen.1 == name);
        let mut figures: Vec<_> = wanted.map(|seen| seen.2).collect();
        figures.sort_by(f64::total_cmp);
        let middle = |at: usize| figures.get(at / 2).copied().unwrap_or(f64::NAN);
        (middle(figures.len().saturating_sub(1)) + middle(figures.len())) / 2.0
    }
}

/// Formats with three significant digits and thousands separators.
fn rounded(figure: f64) -> String {
    let unit = 10f64.powf((figure.log10().floor() - 2.0).max(0.0));
    let digits = format!("{:.0}", (figure / unit).round() * unit);
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// The value with this number: bytes that do not compress.
fn value(number: u64) -> &'static [u8] {
    static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut state = 1u64;
        let words = std::iter::repeat_with(|| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()
        });
        words.take(8192).flatten().collect()
    });
    let from = usize::try_from(number.wrapping_mul(4001) % 65_280).unwrap_or(0);
    &POOL[from..from + VALUE_BYTES]
}
