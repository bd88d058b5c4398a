//! What the engine needs of a testbed. A run has the real [`Testbed`], and the model test a simulated one.

use std::time::Instant;

use queuebench_model::Subject;
use queuebench_reports::record::Calibration;
use queuebench_reports::run::{Run, Warning};

use crate::run::testbed::benchmark::{Benchmark, TrialResult};
use crate::run::testbed::trial_process::TrialParams;
use crate::run::testbed::warm_up::WarmUp;
use crate::run::testbed::{Skip, Testbed, preparation};
use crate::run::trial::calibrate::{Request, calibrate};
use crate::run::trial::shards::Finished;
use crate::ui::{TrialBar, Ui};

pub(crate) trait AnyTestbed {
    fn ui(&self) -> &Ui;

    /// Whether a stop signal has come.
    fn is_stopped(&self) -> bool;

    /// Whether the load runs here.
    fn runs_load_here(&self) -> bool;

    fn now(&self) -> Instant;

    /// Removes what killed runs have left.
    async fn remove_leftovers(&mut self);

    /// Measures the harness's own cost and delay, with a load that goes to no real system.
    async fn calibrate(&mut self, request: Request<'_>) -> anyhow::Result<Option<Calibration>>;

    /// Builds or pulls the servers. With `starts_early`, each server starts and warms up while the others are being
    /// built.
    async fn build_servers(&mut self, benchmarks: &[Benchmark], starts_early: bool);

    /// Whether the benchmark names a version of its server that cannot be obtained. That ends the run, as a missing
    /// subject does with `--require`.
    fn lacks_version(&self, _benchmark: &Benchmark) -> bool {
        false
    }

    /// Starts a benchmark's servers, and checks that they may get the load. Returns the subject's record without trials,
    /// or why it is skipped.
    async fn admit(&mut self, benchmark: &Benchmark)
    -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)>;

    /// Loads a benchmark's servers until they have settled. `None` if they got no such load.
    async fn warm_up(&mut self, benchmark: &Benchmark) -> Option<WarmUp>;

    /// Hands over the passes in which a benchmark broke its guarantee, of the warm-ups that `prepare` and `trial` began.
    fn take_broken_passes(&mut self, _benchmark: &Benchmark) -> Vec<Finished> {
        Vec::new()
    }

    /// Stops the servers that the run started for a benchmark, so that its next trial gets fresh ones.
    async fn discard_servers(&mut self, benchmark: &Benchmark);

    /// Runs one trial of the benchmark, and shows its progress on `bar`.
    async fn trial(&mut self, benchmark: &Benchmark, params: &TrialParams<'_>, bar: &TrialBar)
    -> TrialResult;

    /// Why a load was stopped at a limit of one of the benchmark's servers, if one was.
    fn stopped_at_limit(&self, _benchmark: &Benchmark) -> Option<String> {
        None
    }

    /// Whether the latest trial failed on a limit that the same load would reach again.
    fn is_at_fixed_limit(&self) -> bool {
        false
    }

    /// What to check, if the latest trial failed because a service refused all its requests as wrong.
    fn wrong_requests(&self) -> Option<String> {
        None
    }

    /// Adds to a record what is known of the servers.
    fn describe_servers(&self, record: &mut Run);

    /// Stops all servers.
    async fn stop_servers(&mut self);
}

impl AnyTestbed for Testbed {
    fn ui(&self) -> &Ui {
        &self.ui
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    fn runs_load_here(&self) -> bool {
        self.machines.is_none()
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    async fn remove_leftovers(&mut self) {
        self.servers.sweep().await;
    }

    async fn calibrate(&mut self, request: Request<'_>) -> anyhow::Result<Option<Calibration>> {
        Box::pin(calibrate(
            request,
            self.seed,
            self.machines.as_deref(),
            self.isolation,
            &self.ui,
            &self.stop,
        ))
        .await
    }

    async fn build_servers(&mut self, benchmarks: &[Benchmark], starts_early: bool) {
        Box::pin(preparation::prepare(self, benchmarks, starts_early)).await;
    }

    fn lacks_version(&self, benchmark: &Benchmark) -> bool {
        self.servers.lacks_version(&benchmark.request) || self.servers.lacks_upgrade(&benchmark.request)
    }

    async fn admit(
        &mut self,
        benchmark: &Benchmark,
    ) -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)> {
        Box::pin(Testbed::admit(self, benchmark)).await
    }

    async fn warm_up(&mut self, benchmark: &Benchmark) -> Option<WarmUp> {
        Box::pin(Testbed::warm_up(self, benchmark)).await
    }

    fn take_broken_passes(&mut self, benchmark: &Benchmark) -> Vec<Finished> {
        Testbed::take_broken_passes(self, benchmark)
    }

    async fn discard_servers(&mut self, benchmark: &Benchmark) {
        self.servers.discard(&benchmark.request).await;
    }

    async fn trial(
        &mut self,
        benchmark: &Benchmark,
        params: &TrialParams<'_>,
        bar: &TrialBar,
    ) -> TrialResult {
        Box::pin(Testbed::trial(self, benchmark, params, bar)).await
    }

    fn stopped_at_limit(&self, benchmark: &Benchmark) -> Option<String> {
        Testbed::stopped_at_limit(self, &benchmark.request)
    }

    fn is_at_fixed_limit(&self) -> bool {
        self.is_at_fixed_limit
    }

    fn wrong_requests(&self) -> Option<String> {
        self.wrong_requests.as_ref().map(ToString::to_string)
    }

    fn describe_servers(&self, record: &mut Run) {
        self.servers.annotate(record);
    }

    async fn stop_servers(&mut self) {
        Testbed::clear(self).await;
    }
}
