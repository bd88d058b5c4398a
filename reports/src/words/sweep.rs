//! The answer of a sweep: where the winner changes, where the objective is met, and how each subject's figure moves.

use indexmap::IndexMap;
use queuebench_model::Verdict;

use crate::{
    conclusion::{
        DeliveryState, Lead,
        sweep::{Measure, Point, Slice, Sweep, label},
    },
    run::Counted,
    text::{Scale, and, capitalized, distinct},
    words::{
        answer::{Answer, Line, SENTENCES_MAX, fill, joined, mark_first_look, none_lost, noun, top},
        curve,
        findings::Worded,
    },
};

pub(crate) mod caveats;
mod changes;
mod load;
mod summary;
mod workloads;

/// What a sentence is about, the most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Objective,
    Change,
    Lead,
    Tie,
    Trend,
    Limit,
    Aside,
}

impl Sweep {
    /// The answer over all points.
    pub fn answer(&self) -> Answer {
        let (lines, details) = self.sentences();
        Answer { headline: joined(&lines), details }
    }

    /// The lines at the top of every output, and the other sentences.
    pub(crate) fn sentences(&self) -> (Vec<Line>, Vec<String>) {
        let mut worded = Worded::from_findings(
            &self.conclusion().findings,
            &|points| self.name_points(points),
            self.spared().as_deref(),
        );
        worded.first.extend(self.cuts().map(Line::from));
        let mut reply = worded.upgrades;
        let overflow = reply.split_off(SENTENCES_MAX.min(reply.len()));
        reply.extend(self.keeping_up().into_iter().chain(self.lapses_in_holds()).map(Line::from));
        let mut details = worded.details;
        details.extend(overflow.iter().chain(&self.add_speed(&mut reply)).map(Line::to_string));
        if let Some(run) = self.each().max_by_key(|run| run.trials().count()) {
            mark_first_look(run, &mut reply);
        }
        let closings: Option<Vec<&str>> = self.points.iter().map(|point| none_lost(&point.run)).collect();
        // The longer one says less.
        let closing = closings.into_iter().flatten().max_by_key(|closing| closing.len());
        (top(&worded.first, &reply, closing), details)
    }

    /// Like ` at consumers = 4 to 16`.
    fn name_points(&self, points: &[usize]) -> String {
        self.places(|point| points.contains(&point.index)).map(|at| format!(" {at}")).unwrap_or_default()
    }

    /// Where the subjects with an allowed loss lost nothing.
    fn spared(&self) -> Option<String> {
        let mut clauses = Vec::new();
        for name in self.subjects() {
            let is_in =
                |point: &Point, state| point.about(name).is_some_and(|subject| subject.state == state);
            if self.points.iter().any(|point| is_in(point, DeliveryState::Missing))
                && let Some(at) = self.places(|point| is_in(point, DeliveryState::NoneLost))
            {
                clauses.push(format!("{name} lost none {at}"));
            }
        }
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }

