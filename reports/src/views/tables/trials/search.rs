//! The trials of a search for the highest rate.

use super::{Group, Row, Trials, target};
use crate::{
    conclusion::{Concluded, Origin},
    views::{palette::Palette, sections::table_of_search, tables::name},
};

pub(super) fn table(run: &Concluded, palette: &Palette) -> Trials {
    let mut trials = Trials { title: "In the search", head: Vec::new(), groups: Vec::new() };
    let Some(search) = &run.capacity else { return trials };
    // Its first two columns are the subject and the kind of step.
    let all = table_of_search(search, run.counted);
    trials.head = all.head[2..].to_vec();
    for subject in &run.subjects {
        let own = all.rows.iter().filter(|row| row[0] == subject.name);
        trials.groups.push(Group {
            id: target(run, subject, &Origin::Search),
            subject: name(subject, palette),
            label: String::new(),
            rows: own.map(|row| Row::plain(row[1].clone(), row[2..].to_vec())).collect(),
        });
    }
    trials
}
