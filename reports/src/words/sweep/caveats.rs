//! The caveats and notes of a sweep: each kind once, with the points that have it.

use indexmap::IndexMap;

use crate::{
    conclusion::{
        Caveat, Concluded, place,
        sweep::{Point, Sweep},
        undecided_caveat,
    },
    text::without_log,
    words::{answer::Line, curve, summary::note_text},
};

impl Sweep {
    /// Skipped subjects, and what could change an answer with these `lines`.
    pub(crate) fn caveats(&self, lines: &[Line]) -> Vec<Caveat> {
        let mut all = self.gathered(|run| {
            let skipped = run
                .skipped
                .iter()
                .map(|it| (format!("{} was skipped", it.subject), without_log(&it.reason).0));

            let caveats = place(run, false).caveats.into_iter().map(|it| (it.title, it.text));
            skipped.chain(caveats).collect()
        });
        if let Some(curves) = self.slices().find_map(|slice| self.curves(&slice)) {
            all.extend(curve::limits(&curves));
        }
        all.extend(
            self.each().next().and_then(|run| undecided_caveat(run, lines.iter().any(|line| line.is_open))),
        );
        all
    }

    /// The other warnings.
    pub(crate) fn notes(&self) -> Vec<Caveat> {
        self.gathered(|run| {
            let notes = place(run, false).notes.into_iter().filter(|_| run.trials().next().is_some());
            let titled = notes.map(|it| {
                let about = it.subject.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
                (format!("{}{about}", it.title()), note_text(run, it))
            });
            titled.collect()
        })
    }

    /// Joins the titles and texts of all points. The first point with a title gives the text.
    fn gathered(&self, of: fn(&Concluded) -> Vec<(String, String)>) -> Vec<Caveat> {
        let mut found = IndexMap::<_, (String, Vec<&Point>)>::new();
        for point in &self.points {
            for (title, text) in of(&point.run) {
                found.entry(title).or_insert((text, Vec::new())).1.push(point);
            }
        }
        let all = found.into_iter().filter_map(|(title, (text, points))| {
            let places = self.places(|point| points.iter().any(|it| it.values == point.values))?;
            Some(Caveat { title: format!("{title} {places}"), text })
        });
        all.collect()
    }
}