    /// Adds to the answer what it has room for, on the objective and on speed. Returns the other sentences on them.
    fn add_speed(&self, reply: &mut Vec<Line>) -> Vec<Line> {
        if !self.points.iter().any(Point::is_measured) {
            reply.push("Nothing was measured.".to_owned().into());
            return Vec::new();
        }
        let mut all = self.objectives();
        if self.is_of_workloads() {
            let sentences = all.into_iter().map(|(_, text)| text).chain(self.workload_sentences());
            let mut lines = Vec::from_iter(sentences.map(Line::from));
            let said = fill(reply, lines.clone());
            return lines.split_off(said);
        }
        all.extend(self.limits());
        for measure in self.ranked() {
            for slice in self.slices() {
                all.extend(self.winners(&measure, &slice));
                all.extend(self.trends(&measure, &slice));
                all.extend(self.levels(&measure, &slice));
            }
            all.extend(self.changes_across(&measure));
        }
        let is_ranked = all.iter().any(|(topic, _)| (Topic::Change..=Topic::Tie).contains(topic));
        if !is_ranked && self.each().any(|run| run.groups().len() == run.subjects.len().max(2)) {
            all.push((
                Topic::Aside,
                "The systems give different guarantees, so they are not ranked.".to_owned(),
            ));
        }
        all.extend(
            self.places(|point| !point.is_measured())
                .map(|at| (Topic::Aside, format!("Nothing was measured {at}."))),
        );
        all.sort_by_key(|(topic, _)| *topic);
        let mut changes = self.changes();
        // With many values, the undecided ones give way.
        if changes.len() > SENTENCES_MAX {
            changes.sort_by_key(|change| change.brief.is_open);
        }
        // Where a setting is swept, the question is what it changes, and not who leads.
        let asks_for_changes = !changes.is_empty();
        let asked = all.iter().take_while(|(topic, _)| !asks_for_changes || *topic <= Topic::Change).count();
        let said = fill(reply, all[..asked].iter().map(|(_, text)| Line::from(text.clone())));
        if asks_for_changes && said == asked {
            let said = fill(reply, changes.iter().map(|change| change.with_figures.clone()));
            changes.drain(..said);
        }
        // A trend has only figures of the tables.
        let others = all.drain(said..).filter(|(topic, _)| *topic != Topic::Trend);
        changes.into_iter().map(|change| change.brief).chain(others.map(|(_, text)| text.into())).collect()
    }

    fn objectives(&self) -> Vec<(Topic, String)> {
        let Some(objective) = self.objective() else { return Vec::new() };
        let own = |point: &Point, name: &str| point.about(name)?.verdict;
        // One workload that meets it is not worth a word while another does not.
        let verdict = |point: &Point, name: &str| {
            let mut at_once = self.at_once_with(point).filter_map(|other| own(other, name));
            match own(point, name) {
                Some(Verdict::Met) if at_once.any(|verdict| verdict != Verdict::Met) => None,
                verdict => verdict,
            }
        };
        let [mut met, mut missed, mut open, mut cut]: [IndexMap<_, Vec<&str>>; 4] = Default::default();
        for name in self.subjects() {
            let places =
                |wanted| self.places(|point| point.is_measured() && verdict(point, name) == Some(wanted));
            // Only a miss at every point shows that it is met at none.
            let misses_all = self.points.iter().all(|point| verdict(point, name) == Some(Verdict::Missed));
            if misses_all && !self.is_of_workloads() {
                met.entry("at no point".to_owned()).or_default().push(name);
            } else if let Some(at) = places(Verdict::Met) {
                met.entry(at).or_default().push(name);
            } else if let Some(at) = places(Verdict::Missed) {
                missed.entry(at).or_default().push(name);
            }
            if let Some(at) = places(Verdict::NotJudged) {
                open.entry(at.replace("at every point", "at any point")).or_default().push(name);
            }
            if let Some(at) = places(Verdict::CutShort) {
                cut.entry(at).or_default().push(name);
            }
        }
        let verb = if met.is_empty() { "is not shown to be met:" } else { "is met" };
        let missed = missed.iter().map(|(at, names)| format!("{} missed it {at}", and(names)));
        let met = met.iter().map(|(at, names)| format!("by {} {at}", and(names)));
        let open =
            open.iter().map(|(at, names)| format!("the objective is inconclusive for {} {at}", and(names)));
        let cut = cut.iter().map(|(at, names)| format!("the load of {} was cut short {at}", and(names)));
        let mut clauses: Vec<_> = met.chain(missed).chain(open).chain(cut).collect();
        let all = self.conclusion().points.iter().flat_map(|point| &point.subjects);
        let meeting: Vec<_> = all.filter(|subject| subject.verdict == Some(Verdict::Met)).collect();
        if !meeting.is_empty() && meeting.iter().all(|subject| subject.is_yardstick) {
            clauses.push("an in-process queue does not count".to_owned());
        }
        vec![(
            Topic::Objective,
            format!("{} {verb} {}.", capitalized(&objective.words()), clauses.join("; ")),
        )]
    }

