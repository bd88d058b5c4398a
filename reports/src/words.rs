//! Puts a conclusion into sentences and table cells. Every output shows these same words.

pub(crate) mod answer;
pub(crate) mod change;
mod children;
mod client;
pub(crate) mod columns;
pub(crate) mod curve;
pub(crate) mod fault_cost;
mod findings;
pub(crate) mod hold;
pub(crate) mod junit;
pub(crate) mod key_settings;
mod legend;
pub(crate) mod load;
pub(crate) mod marks;
pub(crate) mod objective;
pub(crate) mod outages;
pub(crate) mod run_comparison;
mod scaling;
pub(crate) mod sizes;
pub(crate) mod so_far;
pub(crate) mod summary;
pub(crate) mod summary_table;
mod sweep;
pub(crate) mod title;
mod upgrade;
pub(crate) mod variants;
pub(crate) mod violation;
