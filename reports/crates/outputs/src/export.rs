//! The formats for other tools, and Markdown. Each module has the type of what it is given.

pub mod bencher;
pub mod csv;
pub mod dashboard;
pub mod hgrm;
pub mod junit;
pub mod markdown;
pub mod omb;
pub mod openmetrics;
