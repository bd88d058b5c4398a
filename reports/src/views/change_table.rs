//! The table of a comparison of runs, for a page.

use serde::Serialize;

use super::palette::Palette;
use crate::words::run_comparison::ChangeTable;

#[derive(Debug, Serialize)]
pub(crate) struct ColouredTable {
    table: ChangeTable,
    /// The palette index of each row's subject.
    places: Vec<u8>,
}

pub(crate) fn coloured(tables: Vec<ChangeTable>, palette: &Palette) -> Vec<ColouredTable> {
    let coloured = |table: ChangeTable| ColouredTable {
        places: table.rows.iter().map(|row| palette.place(&row.subject)).collect(),
        table,
    };
    tables.into_iter().map(coloured).collect()
}
