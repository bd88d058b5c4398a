//! What a start asks of engines that this machine lacks. An imitation answers, and notes every request.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use queuebench_testcontainers::{Server, StartError, StartOptions, Via, start};
use queuebench_waiting::until;
use serde_json::{Value, json};

use crate::common;

/// Answers a request line and its body with a status and a body. `None` leaves it to [`usual`].
type Quirk = fn(&str, &str) -> Option<(u16, Value)>;

/// An engine on another machine's kernel, which has every image and creates nothing.
fn usual(line: &str) -> (u16, Value) {
    match line {
        _ if line.contains("/info") => (200, json!({})),
        _ if line.contains("/version") => (200, json!({ "ApiVersion": "1.41" })),
        _ if line.starts_with("GET") && line.contains("/images/") => (200, json!({ "Id": "sha256:1" })),
        _ if line.starts_with("GET") => (200, json!([])),
        _ => (500, json!({ "message": "the imitation stops here" })),
    }
}

fn podman(line: &str, _: &str) -> Option<(u16, Value)> {
    let own = rustix::system::uname();
    if line.contains("/info") {
        let info =
            json!({ "KernelVersion": own.release().to_str().ok(), "Name": own.nodename().to_str().ok() });
        return Some((200, info));
    }
    let components = json!([{ "Name": "Podman Engine", "Version": "4" }]);
    line.contains("/version").then(|| (200, json!({ "ApiVersion": "1.41", "Components": components })))
}

/// Runs `client` in a process whose engine is the imitation. Returns the requests, or `None` in that process.
fn requests(test: &str, quirk: Quirk, client: impl Future<Output = ()>) -> Option<Vec<String>> {
    let test = format!("engines::{test}");
    if common::is_again(&test) {
        tokio::runtime::Runtime::new().unwrap().block_on(client);
        return None;
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let noted = Arc::<Mutex<Vec<String>>>::default();
    let shared = Arc::clone(&noted);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let noted = Arc::clone(&shared);
            std::thread::spawn(move || answer(&stream, quirk, &noted));
        }
    });
    let home = tempfile::tempdir().unwrap();
    common::passes_again(&test, |command| {
        command.env("DOCKER_HOST", format!("tcp://{address}")).env("XDG_CACHE_HOME", home.path());
        command.env(
            "DOCKER_AUTH_CONFIG",
            r#"{"auths":{"https://index.docker.io/v1/":{"auth":"bWU6bWluZQ=="}}}"#,
        );
    });
    Some(std::mem::take(&mut noted.lock().unwrap()))
}

fn answer(mut stream: &TcpStream, quirk: Quirk, noted: &Mutex<Vec<String>>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<_> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(line) = head.first() else { return Ok(()) };
    let length = head.iter().find_map(|header| header.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    reader.take(length.unwrap_or(0)).read_to_string(&mut body)?;
    noted.lock().unwrap().push(format!("{}\n{body}", head.join("\n")));
    let (status, value) = quirk(line, &body).unwrap_or_else(|| usual(line));
    let text = value.to_string();
    write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}", text.len())
}

async fn failure(server: Server, options: StartOptions) -> StartError {
    Box::pin(start(server, options)).await.unwrap_err()
}

async fn nats_fails() {
    failure(Server::Nats, common::options(Via::Docker)).await;
}

/// The body of the last request to create a container.
fn created(requests: &[String]) -> Value {
    let request = requests.iter().rfind(|request| request.contains("/containers/create")).unwrap();
    serde_json::from_str(request.lines().last().unwrap()).unwrap()
}

#[test]
fn podman_is_not_asked_to_create_the_hosts_network() {
    let Some(requests) = requests("podman_is_not_asked_to_create_the_hosts_network", podman, nats_fails())
    else {
        return;
    };
    assert!(!requests.iter().any(|request| request.contains("/networks/create")), "{requests:?}");
    assert_eq!(created(&requests)["HostConfig"]["NetworkMode"], "host");
}

