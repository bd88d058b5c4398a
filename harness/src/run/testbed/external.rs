//! External servers, which the run did not start. The run checks that they can take the load before it sends any, and
//! removes what it created on them.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{ClientSettings, Deployment, SubjectRequest, configure_at};
use queuebench_harness::trial::subscription;
use queuebench_queue::guest::limits::stopped_at_reply;
use queuebench_queue::guest::{RUN_PREFIX, discard};
use queuebench_reports::run::WarningCode;
use queuebench_stores::store;
use queuebench_testcontainers::{External, LimitEvidence, Server, StartOptions};
use xxhash_rust::xxh3::xxh3_64;

use super::Testbed;
use super::benchmark::Benchmark;
use crate::admission::{self, Admission};
use crate::run::trial::shards::StoppedAtLimit;
use crate::shard::ShardSpec;

/// How long removing one queue of a failed trial may take.
const DISCARD_LIMIT: Duration = Duration::from_secs(15);

/// Returns the addresses of the subject's external servers. The list is empty if the run started all of them.
pub(super) fn given_servers(testbed: &Testbed, request: &SubjectRequest) -> Vec<String> {
    let servers = testbed.servers.endpoints(request).running;
    servers.iter().filter_map(|server| server.external_access()).map(External::shown).collect()
}

/// Returns the kinds of the subject's servers that are external. Load machines use no others.
pub(super) fn given_kinds(testbed: &Testbed, request: &SubjectRequest) -> Vec<Server> {
    if testbed.machines.is_some() {
        return request.backend.server_kinds().to_vec();
    }
    let servers = testbed.servers.endpoints(request).running;
    servers
        .iter()
        .filter(|server| server.external_access().is_some())
        .map(|server| server.backend())
        .collect()
}

/// Returns the stop at a limit that a pass's `failure` is, if it is one. A shard reports those during its load. Before
/// that, a client that cannot connect or create its queue fails with the words of the full server.
pub(super) fn stop_in(
    testbed: &Testbed,
    request: &SubjectRequest,
    failure: &anyhow::Error,
) -> Option<StoppedAtLimit> {
    if let Some(stop) = failure.downcast_ref::<StoppedAtLimit>() {
        return Some(stop.clone());
    }
    if Deployment::allows_harm(request) {
        return None;
    }
    let evidence = LimitEvidence { said: format!("{failure:#}"), ..LimitEvidence::default() };
    for server in testbed.servers.endpoints(request).running {
        if server.external_access().is_some()
            && let Some(limit) = server.limits_in(&evidence).into_iter().find(|limit| limit.is_full)
        {
            let reply = format!("it reached {}, `{}`", limit.what, limit.setting);
            return Some(StoppedAtLimit(stopped_at_reply(server.backend().name(), &reply)));
        }
    }
    None
}

/// The external servers on which a load was stopped at a limit. They get no further load in this run.
#[derive(Default)]
pub(super) struct FullServers(RefCell<Vec<FullServer>>);

struct FullServer {
    kind: Server,
    /// `None` for the address that the run has for all servers of this kind.
    at: Option<String>,
    stop: StoppedAtLimit,
}

impl FullServers {
    /// Notes the subject's servers of the `given` kinds.
    pub(super) fn add(&self, request: &SubjectRequest, given: &[Server], stop: &StoppedAtLimit) {
        for part in request.parts() {
            if given.contains(&part.server) {
                self.0.borrow_mut().push(FullServer {
                    kind: part.server,
                    at: part.deployment.at,
                    stop: stop.clone(),
                });
            }
        }
    }

    /// Returns why a load was stopped on one of the subject's servers, if one was.
    pub(super) fn stop_of(&self, request: &SubjectRequest) -> Option<StoppedAtLimit> {
        let parts = request.parts();
        let all = self.0.borrow();
        let full = all.iter().find(|full| {
            parts.iter().any(|part| part.server == full.kind && part.deployment.at == full.at)
        })?;
        Some(full.stop.clone())
    }
}

