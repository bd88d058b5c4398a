//! Turns a [`Request`] into an [`Experiment`], and checks all that needs no server. Begin to read at `resolve`.
//!
//! A flag like `--rate`, `--set`, each value of `--sweep` and a method like `LoadTest::rate` all become an `Assignment`: a key,
//! its value, and where it came from. `assignment::apply` sets such keys. `key_flags` lists the flags that set the profile's key
//! of their name. `servers`, `pipeline` and `service` make the assignments of the flags that concern single subjects.
//!
//! A module imports only from those before it in this table, and `tests` checks that.
//!
//! | modules | what they do |
//! |---|---|
//! | `usage` `command_line` `secrets` `record` | Word the errors, the commands and the record, without secrets. |
//! | `key` `key_flags` `assignment` | Find a key, and set it. |
//! | `room` `scenario` `gates` `gate_options` `servers` `targets` `trust` `placement` | Describe the machines, servers, faults and gates. |
//! | `load` `caller` | Say what the user changes in the profile. |
//! | `probe` `curve` `workers` `point` | Describe a point, which is one complete load, and the loads that follow from it. |
//! | `systems` `faults` `platform` `checks` `standard` `modest_load` | Fit a load to its subjects, and refuse one that cannot run. |
//! | `builder` `set` `sweep` `question` `workloads` `input_hashes` | Build the points, and add what is asked about each. |
//! | `folder_profile` | Writes the profile that repeats a run. |
//! | `draft` `compare` `pipeline` `capacity` `service` | Choose the subjects and the profile, for each kind of run. |
//! | `resolved` `isolation` `programs` `forecast` `preview` `machines` | Describe the experiment, and say what it needs. |
//! | `request` `skips` `repeat` `resolve` | Lead from the request to the experiment. |

pub(crate) mod assignment;
mod builder;
pub(crate) mod caller;
pub(crate) mod capacity;
pub(crate) mod checks;
pub(crate) mod command_line;
mod compare;
pub(crate) mod curve;
mod draft;
pub(crate) mod faults;
pub(crate) mod folder_profile;
pub(crate) mod forecast;
pub(crate) mod gate_options;
mod gates;
pub(crate) mod input_hashes;
mod isolation;
mod key;
pub(crate) mod key_flags;
pub(crate) mod load;
mod machines;
pub(crate) mod modest_load;
pub(crate) mod pipeline;
pub(crate) mod placement;
mod platform;
mod point;
pub(crate) mod preview;
pub(crate) mod probe;
pub(crate) mod programs;
mod question;
pub(crate) mod record;
mod repeat;
mod request;
mod resolve;
mod resolved;
pub(crate) mod room;
pub(crate) mod scenario;
pub(crate) mod secrets;
pub(crate) mod servers;
pub(crate) mod service;
mod set;
mod skips;
mod standard;
mod sweep;
pub(crate) mod systems;
pub(crate) mod targets;
#[cfg(test)]
mod tests;
pub(crate) mod trust;
mod usage;
mod workers;
pub(crate) mod workloads;

pub(crate) use command_line::quoted;
pub(crate) use gates::Gates;
pub(crate) use point::{Point, Task, time_limit};
pub(crate) use probe::CapacityTask;
pub(crate) use request::{Kind, RUNS_FOLDER, Request};
pub(crate) use resolved::{Experiment, Isolation};
pub(crate) use usage::{Remarks, Usage};
