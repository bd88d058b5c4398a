//! Builds a pinned server into the cache, once.
//!
//! Builders of one cache take turns under a file lock. A build happens in a temporary directory inside the
//! cache and is renamed into place when it is whole, so a killed build leaves nothing that looks finished.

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
/// The last file of a package that is written.
const WHOLE: &str = ".whole";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// How often a taken lock is tried again.
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// What builds servers written in Go.
pub(crate) fn go(program: &'static str, options: &StartOptions) -> Result<PathBuf, StartError> {
    tool(program, "go", options, "install Go 1.25 or newer, or the server itself, or use docker")
}

/// For a build with Go: no C, and for this machine, since a cross build could not run here.
pub(crate) fn for_this_machine() -> [(String, String); 3] {
    [("CGO_ENABLED", "0"), ("GOOS", ""), ("GOARCH", "")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
}

/// What installs programs of conda-forge.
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

/// Installs a package of conda-forge into the cache, once. It stays where it was made, since its files name each other.
pub(crate) async fn package(
    options: &StartOptions,
    name: &'static str,
    version: &str,
    program: &str,
) -> Result<PathBuf, StartError> {
    let installer = conda(name, options)?;
    let home = package_home(options, name, version);
    let (program, is_whole) = (home.join("bin").join(program), home.join(WHOLE));
    let tool = installer.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let step = format!("installing {name} {version} with {tool}, once");
    let waited = options.prepare_limit;
    let install = async {
        let cache = &options.cache_dir;
        fs::create_dir_all(cache).map_err(StartError::io(format!("create {}", cache.display())))?;
        let _turn = lock(&cache.join("build.lock"), options).await?;
        if is_whole.exists() {
            return Ok(program);
        }
        options.progress.say(&step);
        // What a killed installation left.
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
        fs::write(&is_whole, "").map_err(StartError::io(format!("write {}", is_whole.display())))?;
        Ok(program)
    };
    tokio::time::timeout(waited, install)
        .await
        .unwrap_or_else(|_| Err(StartError::PrepareLimit { what: step.clone(), waited }))
}

/// The program of a package that was installed whole.
pub(crate) fn installed(options: &StartOptions, name: &str, version: &str, program: &str) -> Option<PathBuf> {
    let home = package_home(options, name, version);
    home.join(WHOLE).exists().then(|| home.join("bin").join(program))
}

fn package_home(options: &StartOptions, name: &str, version: &str) -> PathBuf {
    options.cache_dir.join(format!("{name}-{version}"))
}

/// The tool that gets `program`.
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
        let _turn = lock(&cache.join("build.lock"), options).await?;
        if target.exists() {
            return Ok(target.to_owned());
        }
        remove_unfinished(cache);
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

/// Waits for a build, and says now and then for how long it has run.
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

/// Waits for this process's turn; released when the file is closed, also by death.
async fn lock(path: &Path, options: &StartOptions) -> Result<File, StartError> {
    let file = File::create(path).map_err(StartError::io(format!("create {}", path.display())))?;
    let mut told = false;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {
                if !told {
                    options.progress.say("waiting for another build into the same cache");
                    told = true;
                }
                tokio::time::sleep(LOCK_INTERVAL).await;
            }
            Err(TryLockError::Error(error)) => {
                return Err(StartError::io(format!("lock {}", path.display()))(error));
            }
        }
    }
}

/// What killed builds left; safe because the lock is held.
fn remove_unfinished(cache: &Path) {
    for entry in fs::read_dir(cache).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
