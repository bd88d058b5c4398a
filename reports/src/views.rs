//! Collects the table cells and chart series that an output shows.
//!
//! A view has only finished values, and no reference to the run. So an output cannot compute a figure in a way of its own.

mod again;
mod change_table;
mod chart;
pub(crate) mod curve;
pub(crate) mod export;
pub(crate) mod history;
pub(crate) mod history_page;
pub(crate) mod json;
mod limits;
pub(crate) mod listings;
pub(crate) mod omb;
pub(crate) mod page;
mod palette;
pub(crate) mod runs;
mod sections;
mod smoothing;
mod stages;
pub(crate) mod stored;
pub(crate) mod sweep;
mod tables;
