//! What the engine needs of a site. A run has the real [`Site`], and the model test a simulated one.

use std::time::Instant;

use queuebench_model::Subject;
use queuebench_reports::record::Calibration;
use queuebench_reports::run::{Run, Warning};

use crate::run::site::cell::{Cell, TrialResult};
use crate::run::site::trial_process::TrialParams;
use crate::run::site::warm_up::WarmUp;
use crate::run::site::{Site, Skip, preparation};
use crate::run::trial::calibrate::{Request, calibrate};
use crate::ui::{TrialBar, Ui};

pub(crate) trait AnySite {
    fn ui(&self) -> &Ui;

    /// Whether a stop signal has come.
    fn is_stopped(&self) -> bool;

    /// Whether the load runs here.
    fn is_this_machine(&self) -> bool;

    fn now(&self) -> Instant;

    /// Removes what killed runs have left.
    async fn sweep(&mut self);

    async fn calibrate(&mut self, request: Request<'_>) -> anyhow::Result<Option<Calibration>>;

    /// Builds or pulls the servers.
    async fn prepare(&mut self, cells: &[Cell], starts_early: bool);

    /// Whether the cell names a version of its server that cannot be had. That ends the run, as with `--require`.
    fn lacks_version(&self, _cell: &Cell) -> bool {
        false
    }

    async fn admit(&mut self, cell: &Cell) -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)>;

    async fn warm_up(&mut self, cell: &Cell) -> Option<WarmUp>;

    /// Stops the servers that the run started for a cell, so that its next trial gets fresh ones.
    async fn discard(&mut self, cell: &Cell);

    async fn trial(&mut self, cell: &Cell, params: &TrialParams<'_>, bar: &TrialBar) -> TrialResult;

    /// Adds to a record what is known of the servers.
    fn annotate(&self, record: &mut Run);

    /// Stops all servers.
    async fn clear(&mut self);
}

impl AnySite for Site {
    fn ui(&self) -> &Ui {
        &self.ui
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    fn is_this_machine(&self) -> bool {
        self.machines.is_none()
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    async fn sweep(&mut self) {
        self.servers.sweep().await;
    }

    async fn calibrate(&mut self, request: Request<'_>) -> anyhow::Result<Option<Calibration>> {
        Box::pin(calibrate(request, self.seed, self.machines.as_deref(), self.venue, &self.ui, &self.stop))
            .await
    }

    async fn prepare(&mut self, cells: &[Cell], starts_early: bool) {
        Box::pin(preparation::prepare(self, cells, starts_early)).await;
    }

    fn lacks_version(&self, cell: &Cell) -> bool {
        self.servers.lacks_version(&cell.request) || self.servers.lacks_upgrade(&cell.request)
    }

    async fn admit(&mut self, cell: &Cell) -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)> {
        Box::pin(Site::admit(self, cell)).await
    }

    async fn warm_up(&mut self, cell: &Cell) -> Option<WarmUp> {
        Box::pin(Site::warm_up(self, cell)).await
    }

    async fn discard(&mut self, cell: &Cell) {
        self.servers.discard(&cell.request).await;
    }

    async fn trial(&mut self, cell: &Cell, params: &TrialParams<'_>, bar: &TrialBar) -> TrialResult {
        Box::pin(Site::trial(self, cell, params, bar)).await
    }

    fn annotate(&self, record: &mut Run) {
        self.servers.annotate(record);
    }

    async fn clear(&mut self) {
        Site::clear(self).await;
    }
}
