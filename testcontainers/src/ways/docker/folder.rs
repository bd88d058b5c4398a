//! Finds out which of our files the engine sees, and a folder for a server's files that it sees too.
//!
//! Docker's snap has a `/tmp` of its own, and Colima shares only the home folder. Asked to bind a folder that it lacks, Docker creates an empty one, and the
//! server then ends for lack of its configuration.

use std::collections::{BTreeMap, HashMap};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use queuebench_queue::with_causes;
use tempfile::TempDir;
use testcontainers::bollard::models::{ContainerCreateBody, HostConfig, Mount};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::engine::Engine;
use super::image::Image;
use super::server::ENGINE_LIMIT;
use super::sweep::{self, UnfinishedStart};
use crate::machine::Storage;
use crate::request::{StartError, StartOptions};

/// The same request, with a `data_root` that the engine sees.
pub(super) async fn with_shared_root(
    engine: &Engine,
    image: &Image,
    request: &StartOptions,
) -> Result<StartOptions, StartError> {
    let wanted =
        request.needs.data_root.clone().unwrap_or_else(|| Storage::default_folder(&request.cache_dir));
    let mut candidates = vec![wanted.clone()];
    if request.needs.data_root.is_none() {
        // The run watches and describes the disk of the default folder, so another one must be on that disk.
        // Before the first run, the cache does not exist.
        let device =
            |folder: &Path| folder.ancestors().find_map(|part| part.metadata().ok()).map(|found| found.dev());
        let others = [PathBuf::from("/var/tmp"), request.cache_dir.clone()];
        candidates.extend(others.into_iter().filter(|other| device(other) == device(&wanted)));
    }
    for folder in candidates {
        if !is_hidden(engine, image, &folder).await {
            let mut request = request.clone();
            request.needs.data_root = Some(folder);
            return Ok(request);
        }
    }
    Err(StartError::FolderHidden { folder: wanted })
}

/// Whether `files` are ours for the engine too. From within a container, the same path may name another file of its host, so an
/// engine with a temporary folder of its own does not count.
pub(super) async fn sees_files(engine: &Engine, image: &Image, files: &[PathBuf]) -> bool {
    static KNOWN: Mutex<BTreeMap<Vec<PathBuf>, bool>> = Mutex::const_new(BTreeMap::new());
    if engine.is_podman {
        return !["/.dockerenv", "/run/.containerenv"].iter().any(|mark| Path::new(mark).exists());
    }
    let mut known = KNOWN.lock().await;
    if let Some(&sees) = known.get(files) {
        return sees;
    }
    let temporary = probe_in(&std::env::temp_dir());
    let paths = files.iter().map(PathBuf::as_path).chain(temporary.as_ref().map(TempDir::path));
    let sees = !lacks_any(engine, image, &Vec::from_iter(paths)).await;
    known.insert(files.to_vec(), sees);
    sees
}

/// Asks once for each folder. In doubt it is not hidden: the start then fails with its own error.
async fn is_hidden(engine: &Engine, image: &Image, folder: &Path) -> bool {
    static KNOWN: Mutex<BTreeMap<PathBuf, bool>> = Mutex::const_new(BTreeMap::new());
    // Podman names a missing folder by itself.
    if engine.is_podman {
        return false;
    }
    let mut known = KNOWN.lock().await;
    if let Some(&is_hidden) = known.get(folder) {
        return is_hidden;
    }
    let is_hidden = match probe_in(folder) {
        Some(probe) => lacks_any(engine, image, &[probe.path()]).await,
        None => false,
    };
    known.insert(folder.to_owned(), is_hidden);
    is_hidden
}

/// A new folder, which the engine sees only if it sees our `folder`.
fn probe_in(folder: &Path) -> Option<TempDir> {
    std::fs::create_dir_all(folder).ok()?;
    tempfile::Builder::new().prefix("queuebench-probe-").tempdir_in(folder).ok()
}

async fn lacks_any(engine: &Engine, image: &Image, paths: &[&Path]) -> bool {
    refusal(engine, image, paths).await.is_some_and(|reason| {
        // The second is Docker Desktop's, for a folder outside its file sharing.
        reason.contains("bind source path does not exist") || reason.contains("is not shared from the host")
    })
}

/// Has the engine create a container that mounts `paths`, and returns its error. The container never runs.
async fn refusal(engine: &Engine, image: &Image, paths: &[&Path]) -> Option<String> {
    let mut mounts: Vec<Mount> = Vec::new();
    for (number, path) in paths.iter().enumerate() {
        // Unlike a bind, a mount must exist. The type of this field has another name in each version of bollard.
        let target = format!("/probe-{number}");
        let mount = serde_json::json!({ "Type": "bind", "Source": path.to_str()?, "Target": target });
        mounts.push(serde_json::from_value(mount).ok()?);
    }
    let name = format!("probe-{:032x}", rand::random::<u128>());
    let body = ContainerCreateBody {
        image: Some(image.reference.clone()),
        entrypoint: Some(vec!["/probe".to_owned()]),
        labels: Some(HashMap::from([
            (sweep::OWNER.to_owned(), sweep::owner_label()),
            (sweep::SERVER.to_owned(), name.clone()),
        ])),
        host_config: Some(HostConfig { mounts: Some(mounts), ..HostConfig::default() }),
        ..ContainerCreateBody::default()
    };
    let unfinished = UnfinishedStart::new(&engine.docker, &name);
    let created = timeout(ENGINE_LIMIT, engine.docker.create_container(None, body)).await.ok()?;
    if let Ok(container) = &created {
        sweep::remove(&engine.docker, &container.id).await;
    }
    unfinished.finish();
    created.err().map(|error| with_causes(&error))
}
