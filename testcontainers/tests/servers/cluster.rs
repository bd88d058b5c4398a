//! Clusters of etcd, of our own store and of our own coordination library, as child processes and in containers:
//! members broken one by one, cut off from each other, added and removed.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use queuebench_testcontainers::{Cluster, Provisioner, Server, StartOptions, Via, start_cluster};
use queuebench_waiting::{DEADLINE, until};

use crate::common;
use crate::death::{containers, networks};

async fn open(backend: Server, options: &StartOptions) -> Cluster {
    start_cluster(backend, 3, options).await.unwrap()
}

/// The answer to a request, if it is a success.
fn ask(method: &str, url: &str, body: &str) -> Option<String> {
    let (address, path) = url.strip_prefix("http://").and_then(|rest| rest.split_once('/')).unwrap();
    let mut stream = TcpStream::connect(address).ok()?;
    // A member without a quorum may never answer, and the caller then asks another.
    stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    // In HTTP/1.0 a response has no chunks, and ends with its connection.
    let head = format!("{method} /{path} HTTP/1.0\r\nhost: {address}\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

/// Sets a key to itself, at a member that may have to be the leader. A key is a letter.
fn put(cluster: &Cluster, member: usize, key: char) -> bool {
    let address = cluster.members()[member].address();
    let done = match cluster.members()[member].backend() {
        Server::Etcd => {
            let key = base64(key);
            let body = format!(r#"{{"key":"{key}","value":"{key}"}}"#);
            ask("POST", &format!("http://{address}/v3/kv/put"), &body)
        }
        Server::Cluster => ask("PUT", &format!("http://{address}/custom-data/{key}"), &key.to_string()),
        _ => ask("PUT", &format!("http://{address}/kv/{key}"), &key.to_string()),
    };
    done.is_some()
}

/// Whether a member has a key, by a linearizable or a local read. `None` if it does not respond.
fn has_key(cluster: &Cluster, member: usize, key: char, is_local: bool) -> Option<bool> {
    let address = cluster.members()[member].address();
    let backend = cluster.members()[member].backend();
    if backend == Server::Cluster {
        let found = ask("GET", &format!("http://{address}/custom-data/{key}"), "").is_some();
        // It reads its own applied state, so a missing key may exist on other members.
        let answers = || is_local && ask("GET", &format!("http://{address}/health"), "").is_some();
        return if found { Some(true) } else { answers().then_some(false) };
    }
    if backend == Server::Etcd {
        let body = format!(r#"{{"key":"{}","serializable":{is_local}}}"#, base64(key));
        let answer = ask("POST", &format!("http://{address}/v3/kv/range"), &body)?;
        return Some(answer.contains("\"kvs\""));
    }
    let consistency = if is_local { "serializable" } else { "linearizable" };
    let range = format!("http://{address}/kv/?prefix={key}&consistency={consistency}");
    Some(ask("GET", &range, "")?.contains("\"key\""))
}

/// Encodes one letter.
fn base64(letter: char) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let byte = u8::try_from(letter).unwrap();
    let digit = |value: u8| char::from(DIGITS[usize::from(value)]);
    format!("{}{}==", digit(byte >> 2), digit((byte & 3) << 4))
}

async fn put_somewhere(cluster: &Cluster, members: &[usize], key: char) {
    until("a write is done", async || members.iter().any(|member| put(cluster, *member, key))).await;
}

/// Waits until these members of a coordination cluster agree that exactly they are its members,
/// and on the partition assignment. Other backends have no such view.
async fn agree(cluster: &Cluster, members: &[usize]) {
    if cluster.members()[0].backend() != Server::Cluster {
        return;
    }
    until("they show the same members and partitions", async || {
        let address = |member: &usize| cluster.members()[*member].address();
        let views =
            members.iter().map(|member| ask("GET", &format!("http://{}/cluster", address(member)), ""));
        let views: Vec<_> = views.collect();
        let Some(first) = &views[0] else { return false };
        let shown: serde_json::Value = serde_json::from_str(first).unwrap();
        let (nodes, partitions) =
            (&shown["cluster"]["nodes"], &shown["cluster"]["partition_map"]["partitions"]);
        nodes.as_array().is_some_and(|nodes| nodes.len() == members.len())
            && partitions.as_object().is_some_and(|partitions| !partitions.is_empty())
            && views.iter().all(|view| view == &views[0])
    })
    .await;
}

/// Applies every fault to a member and checks that the store keeps what it acknowledged. Needs a multi-thread runtime:
/// the links between child processes are tasks of this process, and a request blocks its thread.
async fn keeps_its_data(backend: Server, via: Via) {
    let label = format!("keeps-{backend}");
    let arguments = match backend {
        // A member is removed while it is cut off or down, and must rejoin by itself.
        Server::Cluster => {
            vec!["--health-interval-ms=500".to_owned(), "--health-timeout-ms=1000".to_owned()]
        }
        _ => Vec::new(),
    };
    let cuttable = !queuebench_os::IS_PORTABLE;
    let options = StartOptions { cuttable, run_label: label.clone(), arguments, ..common::options(via) };
    let mut cluster = open(backend, &options).await;
    let provisioner = if via == Via::Docker { Provisioner::Docker } else { Provisioner::Native };
    assert!(cluster.members().iter().all(|member| member.provisioner() == provisioner));
    assert!(cluster.members().iter().all(|member| member.address().starts_with("127.0.0.1:")));
    assert!(cluster.members().iter().all(|member| common::is_listening(member.direct_address())));
    assert!(cluster.members().iter().all(|member| !member.pids().is_empty()));

    put_somewhere(&cluster, &[0, 1, 2], 'a').await;
    let leader = until("the cluster has a leader", async || cluster.leader().await).await;
    let others: Vec<_> = (0..3).filter(|member| *member != leader).collect();
    until("the leader has the key", async || has_key(&cluster, leader, 'a', true) == Some(true)).await;
    agree(&cluster, &[0, 1, 2]).await;

    if cuttable {
        cluster.members()[leader].cut().await.unwrap();
        put_somewhere(&cluster, &others, 'b').await;
        // The isolated member serves local reads, but no request that needs a quorum.
        for (key, is_there) in [('a', true), ('b', false)] {
            assert_eq!(
                until("a local read", async || has_key(&cluster, leader, key, true)).await,
                is_there,
                "{key}"
            );
        }
        assert_ne!(has_key(&cluster, leader, 'b', false), Some(false), "a stale linearizable read");
        agree(&cluster, &others).await;
        cluster.members()[leader].heal().await.unwrap();
        until("the one that was cut off caught up", async || {
            has_key(&cluster, leader, 'b', false) == Some(true)
        })
        .await;
        agree(&cluster, &[0, 1, 2]).await;
    } else {
        put_somewhere(&cluster, &[0, 1, 2], 'b').await;
    }

    cluster.members()[others[0]].kill().await.unwrap();
    put_somewhere(&cluster, &[leader, others[1]], 'c').await;
    cluster.members()[others[0]].restart().await.unwrap();
    assert!(common::is_listening(cluster.members()[others[0]].direct_address()));
    until("the one that was killed caught up", async || {
        has_key(&cluster, others[0], 'c', true) == Some(true)
    })
    .await;
    agree(&cluster, &[0, 1, 2]).await;

    let added = cluster.add().await.unwrap();
    assert_eq!((added, cluster.members().len()), (3, 4));
    until("the new one has everything", async || {
        ['a', 'b', 'c'].into_iter().all(|key| has_key(&cluster, added, key, true) == Some(true))
    })
    .await;
    agree(&cluster, &[0, 1, 2, 3]).await;
    let removed = cluster.members()[0].address().to_owned();
    cluster.remove(0, DEADLINE).await.unwrap();
    assert!(!common::is_listening(&removed));
    put_somewhere(&cluster, &[0, 1, 2], 'd').await;
    agree(&cluster, &[0, 1, 2]).await;

    cluster.stop(DEADLINE).await.unwrap();
    assert!(!cluster.members().iter().any(|member| common::is_listening(member.address())));
    drop(cluster);
    if via == Via::Docker {
        assert_eq!((containers(&label).await, networks(&label).await), (0, 0), "nothing is left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn our_store_as_child_processes_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Kv, Via::Native).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a container engine"]
async fn long_check_our_store_in_containers_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Kv, Via::Docker).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn long_check_etcd_as_child_processes_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Etcd, Via::Native).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a container engine"]
async fn long_check_etcd_in_containers_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Etcd, Via::Docker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn our_coordination_library_as_child_processes_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Cluster, Via::Native).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a container engine"]
async fn long_check_our_coordination_library_in_containers_keeps_its_data_whatever_happens_to_a_member() {
    keeps_its_data(Server::Cluster, Via::Docker).await;
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_queue_has_replicas_too() {
    let cluster = open(Server::Nats, &common::options(Via::Native)).await;
    assert_eq!(cluster.members().len(), 3);
    cluster.stop(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_server_that_is_alone_or_was_not_started_for_it_is_not_cut_off() {
    let cluster = open(Server::Kv, &common::options(Via::Native)).await;
    let error = cluster.members()[0].cut().await.unwrap_err();
    assert!(error.to_string().contains("no links"), "{error}");
    cluster.stop(DEADLINE).await.unwrap();
}
