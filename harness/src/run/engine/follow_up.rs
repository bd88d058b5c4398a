//! The stages that follow a point's first trials: the search for headroom, and the soak test, which is called a *hold*.
//!
//! *Headroom* is how far above the rate of the user's objective a subject still meets that objective. A hold is one
//! long trial, which checks that a rate from short trials lasts. The *ladder* is the fixed series of rates that a curve
//! uses.

use queuebench_harness::profile::{Phase, RateShape};
use queuebench_model::{Capacity, HoldResult, Subject, Verdict};
use queuebench_reports::conclusion::Curve;
use queuebench_reports::conclusion::VerdictTable;
use queuebench_reports::gate::Slo;
use queuebench_reports::hold::{HOLD_FOLDER, attach};
use queuebench_reports::objective::HEADROOM_FOLDER;
use queuebench_reports::run::{Run, Warning, WarningCode};

use super::journal::{Journal, summarized};
use super::schedule::{HoldPlan, Holds, Schedule, Searches, rate_that_lasted};
use super::{AnyTestbed, ENDED_EARLY, Engine, Part};
use crate::capacity::round_rate;
use crate::run::experiment::curve::{self, CurveTask};
use crate::run::experiment::probe::hold_profile;
use crate::run::experiment::{CapacityTask, Point, Task};

/// The shares of a capacity at which holds run, one after another until one lasts. A capacity from short trials is
/// often a little too high.
const CAPACITY_SHARES: [f64; 4] = [1.0, 0.8, 0.5, 0.25];

/// The shares of a curve's highest sustained rate at which further holds run. Each result is rounded down to a rate of the
/// ladder, so 0.99 gives the next lower rate.
const CURVE_SHARES: [f64; 2] = [0.99, 0.5];

/// Runs the search for headroom and the holds that the point asks for. If the run `is_over`, it runs nothing, and only
/// records that the planned holds are missing.
pub(crate) async fn run(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    is_over: bool,
) -> anyhow::Result<()> {
    if part.point.headroom.is_none() && part.point.holds.is_empty() {
        return Ok(());
    }
    let (so_far, table) = summarized(&part.journal.record);
    let names = qualified_subjects(&part.point, &so_far, &table);
    if names.is_empty() {
        return Ok(());
    }
    if !is_over {
        let headline =
            part.journal.report_provisionally("it has only the first trials", engine.testbed.ui())?;
        engine.testbed.ui().say(&format!("provisional summary: {headline}"));
    }
    // From here on the record says that these holds are missing until they have run, however the run ends.
    for (name, _length) in &part.point.holds {
        if names.contains(&name.as_str()) {
            part.journal.subject(name).stages.holds = vec![HoldResult::not_run(ENDED_EARLY)];
        }
    }
    part.journal.save()?;
    if is_over {
        return Ok(());
    }

    // A capacity search has found the highest rates already. In any other run, the search for headroom finds them.
    let mut capacities = match &so_far.capacity {
        Some(search) => search.subjects.clone(),
        None => search_headroom(engine, part, &names).await?,
    };
    if !engine.testbed.is_stopped() {
        run_holds(engine, part, &names, &mut capacities).await?;
    }
    // The holds may have lowered those rates. Record them as the search's result, or else as each subject's headroom.
    match &mut part.journal.record.capacity {
        Some(search) => search.subjects = capacities,
        None => {
            for Capacity { subject, highest_per_s, limited_by, .. } in capacities {
                part.journal.subject(&subject).headroom = Some((highest_per_s, limited_by));
            }
        }
    }
    part.journal.save()
}

/// Returns the subjects that go on to the later stages. With an objective, they are those that met it. After a capacity
/// search, they are those with a capacity. Otherwise they are those that finished their rounds.
fn qualified_subjects<'r>(point: &Point, so_far: &'r Run, table: &VerdictTable) -> Vec<&'r str> {
    if let Some(objective) = &point.objective {
        return objective.met_by(so_far, table);
    }
    if let Some(search) = &so_far.capacity {
        let with_capacity = search.subjects.iter().filter(|it| it.highest_per_s.is_some());
        return with_capacity.map(|it| it.subject.as_str()).collect();
    }
    let finished = so_far.subjects.iter().filter(|it| !it.trials.is_empty() && it.cut_short().is_none());
    finished.map(|it| it.name.as_str()).collect()
}

/// Runs a later stage of the part `whole` with the load of `point`, in the subfolder `folder`, and returns the stage's
/// record. The stage's failures and broken guarantees are added to the journal of `whole`.
async fn run_in_folder(
    engine: &mut Engine<'_, impl AnyTestbed>,
    whole: &mut Part,
    point: Point,
    folder: &str,
    schedule: &mut dyn Schedule,
) -> anyhow::Result<Run> {
    let journal = whole.journal.begin_part(&point, "", folder)?;
    let mut part = Part { point, journal };
    Box::pin(engine.run_stage(std::slice::from_mut(&mut part), schedule)).await?;
    let report = engine.finish(part, None)?;
    Ok(whole.journal.add_part(report, folder))
}

