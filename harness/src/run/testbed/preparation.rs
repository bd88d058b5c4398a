//! The first run on a machine: servers are built or pulled side by side, and those that are ready start and warm up
//! meanwhile. Nothing is measured until the last build has ended.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::benchmark::Benchmark;
use super::{Testbed, external, warm_up};

/// How often the runner looks for a subject whose servers are built. With all servers cached, no poll takes place.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Builds or pulls the missing servers of all benchmarks. With `starts_early` it starts and loads the benchmarks meanwhile, each
/// once its own servers are built.
pub(crate) async fn prepare(testbed: &mut Testbed, benchmarks: &[Benchmark], starts_early: bool) {
    if testbed.machines.is_some() {
        return;
    }
    // A build can be silent for minutes.
    let _heartbeat = testbed.ui.heartbeat("preparing the servers");
    let subjects: Vec<_> = benchmarks.iter().map(|benchmark| benchmark.request.clone()).collect();
    testbed.servers.choose_store_via(&subjects).await;
    Box::pin(testbed.servers.choose_upgrade_via(benchmarks)).await;
    if !Box::pin(testbed.servers.obtain_releases(&subjects)).await {
        return;
    }
    let (builds, stop) = (testbed.servers.builds(&subjects), testbed.stop.clone());
    let (built, all_built) = (RefCell::new(Vec::new()), CancellationToken::new());
    let building = async {
        let builds = builds.into_iter().map(async |build| build.await.map(|it| built.borrow_mut().push(it)));
        let results = stop.run_until_cancelled(join_all(builds)).await;
        all_built.cancel();
        results.into_iter().flatten().filter_map(Result::err)
    };
    let loading = async {
        let mut waiting: Vec<_> = benchmarks
            .iter()
            .filter(|it| starts_early && !it.request.backend.server_kinds().is_empty())
            .collect();
        while all_built.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
            let is_built = |it: &&Benchmark| {
                it.request.backend.server_kinds().iter().all(|it| built.borrow().contains(it))
            };
            let Some(benchmark @ Benchmark { request, .. }) =
                waiting.iter().position(is_built).map(|at| waiting.remove(at))
            else {
                continue;
            };
            match testbed.servers.start_for(request).await {
                // A server of somebody else gets no load before it is examined.
                Ok(()) if !external::given_servers(testbed, request).is_empty() => {}
                Ok(()) => _ = warm_up::passes(testbed, benchmark, &subjects, "early", &all_built).await,
                // The builds may have taken the cores that the server needed. It gets a second start after them.
                Err(_) => testbed.servers.forget_failures(),
            }
        }
    };
    let (failures, ()) = join(building, Box::pin(loading)).await;
    testbed.servers.record_failures(failures);
}