/// The bytes that the run has sent to each external server, by its kind and address.
#[derive(Default)]
pub(super) struct SentBytes(RefCell<HashMap<(&'static str, Option<String>), u64>>);

impl SentBytes {
    pub(super) fn add(&self, request: &SubjectRequest, bytes: u64) {
        for server in Self::servers_of(request) {
            *self.0.borrow_mut().entry(server).or_default() += bytes;
        }
    }

    /// The most that one of the subject's servers has got.
    pub(super) fn most_of(&self, request: &SubjectRequest) -> u64 {
        let sent = self.0.borrow();
        Self::servers_of(request).iter().filter_map(|server| sent.get(server)).copied().max().unwrap_or(0)
    }

    fn servers_of(request: &SubjectRequest) -> Vec<(&'static str, Option<String>)> {
        if request.backend.is_custom() {
            return vec![(request.backend.name(), Deployment::from_request(request).at)];
        }
        request.parts().into_iter().map(|part| (part.server.name(), part.deployment.at)).collect()
    }
}

/// Checks from this machine whether the subject's servers can take the load, and returns the findings. For an external
/// server that cannot list its queues, it also returns a lock file, by which a later run learns that this run was
/// killed and may have left queues behind.
pub(super) async fn examine(
    testbed: &Testbed,
    benchmark: &Benchmark,
    config: &serde_json::Value,
) -> (Admission, Option<UsageLock>) {
    let Benchmark { request, profile, output, .. } = benchmark;
    let addresses = given_servers(testbed, request);
    let is_external = !addresses.is_empty();
    let given = given_kinds(testbed, request);
    let admitting = Box::pin(admission::admit(config, request, profile, &given, testbed.stated_room));
    // After a stop signal the findings are empty, since no load will follow.
    let mut admission = testbed.stop.run_until_cancelled(admitting).await.unwrap_or_default();
    let needs_lock = is_external && !admission.lists_leftovers && request.backend.traits().may_leave_data;
    if !needs_lock {
        return (admission, None);
    }

    let folder = StartOptions::default().cache_dir.join("visits");
    let server = format!("{:016x}", xxh3_64(addresses.concat().as_bytes()));
    for prefix in UsageLock::take_abandoned(&folder, &server) {
        let text = format!("a killed run may have left names that begin with {prefix} on the server");
        admission.warn(WarningCode::Leftovers, request, &text);
    }
    let prefix = format!("{RUN_PREFIX}{}-{}-", output.short_id, request.plain_name());
    // The lock is optional: a run must also work if the cache folder cannot be written.
    (admission, UsageLock::begin(&folder, &server, &prefix).ok())
}

/// Removes the queues called `name` after a trial whose processes failed, and so may not have removed them. Only
/// external servers need this: those that the run started are discarded after a failed trial.
pub(super) async fn clean_up(testbed: &Testbed, request: &SubjectRequest, spec: &ShardSpec, name: &str) {
    if request.backend.server_kinds().is_empty() {
        return;
    }
    let removed = match &testbed.machines {
        Some(machines) => machines.discard(request, spec, name).await,
        None if given_servers(testbed, request).is_empty() => return,
        None => discard_queues(&spec.config, &spec.profile, spec.trial_id, name).await,
    };
    if let Err(reason) = removed {
        testbed.ui.say(&format!("{name} may be left on the server: {reason}"));
    }
}

/// Removes the queue called `name` from the external brokers of a pipeline that failed. Its processors do that only if
/// they end in good order. Does nothing for any other subject.
pub(super) async fn clean_up_pipeline(
    testbed: &Testbed,
    request: &SubjectRequest,
    profile: &Profile,
    name: &str,
) {
    let Ok(configured) = configure_at(request, profile, &testbed.servers.endpoints(request), name) else {
        return;
    };
    let ClientSettings::Pipeline { broker: Some(broker), .. } = configured.client else { return };
    let ClientSettings::Queue(queue) = broker.client else { return };
    let groups = [format!("{name}-group")];
    let removed = tokio::time::timeout(DISCARD_LIMIT, discard(&queue, name, &groups)).await;
    if !matches!(removed, Ok(Ok(()))) {
        testbed.ui.say(&format!("{name} may be left on the server"));
    }
}

/// Removes a trial's queues, or its keys in a store. For safety, it removes only what carries the trial's `name`.
pub(super) async fn discard_queues(
    config: &serde_json::Value,
    profile: &Profile,
    trial_id: u64,
    name: &str,
) -> anyhow::Result<()> {
    if let Ok(ClientSettings::Store { config: store_config, access }) = ClientSettings::from_json(config)
        && store_config.prefix == name
    {
        let target = store::Target::new(store_config, access);
        let removed = tokio::task::spawn_blocking(move || store::remove_keys(&target));
        return removed.await?.map_err(anyhow::Error::msg);
    }
    let Some(queue) = admission::queue_of(config) else { return Ok(()) };
    let workload = &profile.workload;
    for topic in 0..profile.queues() {
        let mut queue = queue.clone();
        // Give the settings the name of this topic's queue.
        queue.among(topic);
        let groups: Vec<_> =
            (0..workload.reading_groups()).map(|group| subscription(trial_id, topic, group).group).collect();
        tokio::time::timeout(DISCARD_LIMIT, discard(&queue, name, &groups))
            .await
            .context("no answer in time")??;
    }
    Ok(())
}

/// A file which notes that this run uses a server that cannot list its queues. The file is locked while the run lives,
/// and removed when the run ends. So a file without a lock is that of a killed run.
pub(super) struct UsageLock {
    path: PathBuf,
    _locked: File,
}

impl UsageLock {
    /// Writes and locks a note in `folder` that this run creates names with `prefix`. `server` is a hash of the
    /// server's addresses.
    fn begin(folder: &Path, server: &str, prefix: &str) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let path = folder.join(format!("{server}.{prefix}"));
        let mut file = File::create_new(&path)?;
        file.lock()?;
        file.write_all(prefix.as_bytes())?;
        Ok(Self { path, _locked: file })
    }

    /// Removes the notes that killed runs have left for this server, and returns their prefixes.
    fn take_abandoned(folder: &Path, server: &str) -> Vec<String> {
        let Ok(notes) = fs::read_dir(folder) else { return Vec::new() };
        let mut prefixes = Vec::new();
        for note in notes.flatten() {
            let path = note.path();
            if path.file_stem().is_none_or(|stem| stem != server) {
                continue;
            }
            // A note is empty until its run has locked it.
            let prefix = fs::read_to_string(&path).unwrap_or_default();
            let is_abandoned =
                !prefix.is_empty() && File::open(&path).is_ok_and(|file| file.try_lock().is_ok());
            if is_abandoned && fs::remove_file(&path).is_ok() {
                prefixes.push(prefix);
            }
        }
        prefixes
    }
}

impl Drop for UsageLock {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
