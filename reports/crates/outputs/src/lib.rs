//! Lays out the words and draws the series of a report: for the terminal, the page, and other tools. Use it through
//! `queuebench-reports`, since everything here may change.
//!
//! An output is given ready values: a summary, a chart, or the rows of an export. This crate depends on no other part of
//! queuebench. So it has no record, no statistics and no conclusion, and can neither count nor judge.

#[doc(hidden)]
pub mod axis;
#[doc(hidden)]
pub mod chart;
#[doc(hidden)]
pub mod export;
#[doc(hidden)]
pub mod listings;
#[doc(hidden)]
pub mod numbers;
#[doc(hidden)]
pub mod render;
#[doc(hidden)]
pub mod summary;
#[doc(hidden)]
pub mod terminal;