    /// What held each subject's consumers back, at the last point where something did.
    fn limits(&self) -> Vec<(Topic, String)> {
        let mut found = IndexMap::<_, Vec<&str>>::new();
        for name in self.subjects() {
            let limit = |Point { run, values, .. }: &Point| {
                Some((label(&self.axes, values), run.subject(name)?.consumer_limit()?))
            };
            if let Some(limit) = self.points.iter().rev().find_map(limit) {
                found.entry(limit).or_default().push(name);
            }
        }
        found
            .iter()
            .map(|((at, limit), names)| (Topic::Limit, format!("With {} at {at}, {limit}.", and(names))))
            .collect()
    }

    fn winners(&self, measure: &Measure, slice: &Slice<'_>) -> Vec<(Topic, String)> {
        // With fewer trials, the sentence of any other sweep says at which points they lack.
        let curves = self.curves(slice).filter(|_| measure.is_latency());
        if let Some(curves) =
            curves.filter(|curves| curves.rankings.iter().any(|ranking| !ranking.ranges.is_empty()))
        {
            let sentences = curve::sentences(&curves);
            let fixed =
                if slice.label.is_empty() { String::new() } else { format!("With {}: ", slice.label) };
            return sentences
                .into_iter()
                .map(|sentence| (Topic::Change, format!("{fixed}{sentence}")))
                .collect();
        }
        self.along(0, &slice.points.iter().collect::<Vec<_>>(), measure, &slice.label)
    }

    /// The changes of the winner along the second key.
    fn changes_across(&self, measure: &Measure) -> Vec<(Topic, String)> {
        let [first, _] = &self.axes[..] else { return Vec::new() };
        let mut changes = IndexMap::<_, Vec<usize>>::new();
        for at in 0..first.values.len() {
            let points: Vec<_> = self.slices().map(|slice| &slice.points[at]).collect();
            for (_, text) in
                self.along(1, &points, measure, "").into_iter().filter(|(topic, _)| *topic == Topic::Change)
            {
                changes.entry(text).or_default().push(at);
            }
        }
        let sentence = |(text, at): (String, Vec<usize>)| {
            (
                Topic::Change,
                format!("{} (with {} = {}).", text.trim_end_matches('.'), first.key, self.values(0, &at)),
            )
        };
        changes.into_iter().map(sentence).collect()
    }

    /// One sentence for each promise, about `points` that differ only in the key of `axis`.
    fn along(&self, axis: usize, points: &[&Point], measure: &Measure, fixed: &str) -> Vec<(Topic, String)> {
        if self.is_first_look() {
            return Vec::new();
        }
        let mut by_promise = IndexMap::<_, Vec<(usize, Lead)>>::new();
        for (at, point) in points.iter().enumerate() {
            for (promise, lead) in point.run.leads(&measure.phase, measure.metric) {
                by_promise.entry(promise).or_default().push((at, lead));
            }
        }
        let has_several = by_promise.len() > 1 || points.iter().any(|point| point.run.groups().len() > 1);
        let (key, values, title) = (&self.axes[axis].key, &self.axes[axis].values, self.title(measure));
        let sentence = |(promise, leads): (&str, Vec<(usize, Lead)>)| {
            let mut places = IndexMap::<_, Vec<usize>>::new();
            leads.iter().for_each(|(at, lead)| places.entry(lead_words(lead)).or_default().push(*at));
            let clauses = |prefix: &str| {
                let clause = |(words, at): (&String, &Vec<usize>)| {
                    format!("{words} at {prefix}{}", self.values(axis, at))
                };
                places.iter().map(clause).collect::<Vec<_>>().join("; ")
            };
            let changes: Vec<_> = changes(&leads)
                .iter()
                .map(|[a, b]| format!("between {key} = {} and {}", values[*a], values[*b]))
                .collect();
            let (topic, text) = if changes.is_empty() {
                let topic =
                    if leads.iter().any(|(_, lead)| matches!(lead, Lead::Held(_) | Lead::Contested(_))) {
                        Topic::Lead
                    } else {
                        Topic::Tie
                    };
                (topic, format!("in {title}, {}.", clauses(&format!("{key} = "))))
            } else {
                (
                    Topic::Change,
                    format!("the winner in {title} changes {}: {}.", changes.join(", and "), clauses("")),
                )
            };
            let promise = if has_several { format!("{promise}, ") } else { String::new() };
            (topic, capitalized(&format!("{}{promise}{text}", opening(fixed))))
        };
        by_promise.into_iter().map(sentence).collect()
    }

