//! Lays out the words and draws the series: for the terminal, the page, and other tools.

pub mod export;
pub mod history;
pub mod render;
pub mod stored;
mod sweep;
pub mod terminal;
