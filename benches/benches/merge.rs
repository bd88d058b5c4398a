//! Time and memory of merging generated shard results: `cargo bench --bench merge`.
//!
//! Each message goes to a random consumer of any shard, which is the worst case for the ledger. Each merge runs in a
//! process of its own, so that the peak memory is the merge's alone.
#![expect(clippy::print_stdout, reason = "a program for a terminal")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use queuebench::internal::merge::Merged;
use queuebench::internal::shard::{self, ShardOutput};
use queuebench::queue::Queue as _;
use queuebench_harness::ledger::{ConsumerLedger, Ledger, ProducerLedger};
use queuebench_harness::plan::{Plan, Shard, mix};
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::null::Null;
use queuebench_harness::trial::{self, TrialConfig};
use queuebench_model::Durability;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Producers of a shard, and its consumers.
const CLIENTS: u16 = 2;
/// 64 shards send 60 million messages.
const MESSAGES_PER_PRODUCER: u64 = 468_750;
/// A trial of this gives every shard its histograms and windows.
const PROFILE: &str = "name = 'merge'\nwindow = '100ms'\nworkload.payload = '128B'\n\
    phase = [{ name = 'steady', model = 'open', rate = '10k/s', duration = '3s' }]";

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--merge", folders @ ..] => measure(&folders.iter().map(PathBuf::from).collect::<Vec<_>>()),
        _ if queuebench_benches::Flags::read().select("merge") => table(),
        _ => Ok(()),
    }
}

fn table() -> Result {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("merge");
    let program = std::env::current_exe()?;
    sample(&folder)?;
    println!("shards  messages  files, MB  seconds  ms a shard  peak memory, MB");
    for of in [8, 16, 32, 64] {
        let folders =
            (0..of).map(|index| generate(&folder, Shard { index, of })).collect::<Result<Vec<_>>>()?;
        assert!(Command::new(&program).arg("--merge").args(folders).status()?.success());
    }
    Ok(std::fs::remove_dir_all(folder)?)
}

/// Runs one short trial, and writes its result as a shard does.
fn sample(folder: &Path) -> Result {
    let spec = TrialConfig::standalone("null", Profile::parse(PROFILE, "merge")?);
    let plan = Arc::new(Plan::new(&spec.profile, spec.seed, spec.shard)?);
    let queue = Arc::new(Null::default());
    let promise = Ledger::promise_to(spec.profile.workload.has_keys(), queue.promise());
    let measurement = trial::run(&[queue], &plan, &spec, &Default::default(), &mut |_| {})?;
    let (output, histograms) = ShardOutput::new(&spec, measurement, Durability::Volatile);
    Ok(shard::write(folder, ShardOutput { promise: Some(promise), groups: 1, ..output }, &histograms)?)
}

/// Writes a copy of the result in `sample` with the ledger of `shard`, and returns its folder.
fn generate(sample: &Path, shard: Shard) -> Result<PathBuf> {
    let all = shard.of * CLIENTS;
    let mut ledger = Ledger::default();
    for client in shard.index * CLIENTS..(shard.index + 1) * CLIENTS {
        let mut producer = ProducerLedger::default();
        producer.set_attempted(MESSAGES_PER_PRODUCER);
        for sequence in 0..MESSAGES_PER_PRODUCER {
            producer.acknowledge(sequence);
        }
        ledger.producers.insert(client, producer);

        // Each round of `all` messages is dealt to the consumers, beginning at a random one.
        let mut consumer = ConsumerLedger::new(0, all, 1);
        let round = u64::from(all);
        for sender in 0..all {
            for first in (0..MESSAGES_PER_PRODUCER).step_by(all.into()) {
                let sequence = first + (mix(sender.into(), first) % round + u64::from(client)) % round;
                if sequence < MESSAGES_PER_PRODUCER {
                    consumer.receive(sender, 0, sequence, || false);
                }
            }
        }
        ledger.consumers.push(consumer);
    }
    let (mut result, histograms) = shard::read(sample)?;
    result.shard = shard;
    result.ledger = ledger;
    let folder = sample.join(shard.index.to_string());
    shard::write(&folder, result, &histograms)?;
    Ok(folder)
}

fn measure(folders: &[PathBuf]) -> Result {
    let begun = Instant::now();
    let delivery = Merged::from_folders(folders)?.result.trial.delivery;
    let seconds = begun.elapsed().as_secs_f64();
    let shards = folders.len() as u64;
    let messages = shards * u64::from(CLIENTS) * MESSAGES_PER_PRODUCER;
    assert_eq!((delivery.received, delivery.lost, delivery.duplicated), (messages, 0, 0));

    let mut file_bytes = 0;
    for folder in folders {
        file_bytes += folder.join(shard::RECORD_FILE).metadata()?.len();
    }
    let files_mb = file_bytes / 1_000_000;
    let peak_bytes = queuebench_os::process::own_peak_bytes().ok_or("the peak of memory is unknown")?;
    let each_ms = seconds * 1e3 / shards as f64;
    let peak_mb = peak_bytes / 1_000_000;
    println!("{shards:6}  {messages:8}  {files_mb:9}  {seconds:7.2}  {each_ms:10.0}  {peak_mb:15}");
    Ok(())
}
