//! Puts together all that an output shows: the cells of its tables, and the series of its charts.
//!
//! A view is made of a concluded run, and keeps nothing of it but ready values. The outputs are given only views.

mod change_table;
mod chart;
pub(crate) mod curve;
pub(crate) mod export;
pub(crate) mod history;
pub(crate) mod json;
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