/// Searches for the highest rate at which each subject still meets the objective. `met` names the subjects that met it
/// at its own rate. Returns an empty list if the point asks for no headroom.
async fn search_headroom(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    met: &[&str],
) -> anyhow::Result<Vec<Capacity>> {
    let (Some(mut task), Some(objective)) = (part.point.headroom.clone(), &part.point.objective) else {
        return Ok(Vec::new());
    };
    let ui = engine.testbed.ui();
    ui.say(&format!("the objective is met by {}; searching for the headroom", met.join(", ")));
    // The time limit is for one subject, and the subjects take turns.
    task.time_limit = task.time_limit.saturating_mul(met.len().try_into()?);
    let mut point = part.point.follow_up(part.point.profile.clone(), met);
    // The search runs only the objective's phase, without faults, and with the consumers that the phase had late on.
    point.profile.settle_in(&objective.phase);
    point.profile.phases.retain(|phase| phase.name == objective.phase);

    let mut schedule = Searches::new(task, Some(objective.rate_per_s));
    let record = run_in_folder(engine, part, point, HEADROOM_FOLDER, &mut schedule).await?;
    for subject in &record.subjects {
        // `broken_elsewhere` describes a guarantee that the subject broke in one of the search's trials.
        if let Some(how) = &subject.broken_elsewhere {
            let text = format!("{} broke its guarantee {how}.", subject.name);
            part.journal.warn([Warning::new(WarningCode::BrokenAboveTheLoad, Some(&subject.name), text)]);
        }
    }
    let mut capacities = record.capacity.map(|search| search.subjects).unwrap_or_default();
    capacities.retain(|capacity| !capacity.probes.is_empty());
    Ok(capacities)
}

