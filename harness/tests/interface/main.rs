//! What users rely on: the flags, the manual and the generated reference.

mod flags;
mod generated;
mod images;
mod limits;
mod manual;
