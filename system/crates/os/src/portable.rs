//! The side for macOS, written with calls that Linux has too. The side for Linux documents the items, and comments here
//! say what differs.
#![allow(missing_docs)]

pub(crate) mod clock;
pub(crate) mod cpu;
pub(crate) mod disk;
pub(crate) mod inspect;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod process;
