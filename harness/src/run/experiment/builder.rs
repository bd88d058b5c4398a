//! Builds the load of a point from the profile and the assignments. Every point comes from here.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_reports::run::Run;

use super::assignment::{self, Assignment};
use super::caller::Caller;
use super::key::is_key_of_fault;
use super::load::LoadOptions;
use super::point::Point;
use super::servers::Sources;
use super::usage::{Remarks, Usage};
use super::{checks, scenario, workers};

/// The name of a changed load begins with so many bytes of the profile's, and then has a hash.
const NAME_START_BYTES: usize = 33;

/// What all points of a run are built from.
pub(super) struct PointBuilder<'a> {
    pub(super) profile: &'a Profile,
    pub(super) subjects: &'a [SubjectRequest],
    pub(super) load: &'a LoadOptions,
    pub(super) caller: Option<&'a Caller>,
    /// An empty run if there is no baseline.
    pub(super) baseline: Run,
    pub(super) sources: &'a Sources,
    /// Whether the pods of `--on` may know addresses of servers that this machine lacks.
    pub(super) may_have_addresses_in_pods: bool,
}

impl PointBuilder<'_> {
    /// The load with the flags, the keys of `--set` and the `swept` values. Its profile has passed its own rules.
    pub(super) fn build(&self, set: &[Assignment], swept: &[Assignment]) -> anyhow::Result<Point> {
        let point = self.build_unchecked(set, swept)?;
        let Err(error) = point.profile.check() else { return Ok(point) };
        let flags = self.load.flags_of_point(&[], self.profile, self.subjects);
        let is_due_to_flags = !flags.is_empty() && set.is_empty() && swept.is_empty();
        if is_due_to_flags {
            return Err(Usage::new(format!("{}: {error}", describe(&flags))).into());
        }
        Err(error.into())
    }

    /// Checks that this machine and the point's subjects can run its load.
    pub(super) fn check(&self, point: &Point, remarks: Remarks<'_>) -> anyhow::Result<()> {
        checks::check_point(point, self.sources, self.may_have_addresses_in_pods, remarks)
    }

    pub(super) fn build_unchecked(&self, set: &[Assignment], swept: &[Assignment]) -> anyhow::Result<Point> {
        let mut profile = self.profile.clone();
        let mut subjects = self.subjects.to_vec();
        let keys = [set, swept].concat();
        let flags = self.load.flags_of_point(&keys, &profile, &subjects);
        self.apply_flags(&flags, &mut profile)?;

        // The time of a named fault follows from the phases, and a key may then change that fault.
        let (set_in_faults, set_elsewhere) = split_off_keys_of_faults(set);
        let (swept_in_faults, swept_elsewhere) = split_off_keys_of_faults(swept);
        assignment::apply(&set_elsewhere, &mut profile, &mut subjects)?;
        assignment::apply(&swept_elsewhere, &mut profile, &mut subjects)?;
        self.place_named_faults(&mut profile);
        assignment::apply(&[set_in_faults, swept_in_faults].concat(), &mut profile, &mut subjects)?;

        self.follow_baseline(&mut profile, &mut subjects);
        if let Some(caller) = self.caller {
            caller.apply(&self.load.without_flag(), &mut profile)?;
            if !flags.is_empty() {
                profile.name.clone_from(&caller.name);
            }
        }
        let is_changed = !flags.is_empty() || !keys.is_empty();
        let has_own_deadline = keys.iter().any(|assignment| assignment.key == "drain_deadline");
        if is_changed && !has_own_deadline {
            workers::allow_for_work(&mut profile);
        }
        workers::allow_for_session(&mut profile, &subjects);
        Ok(Point::new(profile, subjects))
    }

    /// Sets the keys of the load's flags, and names the load after them.
    fn apply_flags(&self, flags: &[Assignment], profile: &mut Profile) -> anyhow::Result<()> {
        assignment::apply(flags, profile, &mut [])?;
        if self.load.is_whole_load {
            // Each producer needs a message in flight.
            let producers = u32::from(profile.workload.all_producers()) * u32::from(profile.shards);
            for phase in &mut profile.phases {
                phase.in_flight = phase.in_flight.map(|most| most.max(producers));
            }
        }
        if !flags.is_empty() {
            let words = describe(flags);
            profile.description = Some(format!("{} with {words}", profile.name));
            // `runs --profile` finds the runs of one load by this name.
            let start = &profile.name[..profile.name.floor_char_boundary(NAME_START_BYTES)];
            let hash = xxhash_rust::xxh3::xxh3_64(words.as_bytes()) >> 40;
            profile.name = format!("{start}-{hash:06x}");
        }
        Ok(())
    }

    /// Puts the faults of `--faults`, or the upgrade of `--upgrade-to`, in place of the profile's.
    fn place_named_faults(&self, profile: &mut Profile) {
        if !self.load.faults.is_empty() {
            profile.faults = scenario::in_profile(&self.load.faults, profile);
        }
        if let Some(release) = &self.load.upgrade_to {
            if profile.has_faults() {
                // It speaks of the faults that the upgrade replaces.
                profile.description = None;
            }
            profile.faults = vec![scenario::upgrade(release, profile)];
        }
    }

    /// Where the run has a choice, it chooses as its baseline did, so that the two can be compared.
    fn follow_baseline(&self, profile: &mut Profile, subjects: &mut [SubjectRequest]) {
        if let Some(pacing) = self.baseline.pacing() {
            profile.take_pacing_slack(pacing);
        }
        for subject in subjects {
            subject.omit_needless_ids(self.profile, profile, &self.baseline.subjects);
        }
    }
}

/// The assignments to keys like `fault.1.at`, and the others.
fn split_off_keys_of_faults(assignments: &[Assignment]) -> (Vec<Assignment>, Vec<Assignment>) {
    assignments.iter().cloned().partition(|assignment| is_key_of_fault(&assignment.key))
}

/// Like `--rate 500/s --work 20ms`.
fn describe(flags: &[Assignment]) -> String {
    let words: Vec<_> = flags.iter().map(|flag| format!("--{} {}", flag.key, flag.text)).collect();
    words.join(" ")
}
