//! Builds a pinned server into the cache, once.
//!
//! A file lock for each server keeps two processes from building the same one. Different servers are built side by
//! side. A build runs in a temporary directory inside the cache and is renamed into place when complete, so a killed
//! build leaves nothing that looks finished.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use super::process::Process;
use super::program::{Invocation, on_path};
use crate::error::StartError;
use crate::log;
use crate::options::StartOptions;

/// Prefix of a build's temporary directory.
const UNFINISHED: &str = ".build-";
/// Every build under way holds a shared lock on this file.
const ALL_BUILDS: &str = "build.lock";
/// Marker file, written last, that shows a package is completely installed.
const COMPLETE_MARKER: &str = ".whole";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// Pause between attempts to take the lock.
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// Finds the Go toolchain.
pub(crate) fn go(program: &'static str, options: &StartOptions) -> Result<PathBuf, StartError> {
    tool(program, "go", options, "install Go 1.25 or newer, or the server itself, or use docker")
}

/// Environment for a Go build: no cgo, and no cross-compilation, whose result could not run here.
pub(crate) fn for_this_machine() -> [(String, String); 3] {
    [("CGO_ENABLED", "0"), ("GOOS", ""), ("GOARCH", "")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
}

/// Finds an installer for conda-forge packages.
pub(crate) fn conda(program: &'static str, options: &StartOptions) -> Result<PathBuf, StartError> {
    let installers = ["micromamba", "mamba", "conda"];
    let found = installers.into_iter().find_map(on_path);
    found.ok_or_else(|| StartError::MissingToolchain {
        program,
        tool: "micromamba or conda",
        cache: options.cache_dir.clone(),
        hint: "install one of them, or the server itself, or use docker",
    })
}

/// Installs a conda-forge package into the cache, once. It is installed in place, because its files contain their
/// absolute paths.
pub(crate) async fn package(
    options: &StartOptions,
    name: &'static str,
    version: &str,
    program: &str,
) -> Result<PathBuf, StartError> {
    let installer = conda(name, options)?;
    let home = package_home(options, name, version);
    let (program, marker) = (home.join("bin").join(program), home.join(COMPLETE_MARKER));
    let tool = installer.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let step = format!("installing {name} {version} with {tool}, once");
    let waited = options.prepare_limit;
    let install = async {
        let cache = &options.cache_dir;
        fs::create_dir_all(cache).map_err(StartError::io(format!("create {}", cache.display())))?;
        // One lock for all packages, which share the installer's own cache.
        let _turn = lock(&cache.join("conda.lock"), File::try_lock, options).await?;
        if marker.exists() {
            return Ok(program);
        }
        options.progress.say(&step);
        // Remove the remains of a killed installation.
        let _ = fs::remove_dir_all(&home);
        let output = cache.join(format!("{name}.log"));
        let _ = fs::remove_file(&output);
        let invocation = Invocation {
            program: installer,
            args: [
                ["create", "--yes", "--quiet", "--prefix"].map(str::to_owned).to_vec(),
                vec![home.display().to_string()],
                ["--channel", "conda-forge", "--override-channels"].map(str::to_owned).to_vec(),
                vec![format!("{name}={version}")],
            ]
            .concat(),
            ..Invocation::default()
        };
        let process = Process::spawn(&invocation, &output)
            .await
            .map_err(StartError::io(format!("run {}", invocation.program.display())))?;
        let status = watch(&process, &step, options).await;
        if !status.success() || !program.exists() {
            return Err(StartError::Build {
                command: invocation.command_line().join(" "),
                status: status.to_string(),
                tail: log::tail(&output, true),
            });
        }
        fs::write(&marker, "").map_err(StartError::io(format!("write {}", marker.display())))?;
        Ok(program)
    };
    tokio::time::timeout(waited, install)
        .await
        .unwrap_or_else(|_| Err(StartError::PrepareLimit { what: step.clone(), waited }))
}

/// The program of a completely installed package.
pub(crate) fn installed(options: &StartOptions, name: &str, version: &str, program: &str) -> Option<PathBuf> {
    let home = package_home(options, name, version);
    home.join(COMPLETE_MARKER).exists().then(|| home.join("bin").join(program))
}

fn package_home(options: &StartOptions, name: &str, version: &str) -> PathBuf {
    options.cache_dir.join(format!("{name}-{version}"))
}

/// Finds `tool`, which is needed to build or fetch `program`.
pub(crate) fn tool(
    program: &'static str,
    tool: &'static str,
    options: &StartOptions,
    hint: &'static str,
) -> Result<PathBuf, StartError> {
    on_path(tool).ok_or_else(|| StartError::MissingToolchain {
        program,
        tool,
        cache: options.cache_dir.clone(),
        hint,
    })
}

/// Runs the build that leaves `product` in its directory, and moves that to `target`; at most once per
/// cache, within `prepare_limit`.
pub(crate) async fn once(
    options: &StartOptions,
    step: &str,
    target: &Path,
    product: &str,
    invocation: impl FnOnce(&Path) -> Result<Invocation, StartError>,
) -> Result<PathBuf, StartError> {
    let waited = options.prepare_limit;
    let build = async {
        let cache = &options.cache_dir;
        fs::create_dir_all(cache).map_err(StartError::io(format!("create {}", cache.display())))?;
        let _turn = lock(&cache.join(format!("{product}.lock")), File::try_lock, options).await?;
        if target.exists() {
            return Ok(target.to_owned());
        }
        remove_unfinished(cache);
        let _building = lock(&cache.join(ALL_BUILDS), File::try_lock_shared, options).await?;
        options.progress.say(step);
        let directory = TempDir::with_prefix_in(UNFINISHED, cache)
            .map_err(StartError::io(format!("create a directory in {}", cache.display())))?;
        let invocation = invocation(directory.path())?;
        let output = directory.path().join("build.log");
        let process = Process::spawn(&invocation, &output)
            .await
            .map_err(StartError::io(format!("run {}", invocation.program.display())))?;
        let status = watch(&process, step, options).await;
        let made = directory.path().join(product);
        if !status.success() || !made.exists() {
            return Err(StartError::Build {
                command: invocation.command_line().join(" "),
                status: status.to_string(),
                tail: log::tail(&output, false),
            });
        }
        fs::rename(&made, target).map_err(StartError::io(format!("rename to {}", target.display())))?;
        Ok(target.to_owned())
    };
    tokio::time::timeout(waited, build)
        .await
        .unwrap_or_else(|_| Err(StartError::PrepareLimit { what: step.to_owned(), waited }))
}

/// Waits for a build and periodically reports the elapsed time.
async fn watch(build: &Process, step: &str, options: &StartOptions) -> std::process::ExitStatus {
    let begin = std::time::Instant::now();
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, build.exited()).await {
            Ok(status) => return status,
            Err(_) => options
                .progress
                .say(&format!("{step}: {} s so far, usually under 2 minutes", begin.elapsed().as_secs())),
        }
    }
}

/// Takes the file lock. It is released when the file is closed, also if the process dies.
async fn lock(
    path: &Path,
    try_lock: fn(&File) -> Result<(), TryLockError>,
    options: &StartOptions,
) -> Result<File, StartError> {
    let file = File::create(path).map_err(StartError::io(format!("create {}", path.display())))?;
    let mut announced = false;
    loop {
        match try_lock(&file) {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {
                if !announced {
                    options.progress.say("waiting for another build into the same cache");
                    announced = true;
                }
                tokio::time::sleep(LOCK_INTERVAL).await;
            }
            Err(TryLockError::Error(error)) => {
                return Err(StartError::io(format!("lock {}", path.display()))(error));
            }
        }
    }
}

/// Removes the directories of killed builds, unless a build is under way.
fn remove_unfinished(cache: &Path) {
    let Some(_alone) = File::create(cache.join(ALL_BUILDS)).ok().filter(|file| file.try_lock().is_ok())
    else {
        return;
    };
    for entry in fs::read_dir(cache).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
