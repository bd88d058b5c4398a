//! Says who carries the load at which points of a sweep, who does not, and who did not get all of it.

use indexmap::IndexMap;
use queuebench_model::Unit;

use crate::{
    conclusion::{
        Lapse, LoadOutcome,
        sweep::{Point, Sweep},
    },
    text::{Scale, and},
    words::answer::lapses,
};

type IsOutcome = fn(&LoadOutcome) -> bool;

/// Each outcome of the short trials, with its verb for one subject and for several.
const OUTCOMES: [(IsOutcome, [&str; 2]); 3] = [
    (|outcome| *outcome == LoadOutcome::KeptUp, ["keeps up", "keep up"]),
    (|outcome| matches!(outcome, LoadOutcome::FellBehind { .. }), ["falls behind", "fall behind"]),
    (
        |outcome| matches!(outcome, LoadOutcome::Failed { .. }),
        ["does not accept all requests", "do not accept all requests"],
    ),
];

impl Sweep {
    /// Like `wide keeps up at every point; tight keeps up at rate = 40/s, and falls behind at 160/s.`
    ///
    /// `None` if nobody falls short. An objective includes it.
    pub(super) fn keeping_up(&self) -> Option<String> {
        if !self.has_shortfall() {
            return None;
        }
        let mut by_places = IndexMap::<_, Vec<&str>>::new();
        for name in self.subjects() {
            let outcomes = Vec::from_iter(self.points.iter().map(|point| point.outcome(name)));
            let places = OUTCOMES.map(|(is_meant, _)| {
                self.places(|point| outcomes[point.index].as_ref().is_some_and(is_meant))
            });
            if places.iter().any(Option::is_some) {
                by_places.entry(places).or_default().push(name);
            }
        }
        // Those that carry all of it come first.
        by_places.sort_by_cached_key(|[_, behind, failed], _| behind.is_some() || failed.is_some());
        let key = format!("{} = ", self.axes[0].key);
        let clause = |(places, names): (&[Option<String>; 3], &Vec<&str>)| {
            let mut parts = Vec::new();
            for (at, (_, verbs)) in places.iter().zip(OUTCOMES) {
                let Some(at) = at else { continue };
                let at = if parts.is_empty() { at.clone() } else { at.replace(&key, "") };
                parts.push(format!("{} {at}", verbs[usize::from(names.len() > 1)]));
            }
            format!("{} {}", and(names), parts.join(", and "))
        };
        sentence(&Vec::from_iter(by_places.iter().map(clause)))
    }

    /// Like `nats falls behind in its hold at rate = 400/s, with a p95 of 8.63 s.`
    pub(super) fn lapses_in_holds(&self) -> Option<String> {
        let mut clauses = Vec::new();
        for name in self.subjects() {
            for lapse in [Lapse::FellBehind, Lapse::Failed, Lapse::SlowedDown] {
                clauses.extend(self.lapse_in_holds(name, lapse));
            }
        }
        sentence(&clauses)
    }

    fn lapse_in_holds(&self, name: &str, lapse: Lapse) -> Option<String> {
        let mut points = Vec::new();
        let mut p95s_us = Vec::new();
        let mut is_lower_bound = false;
        let mut doubts = Vec::new();
        for Point { run, index, .. } in &self.points {
            let found = run.subject(name).and_then(|subject| subject.lapse_in_hold());
            let Some((hold, _)) = found.filter(|(_, found)| *found == lapse) else { continue };
            points.push(*index);
            let metric = run.latency_metric(&hold.trend.phase);
            p95s_us.extend(hold.figure(metric));
            is_lower_bound |= hold.is_lower_bound(metric);
            doubts.push(lapses::doubt(hold));
        }
        // One calm hold is enough to blame the subject.
        let doubt = doubts.into_iter().min_by_key(|doubt| doubt.len())?;
        let bound = match p95s_us.len() {
            _ if is_lower_bound => "at least ",
            2.. => "up to ",
            _ => "",
        };
        let figure = p95s_us.into_iter().reduce(f64::max).map_or_else(String::new, |highest_us| {
            format!(", with a p95 of {bound}{}", Scale::alone(Unit::Microseconds, highest_us))
        });
        Some(format!("{name} {}{}{figure}{doubt}", lapses::verb(lapse), self.name_points(&points)))
    }

    /// Like `nats was cut short at rate = 400/s, because the run was interrupted.` An objective includes it.
    pub(super) fn cuts(&self) -> Option<String> {
        if self.objective().is_some() {
            return None;
        }
        let mut by_place = IndexMap::<_, Vec<&str>>::new();
        for name in self.subjects() {
            let cause = |point: &Point| point.about(name)?.cut_short.clone();
            if let Some(place) =
                self.places(|point| cause(point).is_some()).zip(self.points.iter().find_map(cause))
            {
                by_place.entry(place).or_default().push(name);
            }
        }
        let clause = |((at, cause), names): (&(String, String), &Vec<&str>)| {
            let verb = if names.len() == 1 { "was" } else { "were" };
            format!("{} {verb} cut short {at}, because {cause}", and(names))
        };
        sentence(&Vec::from_iter(by_place.iter().map(clause)))
    }
}

fn sentence(clauses: &[String]) -> Option<String> {
    (!clauses.is_empty()).then(|| format!("{}.", clauses.join("; ")))
}
