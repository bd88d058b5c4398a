//! The stages that follow from a point's first answer: the search for headroom, and the hold.

use queuebench_model::{Capacity, HoldResult, Verdict};
use queuebench_reports::conclusion::Curve;
use queuebench_reports::hold::{HOLD_FOLDER, attach};
use queuebench_reports::objective::HEADROOM_FOLDER;
use queuebench_reports::run::{Run, Warning, WarningCode};

use super::journal::summarized;
use super::schedule::{Holds, Ladder, Schedule, Searches, lasted};
use super::{AnyTestbed, ENDED_EARLY, Engine, Part};
use crate::capacity::round_rate;
use crate::profile::RateShape;
use crate::run::experiment::probe::hold_profile;
use crate::run::experiment::{Point, Task, curve};

/// The shares of a capacity that are held, until one lasts. A limit from short trials is often a little too high.
const CAPACITY_SHARES: [f64; 4] = [1.0, 0.8, 0.5, 0.25];

/// The same for the end of a curve. Each stands for the next rate of the ladder.
const CURVE_SHARES: [f64; 3] = [1.0, 0.99, 0.5];

/// Runs all that the point asks for beyond its first stage. If the run `is_over`, it only notes the holds that are due.
pub(crate) async fn run(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    is_over: bool,
) -> anyhow::Result<()> {
    if part.point.headroom.is_none() && part.point.holds.is_empty() {
        return Ok(());
    }
    let so_far = summarized(&part.journal.record);
    let names = qualified(&part.point, &so_far);
    if names.is_empty() {
        return Ok(());
    }
    if !is_over {
        let headline =
            part.journal.report_provisionally("it has only the first trials", engine.testbed.ui())?;
        engine.testbed.ui().say(&format!("provisional summary: {headline}"));
    }
    // From here on the record lacks these holds until they have run, however the run ends.
    for (name, _) in part.point.holds.iter().filter(|(name, _)| names.contains(&name.as_str())) {
        part.journal.subject(name).stages.holds = vec![HoldResult::not_run(ENDED_EARLY)];
    }
    part.journal.save()?;
    if is_over {
        return Ok(());
    }
    let mut found = match &so_far.capacity {
        Some(search) => search.subjects.clone(),
        None => search_headroom(engine, part, &names).await?,
    };
    if !engine.testbed.is_stopped() {
        hold(engine, part, &names, &mut found).await?;
    }
    match &mut part.journal.record.capacity {
        Some(search) => search.subjects = found,
        None => {
            for found in found {
                part.journal.subject(&found.subject).headroom = Some((found.highest_per_s, found.limited_by));
            }
        }
    }
    part.journal.save()
}

/// The subjects that get a hold: those that met the objective, have a capacity, or finished their rounds.
fn qualified<'r>(point: &Point, so_far: &'r Run) -> Vec<&'r str> {
    match (&point.objective, &so_far.capacity) {
        (Some(objective), _) => objective.met_by(so_far),
        (_, Some(search)) => search
            .subjects
            .iter()
            .filter(|it| it.highest_per_s.is_some())
            .map(|it| it.subject.as_str())
            .collect(),
        _ => {
            let whole = so_far.subjects.iter().filter(|it| !it.trials.is_empty() && it.cut_short().is_none());
            whole.map(|it| it.name.as_str()).collect()
        }
    }
}

/// Runs a stage in a folder below that of `whole`, for which all that it proves counts too.
async fn stage(
    engine: &mut Engine<'_, impl AnyTestbed>,
    whole: &mut Part,
    point: Point,
    folder: &str,
    schedule: &mut dyn Schedule,
) -> anyhow::Result<Run> {
    let mut parts = [Part { journal: whole.journal.begin_part(&point, "", folder)?, point }];
    Box::pin(engine.stage(&mut parts, schedule)).await?;
    let [part] = parts;
    Ok(whole.journal.take_part(engine.finish(part, None)?, folder))
}

async fn search_headroom(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    met: &[&str],
) -> anyhow::Result<Vec<Capacity>> {
    let (Some(mut task), Some(objective)) = (part.point.headroom.clone(), &part.point.objective) else {
        return Ok(Vec::new());
    };
    engine
        .testbed
        .ui()
        .say(&format!("the objective is met by {}; searching for the headroom", met.join(", ")));
    task.time_limit = task.time_limit.saturating_mul(met.len().try_into()?);
    let mut point = part.point.follow_up(part.point.profile.clone(), met);
    point.profile.settle_in(&objective.phase);
    point.profile.phases.retain(|phase| phase.name == objective.phase);

    let mut schedule = Searches::new(task, Some(objective.rate_per_s));
    let search = stage(engine, part, point, HEADROOM_FOLDER, &mut schedule).await?;
    part.journal.warn(search.subjects.iter().filter_map(|it| {
        let text = format!("{} broke its guarantee {}.", it.name, it.broken_elsewhere.as_deref()?);
        Some(Warning::new(WarningCode::BrokenAboveTheLoad, Some(&it.name), text))
    }));
    Ok(search.capacity.into_iter().flat_map(|it| it.subjects).filter(|it| !it.probes.is_empty()).collect())
}

