//! The first run on a machine: servers are built or pulled side by side, and those that are there start and warm up
//! meanwhile. Nothing is measured until the last build has ended.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{ActiveRun, Servers};
use crate::subject::SubjectRequest;
use crate::ui::Ui;

/// How often the runner looks for a subject whose servers are there. Cached servers are all found before the first look.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

impl ActiveRun {
    /// Builds or pulls the missing servers of all subjects. Meanwhile it starts and loads the subjects in `early`, each
    /// once its own servers are there.
    pub(super) async fn prepare(
        &self,
        early: &[SubjectRequest],
        servers: &mut Servers,
        ui: &Ui,
        stop: &CancellationToken,
    ) {
        let builds = servers.builds(&self.spec.subjects, ui);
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
            while all_built.run_until_cancelled(sleep(LOOK_INTERVAL)).await.is_some() {
                let is_there =
                    |it: &&SubjectRequest| it.backend.servers().iter().all(|it| built.borrow().contains(it));
                let Some(request) = waiting.iter().position(is_there).map(|at| waiting.remove(at)) else {
                    continue;
                };
                match servers.start_for(request, ui, stop).await {
                    Ok(()) => _ = self.warm_up_passes(request, "early", &all_built, servers, ui, stop).await,
                    // The builds may have taken the cores that the server needed. It gets a second start after them.
                    Err(_) => servers.forget_failures(),
                }
            }
        };
        let (failures, ()) = join(building, Box::pin(loading)).await;
        servers.record_failures(failures);
    }
}
