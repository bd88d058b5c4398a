//! Runs on an etcd as people run it: behind TLS and a log-in, through a follower or a proxy, and with a quota.

use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use queuebench_testcontainers::{Server, StartOptions, Via, prepare, start_cluster};
use queuebench_waiting::block_until;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::host::{exchange, free_port};
use crate::folder::Folder;
use crate::{assert_exit, assert_fails, command, files_with, record, text, words};

#[path = "../../../../system/tests/common/certificates.rs"]
#[allow(clippy::unwrap_used, reason = "a helper of tests")]
mod certificates;

fn native() -> StartOptions {
    StartOptions { via: Via::Native, ..StartOptions::default() }
}

/// A process of etcd's program, with a plain port for clients.
struct Etcd {
    process: Child,
    address: String,
}

impl Etcd {
    fn spawn(dir: &Folder, address: String, arguments: &str) -> Self {
        Runtime::new()
            .expect("a runtime")
            .block_on(prepare(Server::Etcd, native()))
            .expect("it is installed");
        let mut etcd = Command::new(super::native_way("etcd")["what"].as_str().expect("a path"));
        etcd.args(words(arguments)).current_dir(dir.path()).stderr(Stdio::null());
        let etcd = Self { process: etcd.spawn().expect("it starts"), address };
        block_until("etcd listens", || TcpStream::connect(&etcd.address).is_ok());
        etcd
    }

    /// A cluster of one, which also listens at `more_urls`.
    fn alone(dir: &Folder, more_urls: &str, flags: &str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let peer = format!("http://127.0.0.1:{}", free_port());
        let arguments = format!(
            "--listen-client-urls http://{address}{more_urls} --advertise-client-urls http://{address} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster default={peer} {flags}"
        );
        let etcd = Self::spawn(dir, address, &arguments);
        block_until("etcd takes a write", || etcd.takes_a_write());
        etcd
    }

    fn call(&self, method: &str, body: &Value) -> String {
        call(&self.address, method, body)
    }

