//! What a shard without a runner records about its plan and its machine, so that `merge` can check and report them.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use queuebench_model::Settings;
use queuebench_reports::record::Environment;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use super::ShardSpec;
use crate::profile::{Payload, Profile};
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
    pub(super) fn of(spec: &ShardSpec, coordinated: bool) -> anyhow::Result<Self> {
        let (mut load, mut profile) = (Xxh3::new(), spec.profile.clone());
        for (path, limit) in files_of(&mut profile) {
            hash_file(&std::mem::take(path), limit, &mut load)?;
        }
        load.update(&serde_json::to_vec(&(profile, spec.message_ids))?);
        let backend = spec.config.as_str().or_else(|| Some(spec.config.as_object()?.keys().next()?));
        Ok(Self {
            backend: backend.unwrap_or_default().to_owned(),
            embedded: spec.embedded,
            settings: visible_settings(&spec.config),
            profile: secrets::shown(&spec.profile)?,
            seed: spec.seed,
            load: load.digest(),
            environment: environment::of_machine(),
            started_at: Timestamp::now(),
            coordinated,
        })
    }
}

fn hash_file(path: &Path, limit: u64, hash: &mut Xxh3) -> std::io::Result<()> {
    // A device such as /dev/urandom differs at each read.
    if path.is_file() {
        let mut file = BufReader::new(std::fs::File::open(path)?.take(limit));
        while let length @ 1.. = file.fill_buf()?.len() {
            hash.update(file.buffer());
            file.consume(length);
        }
    }
    Ok(())
}

/// The files that a plan reads, each with the most bytes that it takes.
pub(crate) fn files_of(profile: &mut Profile) -> impl Iterator<Item = (&mut PathBuf, u64)> {
    let of_phases = profile.phases.iter().filter_map(|phase| phase.payload.as_ref());
    let of_users = profile.users.iter().filter_map(|user| user.payload.as_ref());
    let limit = |payload: &Payload| match payload {
        Payload::File { size, .. } => Some(size.map_or(u64::MAX, |size| size.0)),
        _ => None,
    };
    // The payloads come first, and in this order.
    let limits =
        Vec::from_iter(of_phases.chain(of_users).chain([profile.workload.payload()]).filter_map(limit));
    profile.input_files_mut().into_iter().zip(limits.into_iter().chain(std::iter::repeat(u64::MAX)))
}
