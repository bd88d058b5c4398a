//! Real servers, started, broken, restarted and stopped, with real clients; and every way in which a start
//! can fail, made to fail for real.

#![expect(clippy::unwrap_used, reason = "a test fails where it finds what it did not expect")]

mod building;
mod cluster;
mod common;
mod death;
mod docker;
mod engines;
mod external;
mod failures;
mod limits;
mod native;
mod settings;
mod stock;
mod upgrade;
