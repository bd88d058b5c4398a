//! A SIGKILL of the process that started servers leaves none behind.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use queuebench_testcontainers::{Server, StartOptions, Via, sweep};
use queuebench_waiting::{DEADLINE, until};
use testcontainers::bollard::Docker;
use testcontainers::bollard::query_parameters::{ListContainersOptions, ListNetworksOptionsBuilder};

use crate::common;

const REPORT: &str = "QUEUEBENCH_TEST_REPORT";

/// Starts a server in a subprocess of this test, kills that process with SIGKILL once the server runs, and
/// returns the server's pids and its directory.
async fn orphaned(test: &str, cache: &Path) -> (Vec<i32>, PathBuf) {
    let report = cache.join("report");
    let mut child = common::again(test).env(REPORT, &report).env("XDG_CACHE_HOME", cache).spawn().unwrap();
    until("the server of the other process", async || report.exists() || child.try_wait().unwrap().is_some())
        .await;
    child.kill().unwrap();
    let status = child.wait().unwrap();
    let text = std::fs::read_to_string(&report).unwrap_or_else(|_| panic!("it ended by itself: {status}"));
    let mut words = text.split_whitespace();
    let directory = PathBuf::from(words.next().unwrap());
    (words.map(|pid| pid.parse().unwrap()).collect(), directory)
}

/// Runs in the subprocess: starts a server, reports it and waits to be killed.
async fn hold(via: Via, label: &str) {
    let options = StartOptions { run_label: label.to_owned(), ..common::options(via) };
    let server = common::open(Server::Nats, options).await;
    let report = PathBuf::from(std::env::var_os(REPORT).unwrap());
    let pids: Vec<String> = server.pids().iter().map(i32::to_string).collect();
    let directory = server.log_path().unwrap().parent().unwrap();
    let unfinished = report.with_extension("unfinished");
    std::fs::write(&unfinished, format!("{} {}", directory.display(), pids.join(" "))).unwrap();
    std::fs::rename(unfinished, report).unwrap();
    std::future::pending::<()>().await;
}

#[test]
#[ignore = "needs NATS"]
fn a_native_server_dies_with_a_killed_parent_and_its_files_are_swept() {
    const NAME: &str = "death::a_native_server_dies_with_a_killed_parent_and_its_files_are_swept";
    let runtime = tokio::runtime::Runtime::new().unwrap();
    if common::is_again(NAME) {
        return runtime.block_on(hold(Via::Native, "killed"));
    }
    runtime.block_on(async {
        let program = common::nats_program().await;
        // A cache of its own, so that no other test's start sweeps what this one looks at.
        let cache = tempfile::tempdir().unwrap();
        std::fs::create_dir(cache.path().join("queuebench")).unwrap();
        let cached = cache.path().join("queuebench").join(program.file_name().unwrap());
        std::os::unix::fs::symlink(&program, cached).unwrap();
        let (pids, directory) = orphaned(NAME, cache.path()).await;
        assert!(!pids.is_empty());
        if Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--", "true"])
            .status()
            .is_ok_and(|s| s.success())
        {
            until("the kernel kills the server", async || !pids.iter().any(|&pid| common::is_alive(pid)))
                .await;
        }
        assert!(directory.exists(), "another process swept the directory");
        // A sweep also removes the containers of killed runs, and other tests share the engine.
        let is_of_this_run = |what: &String| what.ends_with(" of run killed");
        let swept = sweep(&cache.path().join("queuebench")).await;
        assert!(swept.iter().any(is_of_this_run), "{swept:?}");
        assert!(!directory.exists());
        until("no process is left", async || !pids.iter().any(|&pid| common::is_alive(pid))).await;
        let swept_again = sweep(&cache.path().join("queuebench")).await;
        assert!(!swept_again.iter().any(is_of_this_run), "{swept_again:?}");
    });
}

#[test]
#[ignore = "needs a container engine"]
fn a_container_of_a_killed_parent_is_swept() {
    const NAME: &str = "death::a_container_of_a_killed_parent_is_swept";
    let runtime = tokio::runtime::Runtime::new().unwrap();
    if common::is_again(NAME) {
        return runtime.block_on(hold(Via::Docker, "killed-container"));
    }
    runtime.block_on(async {
        let first = common::open(Server::Nats, common::options(Via::Docker)).await;
        first.stop(DEADLINE).await.unwrap();
        let cache = tempfile::tempdir().unwrap();
        let (pids, _) = orphaned(NAME, cache.path()).await;
        sweep(&cache.path().join("queuebench")).await;
        until("the container is gone", async || containers("killed-container").await == 0).await;
        assert!(!pids.iter().any(|&pid| common::is_alive(pid)));
    });
}

/// How many containers of this run the engine has, running or not.
pub(crate) async fn containers(run: &str) -> usize {
    let docker = Docker::connect_with_defaults().unwrap();
    let label = format!("queuebench.run={run}");
    let options = ListContainersOptions {
        all: true,
        filters: Some([("label".to_owned(), vec![label])].into()),
        ..ListContainersOptions::default()
    };
    docker.list_containers(Some(options)).await.unwrap().len()
}

/// How many networks of this run the engine has.
pub(crate) async fn networks(run: &str) -> usize {
    let docker = Docker::connect_with_defaults().unwrap();
    let label = HashMap::from([("label", vec![format!("queuebench.run={run}")])]);
    let options = ListNetworksOptionsBuilder::new().filters(&label).build();
    docker.list_networks(Some(options)).await.unwrap().len()
}
