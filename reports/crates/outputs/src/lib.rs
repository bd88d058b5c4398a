//! Lays out a report for the terminal, the HTML page and the export formats. This crate is internal, and any release may change
//! it.
//!
//! It gets finished sentences, table cells and chart series, and depends on no other crate of queuebench. It never sees the record, so two
//! outputs cannot come to different results.

#![expect(missing_docs, reason = "internal: a comment stands only where a name does not say enough")]

pub mod axis;
pub mod chart;
pub mod export;
pub mod listings;
pub mod numbers;
pub mod render;
pub mod summary;
pub mod terminal;
mod xml;
