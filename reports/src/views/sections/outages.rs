//! The bands of the outages that no fault of the run caused.

use queuebench_model::UnplannedOutage;
use queuebench_outputs::chart::{Band, Ink};

use crate::words::outages::label;

/// In order of time. `of_subjects` has the name of each subject that a chart shows, and its outages there.
pub(super) fn bands<'a>(
    of_subjects: impl ExactSizeIterator<Item = (&'a str, &'a [UnplannedOutage])>,
) -> Vec<Band> {
    let is_alone = of_subjects.len() == 1;
    let mut bands = Vec::new();
    for (name, outages) in of_subjects {
        for outage in outages {
            let words = if is_alone { label(outage) } else { format!("{name}: {}", label(outage)) };
            bands.push(Band::new(outage.start_s, outage.end_s(), &words, Ink::Fault));
        }
    }
    bands.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
    bands
}
