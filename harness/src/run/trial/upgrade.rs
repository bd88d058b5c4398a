//! Changes the release of a subject's servers under load, one member after the other.
//!
//! A member that does not serve on the new release is a result of the trial, called a refusal, and no failure of the
//! run. The member gets its old release back, as an operator would do, so that the trial can still tell what became of
//! the messages.

use queuebench_harness::clock::Nanos;
use queuebench_harness::profile::ScheduledFault;
use queuebench_model::{EndedServer, Upgrade, UpgradeStep};
use queuebench_testcontainers::{FaultError, Release, Running, StartError};

use super::nemesis::ServerSet;
use super::timeline::{Cause, since_s};
use crate::run::experiment::faults::upgrade_path;
use crate::ui::TrialBar;

/// A server names what it cannot read some lines before it ends.
const QUOTED_LINES: usize = 4;

/// How far the upgrades of one trial have brought a set of servers.
#[derive(Default)]
pub(super) struct Progress {
    /// The release, and the version that the servers report. `None` before the first upgrade.
    current: Option<(Release, String)>,
    has_failed: bool,
    /// No fault begins before this time, so that the load shows how the new release performs.
    pub(super) calm_until: Nanos,
}

/// The release that one upgrade leads to.
pub(super) struct Goal {
    release: Release,
    /// Whether no later rollback needs the data in its old format.
    is_final: bool,
}

/// What an upgrade of one set of servers needs to know of its trial.
pub(super) struct Upgrading<'a> {
    /// What the record calls the servers.
    pub(super) name: &'a str,
    pub(super) set: ServerSet<'a>,
    pub(super) queue: &'a str,
    pub(super) origin: Nanos,
    pub(super) bar: &'a TrialBar,
}

