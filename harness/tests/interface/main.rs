//! What users rely on: the crate's items, the flags, the manual and the generated reference.

mod exports;
mod flags;
mod generated;
mod images;
mod limits;
mod manual;
