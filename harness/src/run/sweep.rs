//! Runs a sweep. Each round visits every point, so a drift of the machine cannot pass for the effect of a key, and an
//! interrupted sweep has whole lines.

use queuebench_reports::objective::Objective;
use queuebench_reports::sweep::{self, Axis, POINTS_FOLDER};

use super::environment::CpuTicks;
use super::{ActiveRun, Gates, RunSpec};
use crate::profile::Profile;
use crate::subject::{Deployment, SubjectRequest};

#[derive(Debug)]
pub(crate) struct SweepPlan {
    pub(crate) axes: Vec<Axis>,
    /// In the order of [`sweep::combinations`].
    pub(crate) points: Vec<PointPlan>,
}

#[derive(Debug)]
pub(crate) struct PointPlan {
    /// One for each axis.
    pub(crate) values: Vec<String>,
    pub(crate) profile: Profile,
    pub(crate) subjects: Vec<SubjectRequest>,
    pub(crate) objective: Option<Objective>,
    /// The command line that repeats this point alone.
    pub(crate) command: String,
}

/// A point under way.
struct Point {
    label: String,
    run: ActiveRun,
    /// The subjects whose servers run.
    ready: Vec<SubjectRequest>,
}

impl ActiveRun {
    pub(super) async fn sweep(&mut self, plan: SweepPlan) -> anyhow::Result<()> {
        let mut points = self.begin_points(plan)?;
        self.servers.sweep().await;
        self.servers.choose_store_via(&self.spec.subjects).await;
        self.calibrate().await;
        self.prepare(&[]).await;
        self.start_points(&mut points).await?;
        let ticks = CpuTicks::now();
        if self.missing.is_empty() {
            self.warm_up_points(&mut points).await;
            self.rounds_over(&mut points).await?;
        }
        self.record.environment.cpu_stolen_share = ticks.and_then(CpuTicks::stolen_since);
        let mut records = Vec::new();
        for Point { label, mut run, .. } in points {
            run.record.environment = self.record.environment.clone();
            if run.record.subjects.iter().all(|subject| subject.trials.is_empty()) {
                run.spec.gates = Gates::default();
            }
            records.push(self.finish_part(run, &label)?.run);
        }
        sweep::sum_verdicts(&mut self.record, &records.iter().collect::<Vec<_>>());
        Ok(())
    }

    fn begin_points(&mut self, SweepPlan { axes, points }: SweepPlan) -> anyhow::Result<Vec<Point>> {
        self.save()?;
        let trace = self.spec.profile.workload.trace.clone();
        self.spec.profile.share_trace(&self.folder.path().join("shards"))?;
        let mut begun = Vec::new();
        for (number, PointPlan { values, profile, subjects, objective, command }) in (1_u32..).zip(points) {
            let spec = RunSpec { profile, subjects, command, ..self.spec.clone() };
            let mut run = self.part(spec, POINTS_FOLDER, &number.to_string())?;
            run.objective = objective;
            run.leave_profile()?;
            // One copy serves all points that read the trace alike.
            let profile = &mut run.spec.profile;
            if profile.workload.trace == trace && profile.phases == self.spec.profile.phases {
                profile.workload.trace.clone_from(&self.spec.profile.workload.trace);
            } else {
                profile.share_trace(&run.folder.path().join("shards"))?;
            }
            begun.push(Point { label: sweep::label(&axes, &values), run, ready: Vec::new() });
        }
        sweep::write_axes(&self.folder, &axes)?;
        Ok(begun)
    }

    async fn start_points(&mut self, points: &mut [Point]) -> anyhow::Result<()> {
        for Point { run, ready, .. } in points {
            if self.stop.is_cancelled() || !self.missing.is_empty() {
                break;
            }
            let wanted = run.spec.subjects.clone();
            *ready = self.lend(run, async |run| run.start_subjects(&wanted).await).await?;
            self.missing.clone_from(&run.missing);
            for skipped in &run.record.skipped {
                if !self.record.skipped.contains(skipped) {
                    self.record.skipped.push(skipped.clone());
                }
            }
            run.save()?;
        }
        Ok(())
    }

    /// Warms up each subject once on each of its deployments. The last point usually has the heaviest load.
    async fn warm_up_points(&mut self, points: &mut [Point]) {
        let mut warm = Vec::new();
        for Point { run, ready, .. } in points.iter_mut().rev() {
            for (at, request) in ready.iter().enumerate() {
                let servers = (request.name.clone(), Deployment::of(request));
                if !warm.contains(&servers) {
                    self.lend(run, async |run| run.warm_up(at, request).await).await;
                    warm.push(servers);
                }
            }
        }
    }

    async fn rounds_over(&mut self, points: &mut [Point]) -> anyhow::Result<()> {
        let rounds = self.spec.profile.trials;
        self.trials_planned = Some(points.iter().map(|point| point.ready.len() * rounds as usize).sum());
        let mut order: Vec<_> = points.iter_mut().filter(|point| !point.ready.is_empty()).collect();
        for round in 0..rounds {
            for Point { label, run, ready } in order.iter_mut().map(|point| &mut **point) {
                if self.stop.is_cancelled() {
                    return Ok(());
                }
                self.ui.say(&format!("round {} of {rounds}, {label}", round + 1));
                let all: Vec<usize> = (0..ready.len()).collect();
                self.lend(run, async |run| run.round(round, &all, ready).await).await?;
            }
            // No point should always follow the same neighbour.
            order.reverse();
        }
        Ok(())
    }
}