/// What the holds of a point check.
#[derive(Clone, Copy)]
enum HoldTarget<'a> {
    /// The highest rate of its curve that each subject kept up with.
    EndOfCurve(&'a CurveTask),
    /// The rate that a search has found for each subject.
    Capacity(&'a CapacityTask),
    /// The user's own load, or the headroom above it.
    OwnLoad,
}

impl<'a> HoldTarget<'a> {
    /// Decides from the kind of run what the holds of `point` check.
    fn at_point(task: &'a Task, point: &'a Point) -> Self {
        match (task, &point.curve) {
            (Task::Capacity(search), _) => Self::Capacity(search),
            // An objective has a rate of its own to check.
            (Task::Rounds, Some(curve)) if point.objective.is_none() => Self::EndOfCurve(curve),
            (Task::Rounds, _) => Self::OwnLoad,
        }
    }

    /// Returns the phase that a hold prolongs, or `None` if the load has no suitable phase.
    fn phase(self, point: &Point) -> Option<Phase> {
        match self {
            Self::EndOfCurve(curve) => Some(curve.phase().clone()),
            Self::Capacity(search) => search.probe(&point.profile, search.bounds.from_per_s).phases.pop(),
            Self::OwnLoad => point.held_phase().cloned(),
        }
    }

    /// The conditions that a hold must meet.
    fn conditions(self, point: &'a Point) -> &'a [Slo] {
        match (self, &point.objective) {
            (Self::Capacity(search), _) => &search.slo,
            (Self::OwnLoad, Some(objective)) => &objective.conditions,
            (Self::OwnLoad, None) | (Self::EndOfCurve(_), _) => &[],
        }
    }

    /// Returns the rates at which a subject's holds are tried, highest first. A rate of `None` means the phase's load
    /// as it is, if that is no constant rate. `highest_per_s` is what a search has found, if anything.
    fn rates(self, subject: &Subject, phase: &Phase, highest_per_s: Option<f64>) -> Vec<Option<f64>> {
        let mut rates_per_s = match (self, &phase.rate) {
            (Self::EndOfCurve(_), _) => rates_of_curve(&Curve::reported(&subject.curve)),
            (Self::Capacity(_), _) => highest_per_s.map(rates_of_capacity).unwrap_or_default(),
            (Self::OwnLoad, Some(RateShape::Constant(own))) => rates_of_headroom(highest_per_s, own.get()),
            (Self::OwnLoad, _) => return vec![None],
        };
        rates_per_s.dedup();
        rates_per_s.into_iter().map(Some).collect()
    }
}

/// Runs the holds of the subjects `names`, each from the highest rate that its short trials showed. A capacity in
/// `capacities` that does not last is lowered to the rate that did.
async fn run_holds(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    names: &[&str],
    capacities: &mut [Capacity],
) -> anyhow::Result<()> {
    let Part { point, journal } = &mut *part;
    let target = HoldTarget::at_point(&engine.experiment.task, point);
    let Some(phase) = target.phase(point) else { return Ok(()) };
    let mut plans = Vec::new();
    for (name, length) in point.holds.iter().filter(|(name, _)| names.contains(&name.as_str())) {
        let highest_per_s = capacities.iter().find(|it| it.subject == *name).and_then(|it| it.highest_per_s);
        let subject = journal.subject(name);
        let rates_per_s = target.rates(subject, &phase, highest_per_s);
        if rates_per_s.is_empty() || subject.broken_elsewhere.is_some() {
            // The subject has no rate to check, or has broken its guarantee. Remove the note that its hold is missing.
            subject.stages.holds.clear();
        } else {
            plans.push(HoldPlan { subject: name.clone(), length: *length, rates_per_s });
        }
    }
    let Some(longest) = plans.iter().map(|plan| plan.length).max() else { return Ok(()) };
    let mut held = names.to_vec();
    held.retain(|name| plans.iter().any(|plan| plan.subject == *name));

    // This profile only prepares the stage, so it has the longest hold. The schedule makes each hold's own profile.
    let (profile, mut schedule) = if let HoldTarget::EndOfCurve(curve) = target {
        let profile = hold_profile(&curve::settled(&point.profile), &phase, Some(curve.first_per_s), longest);
        (profile, Holds::of_curve(phase, plans))
    } else {
        let profile = hold_profile(&point.profile, &phase, None, longest);
        (profile, Holds::new(target.conditions(point), point.profile.has_faults(), phase, plans))
    };
    let point = point.follow_up(profile, &held);
    let holds_record = run_in_folder(engine, part, point, HOLD_FOLDER, &mut schedule).await?;
    record_holds(&mut part.journal, &holds_record);
    lower_capacities(capacities, &holds_record);
    Ok(())
}

/// Copies the results of the holds from their own record, `holds_record`, into the journal of their point.
fn record_holds(journal: &mut Journal, holds_record: &Run) {
    // This gives each subject the figures of its last hold. The loops below copy the verdicts.
    attach(&mut journal.record, holds_record);
    for skipped in &holds_record.skipped {
        let cause = format!("it was skipped ({})", skipped.reason.lines().next().unwrap_or_default());
        journal.subject(&skipped.subject).stages.holds = vec![HoldResult::not_run(&cause)];
    }
    for held in &holds_record.subjects {
        let subject = journal.subject(&held.name);
        subject.stages.holds.clone_from(&held.stages.holds);
        if !held.curve.holds.is_empty() {
            subject.curve.holds.clone_from(&held.curve.holds);
        }
    }
}

/// Replaces each capacity whose first hold failed with the rate that lasted, or with `None` if no rate did.
fn lower_capacities(capacities: &mut [Capacity], holds_record: &Run) {
    for capacity in capacities {
        let Some(held) = holds_record.subject(&capacity.subject) else { continue };
        let Some(first) = held.stages.holds.first() else { continue };
        // A first hold that lasted or never began leaves the result of the search as it is.
        if first.rate_per_s.is_none() || first.verdict == Some(Verdict::Met) {
            continue;
        }
        (capacity.highest_per_s, capacity.limited_by) = rate_that_lasted(&held.stages.holds);
        // The search's confidence interval does not apply to the lowered rate.
        capacity.limit_ci95 = None;
    }
}

/// Returns the rates for the holds of a capacity: the capacity itself, and then its rounded shares.
fn rates_of_capacity(highest_per_s: f64) -> Vec<f64> {
    CAPACITY_SHARES
        .map(|share| if share < 1.0 { round_rate(highest_per_s * share) } else { highest_per_s })
        .into()
}

/// Returns the rates for the holds of a curve: the highest that the subject kept up with, the next lower rate of the
/// ladder, and about half of the first. The list is empty if the subject kept up with no rate.
fn rates_of_curve(measured: &Curve) -> Vec<f64> {
    let Some(kept) = measured.last_kept() else { return Vec::new() };
    let mut rates_per_s = vec![kept.offered_per_s];
    for share in CURVE_SHARES {
        if let Some(rung) = curve::ladder().rfind(|rung| rung.per_s <= share * kept.offered_per_s) {
            rates_per_s.push(rung.per_s);
        }
    }
    rates_per_s
}

/// Returns the rates for the holds of the user's load: the headroom `highest_per_s` if there is any, the geometric mean
/// if that is over twice the user's rate, and the user's rate `own_per_s`. A hold at a higher rate proves the lower
/// ones too, so most subjects need a single hold.
fn rates_of_headroom(highest_per_s: Option<f64>, own_per_s: f64) -> Vec<f64> {
    match highest_per_s {
        Some(highest) if highest > 2.0 * own_per_s => {
            vec![highest, round_rate((highest * own_per_s).sqrt()), own_per_s]
        }
        Some(highest) if highest > own_per_s => vec![highest, own_per_s],
        _ => vec![own_per_s],
    }
}
