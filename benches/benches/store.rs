//! One client's put and linearizable get at the leader of a store of three nodes: `cargo bench --bench store`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use criterion::{Criterion, SamplingMode, Throughput};
use queuebench_benches::{Flags, RESAMPLES};
use queuebench_kv::client::KvClient;
use queuebench_testcontainers::{Cluster, Server, StartOptions, Via, start_cluster};

const LIMIT: Duration = Duration::from_secs(30);
const KEY: &[u8] = b"bench";
static VALUE: Bytes = Bytes::from_static(&[7; 256]);

/// The nodes are this program, started again.
fn main() -> ExitCode {
    queuebench::Harness::new().host(run)
}

async fn start() -> Result<(Cluster, KvClient)> {
    let options = StartOptions {
        via: Via::Native,
        program: Some(std::env::current_exe()?),
        program_args: vec!["kvnode".to_owned()],
        ..StartOptions::default()
    };
    let cluster = start_cluster(Server::Kv, 3, &options).await?;
    let leader = cluster.leader().await.context("the store has no leader")?;
    let client = KvClient::new(&[cluster.members()[leader].address().to_owned()], LIMIT);
    client.put(KEY, VALUE.clone()).await?;
    Ok((cluster, client))
}

fn run() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let criterion =
        Criterion::default().nresamples(RESAMPLES).sample_size(20).warm_up_time(Duration::from_secs(1));
    let mut criterion = criterion.measurement_time(Duration::from_secs(3)).configure_from_args();
    let is_needed = ["store/put", "store/get"].iter().any(|name| Flags::read().runs(name));
    let store = if is_needed { Some(runtime.block_on(start())?) } else { None };
    let client = store.as_ref().map(|(_, client)| client);

    let mut group = criterion.benchmark_group("store");
    group.sampling_mode(SamplingMode::Flat).throughput(Throughput::Elements(1));
    group.bench_function("put", |bencher| {
        let client = client.expect("criterion has the same filter");
        bencher.iter(|| runtime.block_on(client.put(KEY, VALUE.clone())).expect("the store takes a put"));
    });
    group.bench_function("get", |bencher| {
        let client = client.expect("criterion has the same filter");
        bencher.iter(|| {
            let found = runtime.block_on(client.get(KEY, false)).expect("the store answers");
            found.expect("the key exists")
        });
    });
    group.finish();
    if let Some((cluster, _)) = store {
        runtime.block_on(cluster.stop(LIMIT))?;
    }
    criterion.final_summary();
    // `cargo bench` runs this bench last.
    queuebench_benches::print_page();
    Ok(())
}