    fn takes_a_write(&self) -> bool {
        self.call("kv/put", &json!({ "key": "YXBw" })).contains("revision")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn call(address: &str, method: &str, body: &Value) -> String {
    let body = body.to_string();
    exchange(address, &format!("POST /v3/{method} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

/// One trial of puts.
fn run(dir: &Folder, at: &str, flags: &str, variables: &[(&str, &str)]) -> Output {
    let line = format!("compare kv --backends etcd --trials 1 --at etcd={at} {flags}");
    command(dir.path(), &words(&line)).envs(variables.iter().copied()).output().expect("it starts")
}

fn delivery(dir: &Folder) -> Value {
    record(dir.path())["subjects"][0]["trials"][0]["delivery"].take()
}

/// Writes `old.pem` and `old.key`. Version 1 has no field for the version. A server that trusts this very certificate does not
/// check its signature.
fn add_client_of_version_1(dir: &Folder) {
    const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut der =
        rcgen::CertificateParams::default().self_signed(&key).expect("a certificate").der().to_vec();
    // The certificate has two bytes for its length, and its signed part has one.
    assert!(der[1] == 0x82 && der[5] == 0x81 && der[7..12] == VERSION_3, "{der:x?}");
    der.drain(7..12);
    der[6] -= 5;
    let length = u16::try_from(der.len() - 4).expect("it is short");
    der[2..4].copy_from_slice(&length.to_be_bytes());
    let pem = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(der));
    std::fs::write(dir.path().join("old.pem"), pem).expect("it is written");
    std::fs::write(dir.path().join("old.key"), key.serialize_pem()).expect("it is written");
}

const LIGHT: &str = "--rate 100/s --duration 500ms";

#[test]
#[ignore = "needs etcd"]
fn a_run_logs_in_over_tls_renews_its_token_and_says_what_it_lacks() {
    let dir = crate::with_profile("");
    certificates::certificates(dir.path());
    add_client_of_version_1(&dir);
    let secure = format!("127.0.0.1:{}", free_port());
    // etcd's HTTP gateway calls one of the two ports at random, so it needs a certificate that the secure one trusts.
    let flags = "--cert-file node.pem --key-file node.key --trusted-ca-file old.pem --client-cert-auth \
                 --client-cert-file old.pem --client-key-file old.key \
                 --bcrypt-cost 4 --auth-token jwt,priv-key=node.key,sign-method=HS256,ttl=2s";
    let etcd = Etcd::alone(&dir, &format!(",https://{secure}"), flags);
    // `qb-` and `qb.` in Base64.
    let own_keys = json!({ "permType": "READWRITE", "key": "cWIt", "range_end": "cWIu" });
    for (method, body) in [
        ("user/add", json!({ "name": "root", "password": "hunter1" })),
        ("user/grant", json!({ "user": "root", "role": "root" })),
        ("user/add", json!({ "name": "app", "password": "hunter2" })),
        ("user/add", json!({ "name": "stranger", "password": "hunter3" })),
        ("role/add", json!({ "name": "load" })),
        ("role/grant", json!({ "name": "load", "perm": own_keys })),
        ("user/grant", json!({ "user": "app", "role": "load" })),
        ("enable", json!({})),
    ] {
        let answer = etcd.call(&format!("auth/{method}"), &body);
        assert!(answer.contains(" 200 "), "{method}: {answer}");
    }
    let files =
        [("ETCDCTL_CACERT", "authority.pem"), ("ETCDCTL_CERT", "old.pem"), ("ETCDCTL_KEY", "old.key")];
    let wrong_key = [files[0], ("ETCDCTL_CERT", "node.pem"), files[2]];
    let at = format!("https://app:hunter2@{secure}");
    for (at, variables, wanted) in [
        (&at, &files[..0], "ETCDCTL_CACERT names the authority"),
        (&at, &files[..1], "a client certificate in ETCDCTL_CERT"),
        (&at, &wrong_key, "old.key: it is not the key of"),
        (&format!("https://app:wrong@{secure}"), &files, "invalid user ID or password"),
        (&format!("https://stranger:hunter3@{secure}"), &files, "read and write under `qb-`"),
        (&secure, &files, "begin its address with https://"),
        (&etcd.address, &files, "set ETCDCTL_USER"),
    ] {
        assert_fails(&run(&dir, at, LIGHT, variables), 5, wanted);
    }

    // The load outlasts a token.
    let output = run(&dir, &at, "--rate 100/s --duration 3s", &files);
    assert_exit(&output, 0);
    assert_eq!(delivery(&dir)["acknowledged"], delivery(&dir)["attempted"]);
    assert!(!text(&[output.stdout, output.stderr].concat()).contains("hunter2"));
    let with_password = files_with(dir.path(), "hunter2");
    assert!(with_password.is_empty(), "{with_password:?}");
}

#[test]
#[ignore = "needs etcd"]
fn long_check_a_follower_or_a_proxy_is_measured_and_a_follower_is_named_as_one() {
    let dir = crate::with_profile("");
    let runtime = Runtime::new().unwrap();
    let cluster = runtime.block_on(start_cluster(Server::Etcd, 3, &native())).unwrap();
    let follows = |address: &&str| {
        exchange(address, "GET /metrics HTTP/1.0\r\n\r\n").contains("\netcd_server_is_leader 0")
    };
    let follower = cluster.members().iter().map(|member| member.address()).find(follows).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let arguments = format!("grpc-proxy start --endpoints {follower} --listen-addr {address}");
    let proxy = Etcd::spawn(&dir, address, &arguments);
    for at in [follower, &proxy.address] {
        assert_fails(&run(&dir, at, LIGHT, &[]), 0, "no address is the leader's");
        assert!(delivery(&dir)["acknowledged"].as_u64() >= Some(50), "{at}: {}", delivery(&dir));
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_class_of_a_given_etcd_is_unknown_or_as_stated() {
    let dir = crate::with_profile("");
    let etcd = Etcd::alone(&dir, "", "--unsafe-no-fsync");
    let class = || record(dir.path())["subjects"][0]["durability"].take();
    let unstated = run(&dir, &etcd.address, LIGHT, &[]);
    assert_exit(&unstated, 0);
    let answer = text(&unstated.stdout);
    assert!(answer.contains(" not known ") && !answer.contains("volatile"), "{answer}");
    assert_eq!(class(), "volatile");
    let stated = run(&dir, &etcd.address, &format!("{LIGHT} --durability power-loss"), &[]);
    assert_fails(&stated, 0, "as stated by you");
    assert_eq!(class(), "power-loss");
}

#[test]
#[ignore = "needs etcd"]
fn long_check_a_load_fills_an_etcd_only_if_allowed_and_a_full_one_breaks_no_promise() {
    // The write after the load is retried for three timeouts.
    let dir = crate::with_profile(
        "name = 'impatient'\nworkload.payload = '64B'\nsubjects.etcd.timeout_ms = 1000\n\
         phase = [{ name = 'steady', model = 'open', rate = '1/s', duration = '1s' }]",
    );
    let etcd = Etcd::alone(&dir, "", "--quota-backend-bytes 8388608");
    let heavy = "--rate 400/s --payload 16KiB --duration 2s";
    assert_fails(&run(&dir, &etcd.address, heavy, &[]), 1, "stopped before etcd's database reached 75%");
    assert!(etcd.takes_a_write());

    let output = run(&dir, &etcd.address, &format!("{heavy} --allow-harm --profile quick.toml"), &[]);
    let said = text(&[output.stdout, output.stderr].concat());
    assert!(output.status.code() != Some(4) && said.contains("space exceeded"), "{said}");
    assert!(delivery(&dir)["unknown"].as_u64() > Some(0), "{}", delivery(&dir));
    assert_eq!(delivery(&dir)["rejected"], 0);
}
