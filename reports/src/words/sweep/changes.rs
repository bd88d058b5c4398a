//! In a sweep of a subject's setting, says how each later value differs from the first.

use queuebench_model::Direction;

use crate::{
    conclusion::{
        Subject, SubjectConclusion,
        sweep::{Measure, Point, Slice, Sweep},
    },
    words::change::{ChangeLine, Pair},
};

impl Point {
    fn has_load_of(&self, other: &Self) -> bool {
        let keys = [self, other]
            .into_iter()
            .filter_map(|it| it.run.profile.as_written.as_object())
            .flat_map(|it| it.keys());
        // The name of a load that flags describe is a digest of those flags.
        keys.filter(|key| !["name", "description", "subjects"].contains(&key.as_str()))
            .all(|key| self.run.profile.as_written[key] == other.run.profile.as_written[key])
    }
}

impl Sweep {
    /// A line for each subject, later value and metric. Empty if the first key changes the load.
    pub(super) fn changes(&self) -> Vec<ChangeLine> {
        let mut measures = self.ranked();
        measures.sort_by_key(|it| it.metric.better() == Direction::Higher);
        let mut lines = Vec::new();
        for slice in self.slices() {
            lines.extend(
                self.subjects().into_iter().flat_map(|name| self.changes_of(name, &slice, &measures)),
            );
        }
        lines
    }

    /// The subject, unless its delivery is in doubt at that point.
    fn sound<'p>(&self, point: &'p Point, name: &str) -> Option<&'p Subject> {
        point.run.subject(name).filter(|_| point.about(name).is_some_and(SubjectConclusion::is_sound))
    }

    fn changes_of(&self, name: &str, slice: &Slice<'_>, measures: &[Measure]) -> Vec<ChangeLine> {
        let (key, first) = (self.axes[0].key.as_str(), &slice.points[0]);
        if !slice.points.iter().all(|point| point.has_load_of(first)) {
            return Vec::new();
        }
        let Some(from) = self.sound(first, name).filter(|it| !it.ignored_keys.contains(&self.axes[0].key))
        else {
            return Vec::new();
        };
        let key = ["subjects.", &format!("{name}."), "server_settings."]
            .iter()
            .fold(key, |key, prefix| key.strip_prefix(prefix).unwrap_or(key));
        let fixed = if slice.label.is_empty() { String::new() } else { format!(", at {}", slice.label) };
        let mut lines = Vec::new();
        for point in &slice.points[1..] {
            let Some(to) = self.sound(point, name) else { continue };
            let question =
                format!("From {name} with {key} = {} to {}{fixed}", first.values[0], point.values[0]);
            let pair = Pair { run: &point.run, from, to };
            lines.extend(measures.iter().filter_map(|it| pair.line(&question, &it.phase, it.metric)));
        }
        lines
    }
}