impl Upgrading<'_> {
    /// Returns the release that the upgrade `fault` leads to. `all` has every fault of these servers, including
    /// `fault`. Returns `None` after an upgrade that failed: the members then have no common release to go on from.
    pub(super) fn release_of(
        &self,
        fault: &ScheduledFault,
        all: &[ScheduledFault],
        progress: &Progress,
    ) -> Result<Option<Goal>, Cause> {
        if progress.has_failed {
            return Ok(None);
        }
        // The path has one release for each upgrade, in order of time.
        let path = upgrade_path(&self.set.first_release(), all.iter()).map_err(Cause::Upgrade)?;
        let earlier_upgrades =
            all.iter().filter(|other| other.release().is_some() && other.at.0 < fault.at.0).count();
        let Some([release, later @ ..]) = path.get(earlier_upgrades..) else { return Ok(None) };
        Ok(Some(Goal { release: release.clone(), is_final: !release.is_undone_by(later) }))
    }

    /// Whether the goal's release is older than the one that the servers run now.
    pub(super) fn is_rollback(&self, goal: &Goal, progress: &Progress) -> bool {
        goal.release.is_older_than(&Release::reported(self.set.server(), self.version(progress)))
    }

    /// The version that the servers run now.
    fn version<'p>(&'p self, progress: &'p Progress) -> &'p str {
        progress.current.as_ref().map_or(self.set.members()[0].version(), |(_, version)| version)
    }

    /// Brings each member to the goal's release, with the steps that the server's makers ask for before and after, and
    /// returns the record of the upgrade. If a member does not serve on the new release, the upgrade ends there, and
    /// the record's `refusal` says why. Any other failure is an error.
    pub(super) async fn change_to(&self, goal: Goal, progress: &mut Progress) -> Result<Upgrade, Cause> {
        let members = self.set.members();
        let mut upgrade = Upgrade {
            server: self.name.to_owned(),
            from: self.version(progress).to_owned(),
            to: goal.release.version(),
            is_rollback: self.is_rollback(&goal, progress),
            members: members.len(),
            prepared_from_s: Some(since_s(self.origin)),
            ..Upgrade::default()
        };
        let Goal { release, is_final } = goal;
        let server = self.set.server();
        let from = Release::reported(server, &upgrade.from);
        self.set.until_in_sync().await?;
        // Some makers want all features of the old release enabled first. One member does that for the whole cluster.
        members[0].enable_features().await?;
        // Have the old release write the files that a long-running server has, so that the new one must read them.
        server.write_lasting_files(members).await?;
        if let ServerSet::Cluster(cluster) = self.set {
            cluster.prepare_upgrade(&from, &release).await?;
        }
        let former = progress.current.as_ref().map(|(release, _)| release);
        let mut waiting: Vec<usize> = (0..members.len()).collect();
        while let Some(index) = self.take_next(&mut waiting).await {
            self.upgrade_member(index, &release, former, &mut upgrade).await?;
            if upgrade.refusal.is_some() {
                progress.has_failed = true;
                return Ok(upgrade);
            }
        }

        if let ServerSet::Cluster(cluster) = self.set {
            cluster.confirm_upgrade(&from, &release).await?;
        }
        // Wait until it is safe to enable the features of the new release.
        members[0].await_features().await?;
        members[0].enable_features().await?;
        // Finalizing rules out a rollback, so it is left out if one follows.
        if is_final {
            server.finalize_upgrade(members).await?;
        }
        // The restarts have moved the leaders, so each member gets back what it led before.
        server.balance_leaders(members).await?;
        // The last step includes this time, since a new feature may convert the data and hold the load up meanwhile.
        if let Some(last) = upgrade.steps.last_mut() {
            last.end_s = since_s(self.origin);
        }
        // Make sure that the settings which came with the new release are in effect.
        if release.has_settings() {
            members[0].check_settings(&release).await.map_err(Cause::Upgrade)?;
        }
        progress.current = Some((release, upgrade.to.clone()));
        Ok(upgrade)
    }

    /// Restarts member `index` on `release`, and adds that step to the record `upgrade`. If the member does not serve
    /// on the new release, it is restarted on `former`, and `upgrade.refusal` says what went wrong. `former` is the
    /// release before this upgrade; `None` means the one that the member was started with.
    async fn upgrade_member(
        &self,
        index: usize,
        release: &Release,
        former: Option<&Release>,
        upgrade: &mut Upgrade,
    ) -> Result<(), Cause> {
        if let ServerSet::Cluster(cluster) = self.set {
            // Wait until the server's own check says that the cluster can do without this member.
            cluster.until_spare(index).await?;
        }
        let members = self.set.members();
        let name = if members.len() > 1 { format!("node-{}", index + 1) } else { self.name.to_owned() };
        let start_s = since_s(self.origin);
        match self.restart_on(&members[index], Some(release)).await {
            Ok(version) => {
                self.bar.announce(&format!("{name} runs {version} at {:.1} s", since_s(self.origin)));
                upgrade.to = version;
            }
            Err(failure) => upgrade.refusal = Some(self.undo(&members[index], failure, former).await?),
        }
        let end_s = since_s(self.origin);
        upgrade.steps.push(UpgradeStep { member: name, start_s, end_s, outage_s: None });
        Ok(())
    }

    /// Removes the member to upgrade next from `waiting`, and returns its index; `None` if no member is left. The
    /// leader goes last, to save elections. It is looked up before each step, since a step may move it.
    async fn take_next(&self, waiting: &mut Vec<usize>) -> Option<usize> {
        let last = match self.set {
            ServerSet::Cluster(cluster) if waiting.len() > 1 => cluster.last_to_upgrade(self.queue).await,
            _ => None,
        };
        let place = waiting.iter().position(|member| Some(*member) != last)?;
        Some(waiting.remove(place))
    }

    /// Restarts a member on `release`, or with `None` on the release that it was started with. Returns the version that
    /// it reports, once it is in sync with the other members.
    async fn restart_on(&self, member: &Running, release: Option<&Release>) -> Result<String, Cause> {
        let version = member.upgrade(release).await?;
        self.set.until_in_sync().await?;
        Ok(version)
    }

    /// Restarts a member that failed on the new release on the `former` one (`None`: the one that it was started with).
    /// Returns a description of the `failure` with lines of the member's log.
    ///
    /// Fails if the member does not serve on the former release either. Also fails, without a restart, if `failure` is
    /// not the member's own: it neither exited, nor stayed unready, nor stayed out of sync.
    async fn undo(
        &self,
        member: &Running,
        failure: Cause,
        former: Option<&Release>,
    ) -> Result<EndedServer, Cause> {
        let mut last_lines = member.last_lines(QUOTED_LINES);
        let how = match &failure {
            Cause::Server(FaultError::Restart(error)) => match &**error {
                StartError::Exited { status, tail, .. } => {
                    let complaints = member.backend().complaints_in(&tail.lines).take(QUOTED_LINES);
                    let complaints: Vec<_> =
                        complaints.map(|line| line.replace(char::is_control, " ")).collect();
                    if complaints.is_empty() {
                        format!("it ended with {status}")
                    } else {
                        // Quote the complaints about settings and not the log's end, which may be a page of usage.
                        last_lines = complaints;
                        let advice = "correct the step's `server_settings`, or give it some of its own";
                        format!("it refused a setting, and ended with {status}; {advice}")
                    }
                }
                StartError::NotReady { waited, last, .. } => {
                    format!("it was not ready within {waited:.0?}: {last}")
                }
                _ => return Err(failure),
            },
            Cause::OutOfSync(_) => failure.to_string(),
            _ => return Err(failure),
        };
        let log = member.log_path().and_then(|path| path.file_stem()).unwrap_or_default();
        let refusal = EndedServer { name: log.to_string_lossy().into_owned(), how, last_lines };
        self.bar.warn(&format!("{} gets its old release back, because {}", refusal.name, refusal.how));
        match self.restart_on(member, former).await {
            Ok(_) => Ok(refusal),
            Err(second) => Err(Cause::Upgrade(format!(
                "{} does not serve on the new release: {} ({}). Nor does it on the old one: {second}",
                refusal.name,
                refusal.how,
                refusal.last_words()
            ))),
        }
    }
}