#[test]
fn an_engine_may_take_long_to_describe_itself() {
    let slow: Quirk = |line, body| {
        if line.contains("/info") {
            std::thread::sleep(Duration::from_secs(6));
        }
        podman(line, body)
    };
    let client = async {
        nats_fails().await;
        nats_fails().await;
    };
    let Some(requests) = requests("an_engine_may_take_long_to_describe_itself", slow, client) else { return };
    let count = |path: &str| requests.iter().filter(|request| request.contains(path)).count();
    assert_eq!([count("/info"), count("/containers/create")], [1, 2]);
}

#[test]
fn an_image_that_we_make_goes_by_its_id() {
    // That image is for our own nodes.
    if queuebench_os::IS_PORTABLE {
        return;
    }
    let client = async {
        let options = StartOptions { program: Some("/bin/sh".into()), ..common::options(Via::Docker) };
        failure(Server::Kv, options).await;
    };
    let Some(requests) = requests("an_image_that_we_make_goes_by_its_id", podman, client) else { return };
    assert_eq!(created(&requests)["Image"], "sha256:1");
}

#[test]
fn a_container_gets_our_limit_of_open_files() {
    let Some(requests) = requests("a_container_gets_our_limit_of_open_files", |_, _| None, nats_fails())
    else {
        return;
    };
    let ours = rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .maximum
        .unwrap_or(u64::MAX)
        .min(524_288);
    assert_eq!(
        created(&requests)["HostConfig"]["Ulimits"],
        json!([{ "Name": "nofile", "Soft": ours, "Hard": ours }])
    );
}

#[test]
fn the_limit_on_anonymous_requests_does_not_stop_a_pull_with_a_login() {
    const TEST: &str = "the_limit_on_anonymous_requests_does_not_stop_a_pull_with_a_login";
    let limited: Quirk = |line, _| match line {
        _ if line.contains("/distribution/") => Some((429, json!({ "message": "too many" }))),
        _ if line.starts_with("GET") && line.contains("/images/") => {
            Some((404, json!({ "message": "none" })))
        }
        _ => None,
    };
    let Some(requests) = requests(TEST, limited, nats_fails()) else { return };
    let pull = requests.iter().find(|request| request.contains("/images/create")).unwrap();
    // The header is JSON in base64, and begins with `{"username":"me"`.
    assert!(pull.contains("x-registry-auth: eyJ1c2VybmFtZSI6Im1l"), "{pull}");
}

#[test]
fn a_folder_that_the_engine_does_not_see_is_named() {
    let blind: Quirk = |_, body| {
        body.contains(r#""Mounts""#)
            .then(|| (400, json!({ "message": "bind source path does not exist: /tmp/a" })))
    };
    let client = async {
        let error = failure(Server::Nats, common::options(Via::Docker)).await;
        assert!(matches!(error, StartError::FolderHidden { .. }), "{error}");
        assert!(error.to_string().contains("`--data-dir`"), "{error}");
    };
    let Some(requests) = requests("a_folder_that_the_engine_does_not_see_is_named", blind, client) else {
        return;
    };
    assert!(!requests.iter().any(|request| request.contains("/queuebench/config")), "no server was created");
}

#[test]
fn a_start_that_is_dropped_removes_its_container() {
    // It says where the start has got to by a file, since the client is another process.
    fn mark(parent: u32) -> std::path::PathBuf {
        std::env::temp_dir().join(format!("queuebench-starting-{parent}"))
    }
    let slow: Quirk = |line, body| match line {
        _ if body.contains("/queuebench/config") => Some((201, json!({ "Id": "one", "Warnings": [] }))),
        _ if line.contains("/containers/one/start") => {
            std::fs::write(mark(std::process::id()), "").unwrap();
            std::thread::sleep(Duration::from_secs(600));
            None
        }
        _ if line.contains("queuebench.server") => Some((200, json!([{ "Id": "one" }]))),
        _ if line.starts_with("DELETE") => Some((200, json!({}))),
        _ => None,
    };
    let client = async {
        let mark = mark(std::os::unix::process::parent_id());
        tokio::select! {
            () = nats_fails() => panic!("the start ended by itself"),
            () = until("the engine starts", async || std::fs::remove_file(&mark).is_ok()) => {}
        }
    };
    let Some(requests) = requests("a_start_that_is_dropped_removes_its_container", slow, client) else {
        return;
    };
    let last = requests.last().unwrap();
    assert!(last.starts_with("DELETE") && last.contains("/containers/one"), "{requests:?}");
}