    /// Each subject's figure at both ends.
    fn trends(&self, measure: &Measure, slice: &Slice<'_>) -> Option<(Topic, String)> {
        let (axis, shown) = (&self.axes[0], |value| Scale::alone(measure.metric.unit(), value));
        let clause = |name: &&str| {
            let line = figures(slice, name, measure);
            let ((from, first), (to, last)) = (*line.first()?, *line.last()?);
            if line.len() == 1 {
                return Some(format!("{name} has {} at {from}", shown(first)));
            }
            if self.ignores_first_key(name) {
                let usual = Self::usual(slice, name, measure)?;
                return Some(format!("{name}, to which the swept key does not apply, has {}", shown(usual)));
            }
            let is_in_doubt =
                slice.points.iter().filter_map(|it| it.about(name)).any(|it| it.not_verified().is_some());
            let doubt = if is_in_doubt { " (not verified)" } else { "" };
            if line.iter().all(|(_, figure)| shown(*figure) == shown(first)) {
                return Some(format!("{name} stays at {} from {from} to {to}{doubt}", shown(first)));
            }
            if shown(first) == shown(last) {
                return Some(format!("{name} has {} both at {from} and at {to}{doubt}", shown(first)));
            }
            Some(format!("{name} goes from {} at {from} to {} at {to}{doubt}", shown(first), shown(last)))
        };
        let clauses: Vec<_> = self.subjects().iter().filter_map(clause).collect();
        let text = format!(
            "{}{}, by {}: {}.",
            opening(&slice.label),
            self.title(measure),
            axis.key,
            clauses.join("; ")
        );
        (!clauses.is_empty()).then(|| (Topic::Trend, capitalized(&text)))
    }

    /// Where each subject's rate stops growing.
    fn levels(&self, measure: &Measure, slice: &Slice<'_>) -> Option<(Topic, String)> {
        let axis = &self.axes[0];
        axis.numbers.as_ref()?;
        let clause = |name: &&str| {
            let point = slice.level_from(name, measure).filter(|_| !self.ignores_first_key(name))?;
            Some(format!("{name} is level from {} = {} on", axis.key, point.values[0]))
        };
        let clauses: Vec<_> = self.subjects().iter().filter_map(clause).collect();
        let text = format!("{}in {}, {}.", opening(&slice.label), self.title(measure), and(&clauses));
        (!clauses.is_empty()).then(|| (Topic::Limit, capitalized(&text)))
    }

    fn ignores_first_key(&self, name: &str) -> bool {
        let mut subjects = self.each().filter_map(|run| run.subject(name));
        subjects.any(|subject| subject.ignored_keys.contains(&self.axes[0].key))
    }

