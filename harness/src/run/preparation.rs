//! The first run on a machine: servers are built or pulled side by side, and those that are ready start and warm up
//! meanwhile. Nothing is measured until the last build has ended.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::ActiveRun;
use crate::subject::SubjectRequest;

/// How often the runner looks for a subject whose servers are built. With all servers cached, no poll takes place.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

impl ActiveRun {
    /// Builds or pulls the missing servers of all subjects. Meanwhile it starts and loads the subjects in `early`, each
    /// once its own servers are built.
    pub(super) async fn prepare(&mut self, early: &[SubjectRequest]) {
        let (builds, stop) = (self.servers.builds(&self.spec.subjects), self.stop.clone());
        let (built, all_built) = (RefCell::new(Vec::new()), CancellationToken::new());
        let building = async {
            let builds =
                builds.into_iter().map(async |build| build.await.map(|it| built.borrow_mut().push(it)));
            let results = stop.run_until_cancelled(join_all(builds)).await;
            all_built.cancel();
            results.into_iter().flatten().filter_map(Result::err)
        };
        let loading = async {
            let mut waiting: Vec<_> = early.iter().filter(|it| !it.backend.servers().is_empty()).collect();
            while all_built.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
                let is_built =
                    |it: &&SubjectRequest| it.backend.servers().iter().all(|it| built.borrow().contains(it));
                let Some(request) = waiting.iter().position(is_built).map(|at| waiting.remove(at)) else {
                    continue;
                };
                match self.servers.start_for(request).await {
                    // A server of somebody else gets no load before it is examined.
                    Ok(()) if !self.given_servers(request).is_empty() => {}
                    Ok(()) => _ = self.warm_up_passes(request, "early", &all_built).await,
                    // The builds may have taken the cores that the server needed. It gets a second start after them.
                    Err(_) => self.servers.forget_failures(),
                }
            }
        };
        let (failures, ()) = join(building, Box::pin(loading)).await;
        self.servers.record_failures(failures);
    }
}
