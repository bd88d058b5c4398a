//! Builds or pulls the servers that a machine does not have yet, side by side. Those that are ready start and warm up
//! meanwhile. Nothing is measured until the last build has ended.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use queuebench_harness::subject::SubjectRequest;
use queuebench_testcontainers::Server;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::benchmark::Benchmark;
use super::{Testbed, external, warm_up};

/// How often the runner looks for a subject whose servers are built. With all servers cached, no poll takes place.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Builds or pulls the missing servers of all benchmarks. With `starts_early`, each benchmark starts and warms up as
/// soon as its own servers are built. A build that fails is remembered, and reported when its subject is admitted.
pub(crate) async fn prepare(testbed: &mut Testbed, benchmarks: &[Benchmark], starts_early: bool) {
    // Load machines use only servers that run already.
    if testbed.machines.is_some() {
        return;
    }
    // A build can be silent for minutes.
    let _heartbeat = testbed.ui.heartbeat("preparing the servers");
    let subjects: Vec<_> = benchmarks.iter().map(|benchmark| benchmark.request.clone()).collect();
    // Decide first which servers run in containers and which as child processes, since that decides what to fetch.
    testbed.servers.choose_store_via(&subjects).await;
    Box::pin(testbed.servers.choose_upgrade_via(benchmarks)).await;
    // A requested version that cannot be obtained ends the run, so nothing else needs to be built.
    if !Box::pin(testbed.servers.obtain_releases(&subjects)).await {
        return;
    }

    let builds = testbed.servers.builds(&subjects);
    let stop = testbed.stop.clone();
    let progress = BuildProgress::default();
    let building = async {
        let builds = builds.into_iter().map(async |build| {
            let server = build.await?;
            progress.built.borrow_mut().push(server);
            Ok(())
        });
        let results = stop.run_until_cancelled(join_all(builds)).await.unwrap_or_default();
        progress.has_ended.cancel();
        results.into_iter().filter_map(Result::err)
    };
    let early_benchmarks = if starts_early { benchmarks } else { &[] };
    let loading = Box::pin(warm_up_while_building(testbed, early_benchmarks, &subjects, &progress));
    let (failures, ()) = join(building, loading).await;
    testbed.servers.record_failures(failures);
}

#[derive(Default)]
struct BuildProgress {
    /// The kinds of servers that are ready to start.
    built: RefCell<Vec<Server>>,
    /// Cancelled when the last build has ended.
    has_ended: CancellationToken,
}

impl BuildProgress {
    fn has_servers_of(&self, benchmark: &Benchmark) -> bool {
        let built = self.built.borrow();
        benchmark.request.backend.server_kinds().iter().all(|server| built.contains(server))
    }
}

/// Starts and warms up one benchmark after another, each once its servers are built. Returns after the last build.
async fn warm_up_while_building(
    testbed: &mut Testbed,
    benchmarks: &[Benchmark],
    subjects: &[SubjectRequest],
    progress: &BuildProgress,
) {
    let mut waiting: Vec<_> =
        benchmarks.iter().filter(|benchmark| !benchmark.request.backend.server_kinds().is_empty()).collect();
    while progress.has_ended.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        let Some(index) = waiting.iter().position(|benchmark| progress.has_servers_of(benchmark)) else {
            continue;
        };
        let benchmark = waiting.remove(index);
        if testbed.servers.start_for(&benchmark.request).await.is_err() {
            // The builds may have taken the cores that the server needed. It gets a second start after them.
            testbed.servers.forget_failures();
            continue;
        }
        // A server of somebody else gets no load before it is examined.
        if external::given_servers(testbed, &benchmark.request).is_empty() {
            let warm_up =
                warm_up::run_passes(testbed, benchmark, subjects, "early", &progress.has_ended).await;
            testbed.keep_broken_pass(benchmark, warm_up);
        }
    }
}