/// Holds each subject at the most that it claims, and lowers in `found` the rates that do not last.
async fn hold(
    engine: &mut Engine<'_, impl AnyTestbed>,
    part: &mut Part,
    names: &[&str],
    found: &mut [Capacity],
) -> anyhow::Result<()> {
    let Part { point, journal } = &mut *part;
    // An objective has a rate of its own to check.
    let curve = point.curve.as_ref().filter(|_| point.objective.is_none());
    let (slo, phase) = match &engine.experiment.task {
        Task::Rounds if let Some(curve) = curve => (&[][..], Some(curve.phase().clone())),
        Task::Capacity(task) => {
            (&task.slo[..], task.probe(&point.profile, task.bounds.from_per_s).phases.pop())
        }
        Task::Rounds => {
            (point.objective.as_ref().map_or(&[][..], |it| &it.conditions), point.held_phase().cloned())
        }
    };
    let Some(phase) = phase else { return Ok(()) };
    let has_faults = point.profile.has_faults();
    let mut ladders = Vec::new();
    for (subject, length) in
        point.holds.iter().filter(|(subject, _)| names.contains(&subject.as_str())).cloned()
    {
        let highest = found.iter().find(|it| it.subject == subject).and_then(|it| it.highest_per_s);
        let mut rates_per_s = match (&engine.experiment.task, &phase.rate) {
            _ if curve.is_some() => rates_of_curve(&Curve::reported(&journal.subject(&subject).curve)),
            (Task::Capacity(_), _) => highest.into_iter().flat_map(rates_of_capacity).map(Some).collect(),
            (_, Some(RateShape::Constant(own))) => rates_of_headroom(highest, own.get()).map(Some).collect(),
            _ => vec![None],
        };
        rates_per_s.dedup();
        if !rates_per_s.is_empty() && journal.subject(&subject).broken_elsewhere.as_deref().is_none() {
            ladders.push(Ladder { subject, length, rates_per_s });
        } else {
            journal.subject(&subject).stages.holds = Vec::new();
        }
    }
    let Some(longest) = ladders.iter().map(|ladder| ladder.length).max() else { return Ok(()) };
    let held: Vec<&str> =
        names.iter().copied().filter(|name| ladders.iter().any(|ladder| ladder.subject == *name)).collect();
    let (profile, mut schedule) = match curve {
        Some(curve) => {
            let profile =
                hold_profile(&curve::settled(&point.profile), &phase, Some(curve.first_per_s), longest);
            (profile, Holds::of_curve(phase, ladders))
        }
        None => {
            (hold_profile(&point.profile, &phase, None, longest), Holds::new(slo, has_faults, phase, ladders))
        }
    };
    let point = point.follow_up(profile, &held);
    let hold = stage(engine, part, point, HOLD_FOLDER, &mut schedule).await?;
    attach(&mut part.journal.record, &hold);
    for skipped in &hold.skipped {
        let cause = format!("it was skipped ({})", skipped.reason.lines().next().unwrap_or_default());
        part.journal.subject(&skipped.subject).stages.holds = vec![HoldResult::not_run(&cause)];
    }
    for subject in &hold.subjects {
        let holds = subject.stages.holds.clone();
        // A first hold that lasts or never began leaves the result of the search as it is.
        let is_lowered =
            holds.first().is_some_and(|it| it.rate_per_s.is_some() && it.verdict != Some(Verdict::Met));
        for found in found.iter_mut().filter(|it| is_lowered && it.subject == subject.name) {
            let (highest_per_s, limited_by) = lasted(&holds);
            found.highest_per_s = highest_per_s;
            found.limited_by = limited_by;
            found.limit_ci95 = None;
        }
        let whole = part.journal.subject(&subject.name);
        whole.stages.holds = holds;
        if !subject.curve.holds.is_empty() {
            whole.curve.holds.clone_from(&subject.curve.holds);
        }
    }
    Ok(())
}

fn rates_of_capacity(highest: f64) -> impl Iterator<Item = f64> {
    CAPACITY_SHARES
        .into_iter()
        .map(move |share| if share < 1.0 { round_rate(highest * share) } else { highest })
}

/// The highest rate that was kept up with, the next lower one of the ladder, and about half of the first.
fn rates_of_curve(measured: &Curve) -> Vec<Option<f64>> {
    let Some(kept_per_s) = measured.last_kept().map(|point| point.offered_per_s) else { return Vec::new() };
    let up_to = |share: f64| Some(curve::ladder().rfind(|rung| rung.per_s <= share * kept_per_s)?.per_s);
    CURVE_SHARES.into_iter().map(up_to).filter(Option::is_some).collect()
}

/// A hold at the headroom's rate proves the lower one too, so most subjects need a single hold.
fn rates_of_headroom(highest: Option<f64>, own: f64) -> impl Iterator<Item = f64> {
    let between =
        highest.filter(|highest| *highest > 2.0 * own).map(|highest| round_rate((highest * own).sqrt()));
    highest.filter(|highest| *highest > own).into_iter().chain(between).chain([own])
}
