//! What users rely on: the flags, the manual, and the items of the releases.

mod flags;
mod generated;
mod images;
mod limits;
mod manual;
mod released_api;
mod released_types;
