//! The caveats and notes of a sweep: each kind once, with the points that have it.

use indexmap::IndexMap;

use crate::{
    conclusion::{
        Caveat, Concluded, Curves, QUIET, place,
        sweep::{Point, Sweep},
        undecided_caveat,
    },
    run::WarningCode,
    text::{distinct, without_log},
    words::{
        answer::{Line, caveats::of_subjects, own_choices::OWN_WAIT},
        curve,
        summary::note_text,
    },
};

/// Where curves tell whether a busy machine could change the answer, that of a single point is only a note.
fn is_busy(caveat: &Caveat) -> bool {
    caveat.title == WarningCode::MachineBusy.title()
}

impl Sweep {
    /// Skipped subjects, and what could change an answer with these `lines`.
    pub(crate) fn caveats(&self, lines: &[Line]) -> Vec<Caveat> {
        let has_curves = self.is_told_by_curves();
        let mut all = Vec::from_iter(self.other_durability());
        all.extend(self.gathered(&|run| {
            let skipped = run
                .skipped
                .iter()
                .map(|it| (format!("{} was skipped", it.subject), without_log(&it.reason).0));

            let mut all = [of_subjects(run), place(run, false).caveats].concat();
            all.retain(|caveat| !(has_curves && is_busy(caveat)));
            all.iter_mut().for_each(|caveat| self.drop_swept_advice(caveat));
            skipped.chain(all.into_iter().map(|caveat| (caveat.title, caveat.text))).collect()
        }));
        let curves = Vec::from_iter(self.slices().filter_map(|slice| self.curves(&slice)));
        if has_curves {
            all.extend(curve::disturbance(&distinct(curves.iter().flat_map(Curves::disturbed_subjects))));
        }
        all.extend(curves.first().map(curve::limits).unwrap_or_default());
        all.extend(
            self.each().next().and_then(|run| undecided_caveat(run, lines.iter().any(|line| line.is_open))),
        );
        all
    }

    /// A sweep over the setting of a wait has tried it already.
    fn drop_swept_advice(&self, caveat: &mut Caveat) {
        let mut keys = self.axes.iter().filter_map(|axis| axis.key.rsplit('.').next());
        if caveat.title == OWN_WAIT
            && let Some(at) = caveat.text.rfind(" Try ")
            && keys.any(|key| caveat.text[at..].contains(key))
        {
            caveat.text.truncate(at);
        }
    }

    /// Names each subject that promises more at some points than at others.
    fn other_durability(&self) -> Option<Caveat> {
        let of_subject = |name: &&str| {
            let label = |point: &Point| Some(point.run.subject(name)?.promise.label());
            let labels = Vec::from_iter(self.points.iter().filter_map(label));
            let at = |wanted: &&str| {
                Some(format!("{wanted} {}", self.places(|point| label(point).as_deref() == Some(wanted))?))
            };
            let clauses = Vec::from_iter(distinct(&labels).iter().filter_map(at));
            (clauses.len() > 1).then(|| format!("What {name} acknowledges is {}.", clauses.join(", but ")))
        };
        let sentences = Vec::from_iter(self.subjects().iter().filter_map(of_subject));
        let advice = "A point that guarantees less may be faster for that alone, so rank only points that guarantee the same.";
        (!sentences.is_empty())
            .then(|| Caveat::new("Durability differs", format!("{} {advice}", sentences.join(" "))))
    }

    /// The other warnings.
    pub(crate) fn notes(&self) -> Vec<Caveat> {
        let has_curves = self.is_told_by_curves();
        self.gathered(&|run| {
            let placed = place(run, false);
            let notes = placed.notes.into_iter().filter(|_| run.trials().next().is_some());
            let titled = notes.map(|it| {
                let about = it.subject.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
                (format!("{}{about}", it.title()), note_text(run, it))
            });
            let left = placed.caveats.into_iter().filter(|caveat| has_curves && is_busy(caveat));
            titled
                .chain(
                    left.map(|caveat| (caveat.title, caveat.text.replace(QUIET, "").trim_end().to_owned())),
                )
                .collect()
        })
    }

    /// Joins the titles and texts of all points. The first point with a title gives the text.
    fn gathered(&self, of: &dyn Fn(&Concluded) -> Vec<(String, String)>) -> Vec<Caveat> {
        let mut found = IndexMap::<_, (Vec<String>, Vec<&Point>)>::new();
        for point in &self.points {
            for (title, text) in of(&point.run) {
                let (texts, points) = found.entry(title).or_default();
                texts.push(text);
                points.push(point);
            }
        }
        let all = found.into_iter().filter_map(|(title, (texts, points))| {
            let places = self.places(|point| points.iter().any(|meant| meant.values == point.values))?;
            // Its figures may hold only there.
            let which = if texts.iter().all(|text| *text == texts[0]) { "" } else { "(the first is shown) " };
            let is_of_whole_load = self.is_of_workloads() && points.len() >= self.points.len();
            let title = if is_of_whole_load { title } else { format!("{title} {places}") };
            Some(Caveat { title, text: format!("{which}{}", texts[0]) })
        });
        all.collect()
    }
}
