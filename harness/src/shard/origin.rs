//! What a shard without a runner records about its plan and its machine, so that `merge` can check and report them.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use jiff::Timestamp;
use queuebench_model::Settings;
use queuebench_reports::record::Environment;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use super::ShardSpec;
use crate::run::environment;
use crate::run::experiment::record::visible_settings;
use crate::run::experiment::secrets;

/// The key `origin` of `trial.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) backend: String,
    pub(crate) embedded: bool,
    pub(crate) settings: Settings,
    pub(crate) profile: Value,
    pub(crate) seed: u64,
    /// A hash of the profile and the content of its files, wherever they lie.
    pub(crate) load: u64,
    pub(crate) environment: Environment,
    /// When the load began, by the machine's wall clock.
    pub(crate) started_at: Timestamp,
    pub(crate) coordinated: bool,
}

impl Origin {
    /// The origin of a shard that runs `spec` on this machine, and begins now.
    pub(super) fn from_spec(spec: &ShardSpec, coordinated: bool) -> anyhow::Result<Self> {
        let load = hash_load(spec)?;
        Ok(Self {
            backend: backend_name(&spec.config).to_owned(),
            embedded: spec.embedded,
            settings: visible_settings(&spec.config),
            profile: secrets::shown(&spec.profile)?,
            seed: spec.seed,
            load,
            environment: environment::of_machine(),
            started_at: Timestamp::now(),
            coordinated,
        })
    }
}

/// A client's settings are the name of its backend, or a table whose one key is that name.
fn backend_name(config: &Value) -> &str {
    match config {
        Value::String(name) => name,
        Value::Object(table) => table.keys().next().map_or("", String::as_str),
        _ => "",
    }
}

/// Hashes the profile with the content of each file in place of its path, which may differ between machines.
fn hash_load(spec: &ShardSpec) -> anyhow::Result<u64> {
    let mut hash = Xxh3::new();
    let mut profile = spec.profile.clone();
    for (path, limit) in profile.input_files_with_limits() {
        hash_file(&path, limit, &mut hash)?;
    }
    for path in profile.input_files_mut() {
        path.clear();
    }
    profile.inputs.clear();
    hash.update(&serde_json::to_vec(&(profile, spec.message_ids))?);
    Ok(hash.digest())
}

/// Adds the first `limit` bytes of a file to `hash`.
fn hash_file(path: &Path, limit: u64, hash: &mut Xxh3) -> std::io::Result<()> {
    // A device such as /dev/urandom differs at each read.
    if !path.is_file() {
        return Ok(());
    }
    let mut file = BufReader::new(std::fs::File::open(path)?.take(limit));
    loop {
        let bytes = file.fill_buf()?;
        if bytes.is_empty() {
            return Ok(());
        }
        hash.update(bytes);
        let length = bytes.len();
        file.consume(length);
    }
}