    /// Names the points that meet a condition, like `at consumers = 4 to 16`; `None` if none does.
    pub(crate) fn places(&self, is_meant: impl Fn(&Point) -> bool) -> Option<String> {
        if self.is_of_workloads() {
            let meant = self.points.iter().filter(|point| is_meant(point));
            return match &Vec::from_iter(meant.map(|point| point.values[0].as_str()))[..] {
                [] => None,
                all if all.len() == self.points.len() => Some("in every workload".to_owned()),
                some => Some(format!("in {}", and(some))),
            };
        }
        if self.points.iter().all(&is_meant) {
            return Some("at every point".to_owned());
        }
        let place = |Slice { label, points }: Slice<'_>| {
            let at: Vec<usize> = (0..points.len()).filter(|at| is_meant(&points[*at])).collect();
            let with = if label.is_empty() { label } else { format!(" with {label}") };
            (!at.is_empty()).then(|| format!("at {} = {}{with}", self.axes[0].key, self.values(0, &at)))
        };
        Some(self.slices().filter_map(place).collect::<Vec<_>>().join(", and "))
            .filter(|text| !text.is_empty())
    }

    /// The values at these indices. Three or more numbers in a row become a range.
    fn values(&self, axis: usize, indices: &[usize]) -> String {
        let axis = &self.axes[axis];
        let words = |row: &[usize]| match row {
            [first, _, .., last] if axis.numbers.is_some() => {
                vec![format!("{} to {}", axis.values[*first], axis.values[*last])]
            }
            _ => row.iter().map(|at| axis.values[*at].clone()).collect(),
        };
        and(&indices.chunk_by(|a, b| a + 1 == *b).flat_map(words).collect::<Vec<_>>())
    }
}

/// A subject's medians, each with its value of the first key.
fn figures<'s>(slice: &Slice<'s>, name: &str, measure: &Measure) -> Vec<(&'s String, f64)> {
    let of_point = |point: &'s Point| Some((&point.values[0], point.figure(name, measure)?.median));
    slice.points.iter().filter_map(of_point).collect()
}

/// The pairs of points between which the lead passes on. It does when none of those who have led so far still leads.
fn changes(leads: &[(usize, Lead)]) -> Vec<[usize; 2]> {
    let (mut found, mut holders, mut last) = (Vec::new(), Vec::new(), None);
    for (at, lead) in leads {
        let (Lead::Held(names) | Lead::Contested(names)) = lead else { continue };
        holders.retain(|holder| names.contains(holder));
        if holders.is_empty() {
            found.extend(last.map(|last| [last, *at]));
            holders.clone_from(names);
        }
        last = Some(*at);
    }
    found
}

fn lead_words(lead: &Lead) -> String {
    match lead {
        Lead::Held(names) if names.len() == 1 => format!("{} leads", names[0]),
        Lead::Held(names) => format!("{} share the lead", and(names)),
        Lead::Contested(names) => format!("the lead is inconclusive between {}", and(names)),
        Lead::Tie => "there is a tie".to_owned(),
        Lead::NotDecided => "the lead is inconclusive".to_owned(),
        Lead::TooFewTrials => "there are too few trials to tell".to_owned(),
        Lead::HarnessLimited => "queuebench was the bottleneck".to_owned(),
        Lead::OwnChoice => "the lead may come from a setting of queuebench".to_owned(),
        Lead::Unsent => "a part of the load was never sent".to_owned(),
    }
}

fn opening(fixed: &str) -> String {
    if fixed.is_empty() { String::new() } else { format!("with {fixed}, ") }
}

impl Sweep {
    /// `end-to-end p95 at 2,000 messages/s`. It names the phase where the load differs between points.
    pub(crate) fn title(&self, Measure { metric, phase }: &Measure) -> String {
        let runs = self.each().filter(|run| run.measured_phases().contains(phase));
        let loads: Vec<String> = runs.map(|run| run.load_of(phase)).collect();
        let noun = noun(*metric)
            .replace(Counted::Messages.one(), self.whole.counted.one())
            .replace("end to end", "end-to-end");
        let is_shared = |load: &str| {
            self.each().any(|run| {
                run.measured_phases().iter().any(|other| other != phase && run.load_of(other) == load)
            })
        };
        match distinct(&loads)[..] {
            _ if self.has_workloads() => format!("{noun} in {phase}"),
            [load] if is_shared(load) => format!("{noun} {load} in {phase}"),
            [load] => format!("{noun} {load}"),
            _ if self.each().all(|run| run.measured_phases().len() < 2) => noun,
            _ => format!("{noun} in {phase}"),
        }
    }
}
