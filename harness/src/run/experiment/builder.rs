//! Builds the points of a run from the profile and the user's assignments. A point is one complete load with its
//! subjects (the systems under test). A sweep has several points, and any other run has one.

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
use super::{checks, scenario, targets, workers};

/// The name of a changed load is at most this many bytes of the profile's name, followed by a hash.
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
}

impl PointBuilder<'_> {
    /// Builds the point that has the load's flags, the keys of `--set` and the `swept` values, and checks its profile.
    pub(super) fn build(&self, set: &[Assignment], swept: &[Assignment]) -> anyhow::Result<Point> {
        let point = self.build_unchecked(set, swept)?;
        let Err(error) = point.profile.check() else { return Ok(point) };
        let flags = self.load.flags_of_point(&[], self.profile, self.subjects);
        let is_due_to_flags = !flags.is_empty() && set.is_empty() && swept.is_empty();
        // Only the flags changed the profile, so the error names them, with the defaults that followed from them.
        if is_due_to_flags {
            return Err(Usage::new(format!("{}: {error}", describe(&flags))).into());
        }
        Err(error.into())
    }

    /// Checks that this machine and the point's subjects can run its load.
    pub(super) fn check(&self, point: &Point, remarks: Remarks<'_>) -> anyhow::Result<()> {
        checks::check_point(point, self.sources, remarks)
    }

    /// Builds a point without checking its profile. It applies the flags, then the keys of `--set`, then the `swept`
    /// values, and then what a load test adds. Last, it lengthens the drain deadline where the load needs that.
    pub(super) fn build_unchecked(&self, set: &[Assignment], swept: &[Assignment]) -> anyhow::Result<Point> {
        let mut profile = self.profile.clone();
        let mut subjects = self.subjects.to_vec();
        let keys = [set, swept].concat();
        let flags = self.load.flags_of_point(&keys, &profile, &subjects);
        self.apply_flags(&flags, &mut profile)?;

        // The faults of `--faults` get their times from the final phases, and a key like `fault.1.at` may then change
        // such a fault. So the keys of faults are set last.
        let (set_in_faults, set_elsewhere) = split_off_keys_of_faults(set);
        let (swept_in_faults, swept_elsewhere) = split_off_keys_of_faults(swept);
        assignment::apply(&set_elsewhere, &mut profile, &mut subjects)?;
        assignment::apply(&swept_elsewhere, &mut profile, &mut subjects)?;
        self.place_named_faults(&mut profile);
        assignment::apply(&[set_in_faults, swept_in_faults].concat(), &mut profile, &mut subjects)?;

        let has_own_stamp = keys.iter().any(|assignment| assignment.key.rsplit('.').next() == Some("stamp"));
        if !has_own_stamp
            && subjects.iter().any(|subject| targets::has_topic_of_others(subject, self.sources))
        {
            profile.keep_stamp_out_of_own_bodies(self.profile);
        }
        self.follow_baseline(&mut profile, &mut subjects);
        if let Some(caller) = self.caller {
            caller.apply(&self.load.without_flag(), &mut profile)?;
            if !flags.is_empty() {
                // `apply_flags` has named the load by a hash of its flags. A load test has a name of its own.
                profile.name.clone_from(&caller.name);
            }
        }
        let is_changed = !flags.is_empty() || !keys.is_empty();
        let has_own_deadline = keys.iter().any(|assignment| assignment.key == "drain_deadline");
        if is_changed && !has_own_deadline {
            // The profile's drain deadline was chosen for the unchanged load, and may be too short for this one.
            workers::allow_for_work(&mut profile);
        }
        // Lengthens the drain deadline if Kafka must first notice that a consumer was killed.
        workers::allow_for_session(&mut profile, &subjects);
        Ok(Point::new(profile, subjects))
    }

    /// Sets the keys of the load's flags in the profile. If there are flags, it also gives the profile a description
    /// that lists them, and a name that ends in their hash.
    fn apply_flags(&self, flags: &[Assignment], profile: &mut Profile) -> anyhow::Result<()> {
        assignment::apply(flags, profile, &mut [])?;
        // The user named no profile, so the built-in one is fitted to the flags.
        if self.load.is_whole_load {
            // Each producer needs at least one message in flight.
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
                // The description speaks of the faults that the upgrade replaces.
                profile.description = None;
            }
            profile.faults = vec![scenario::upgrade(release, profile)];
        }
    }

    /// Settles two defaults, the pacing slack and whether NATS gets message ids, as the baseline (the earlier run of
    /// `--baseline`) had them, so that the two runs can be compared.
    fn follow_baseline(&self, profile: &mut Profile, subjects: &mut [SubjectRequest]) {
        if let Some(pacing) = self.baseline.pacing() {
            profile.take_pacing_slack(pacing);
        }
        // Without a baseline too, this turns off the ids of a NATS subject whose load does not need them.
        for subject in subjects {
            subject.omit_needless_ids(self.profile, profile, &self.baseline.subjects);
        }
    }
}

/// Returns first the assignments to keys like `fault.1.at`, and second all other assignments.
fn split_off_keys_of_faults(assignments: &[Assignment]) -> (Vec<Assignment>, Vec<Assignment>) {
    assignments.iter().cloned().partition(|assignment| is_key_of_fault(&assignment.key))
}

/// Formats the flags as a command line has them, like `--rate 500/s --work 20ms`.
fn describe(flags: &[Assignment]) -> String {
    let words: Vec<_> = flags.iter().map(|flag| format!("--{} {}", flag.key, flag.text)).collect();
    words.join(" ")
}
