//! The types of both sides, and the calls that serve both.

pub(crate) mod clock;
pub(crate) mod cpu;
pub(crate) mod disk;
pub(crate) mod linux_only;
pub(crate) mod machine;
pub(crate) mod process;
