//! What a user chooses about a server that we start: its version, its configuration and its share of the machine.

use std::collections::BTreeMap;
use std::path::PathBuf;

/// The default is our usual server. Every replica gets the same setup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerSetup {
    pub version: Option<String>,
    /// A fork that takes the server's place, from [`Server::fork`](crate::Server::fork).
    pub fork: Option<&'static str>,
    /// In the server's own names. They override the file.
    pub settings: BTreeMap<String, String>,
    /// A configuration file in the server's own language.
    pub file: Option<PathBuf>,
    pub cores: Option<u16>,
    pub memory_bytes: Option<u64>,
    /// Whether a user's service gets the server. It may then have the settings that only our load relies on.
    pub is_for_service: bool,
    /// Whether it has the maker's defaults in place of our tuning.
    pub is_stock: bool,
}
