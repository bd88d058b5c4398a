//! The HTTP API as its users see it.

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_kv::client::HttpClient;
use queuebench_raft::tls::Stream;
use queuebench_simulation::{simulate, sockets};
use queuebench_waiting::{DEADLINE, until};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{
    common::free_port,
    kv_cluster::cluster::{Cluster, assert_error, body, get_with, others},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_have_revisions_tags_and_conditions() {
    let cluster = Cluster::start(1, &[]).await;
    let put = async |path: &str, headers: &[(&str, &str)], value: &'static str| {
        cluster.ask(0, Method::PUT, path, headers, value).await.unwrap()
    };
    let first = put("/kv/a/b%20c", &[], "one").await;
    assert_eq!(
        body(&first),
        serde_json::json!({"key": "a/b c", "revision": 2, "version": 1, "created": true})
    );
    let second = put("/kv/a/b%20c", &[("if-match", "\"2\"")], "two").await;
    assert_eq!(body(&second)["version"], 2);
    assert_eq!(
        put("/kv/a/b%20c", &[("if-match", "\"2\"")], "no").await.status,
        StatusCode::PRECONDITION_FAILED
    );
    assert_eq!(
        put("/kv/a/b%20c", &[("if-none-match", "*")], "no").await.status,
        StatusCode::PRECONDITION_FAILED
    );
    // No key has this tag, not even one that does not exist.
    assert_eq!(put("/kv/new", &[("if-match", "\"0\"")], "no").await.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(put("/kv/new", &[("if-none-match", "*")], "yes").await.status, StatusCode::OK);
    assert_eq!(put("/kv/", &[], "x").await.status, StatusCode::BAD_REQUEST);

    let got = cluster.get(0, "/kv/a/b%20c").await.unwrap();
    assert_eq!(got.body, "two");
    assert_eq!(got.headers["etag"], "\"3\"");
    assert_eq!(got.headers["x-kv-revision"], "4");
    assert_eq!(got.headers["x-kv-mod-revision"], "3");
    assert_eq!(got.headers["x-kv-version"], "2");
    let head = cluster.ask(0, Method::HEAD, "/kv/a/b%20c", &[], "").await.unwrap();
    assert_eq!((head.status, head.headers["content-length"].to_str().unwrap()), (StatusCode::OK, "3"));
    let missing = cluster.get(0, "/kv/none").await.unwrap();
    assert_error(&missing, StatusCode::NOT_FOUND, "key_not_found");

    let deleted = cluster.ask(0, Method::DELETE, "/kv/new", &[], "").await.unwrap();
    assert_eq!(body(&deleted), serde_json::json!({"deleted": 1, "revision": 5}));
    let again = cluster.ask(0, Method::DELETE, "/kv/new", &[], "").await.unwrap();
    assert_eq!((again.status, body(&again)["deleted"].as_i64().unwrap()), (StatusCode::NOT_FOUND, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_write_with_the_same_id_applies_once() {
    let cluster = Cluster::start(1, &[]).await;
    let id = [("idempotency-key", "only-once")];
    let first = cluster.ask(0, Method::PUT, "/kv/k", &id, "1").await.unwrap();
    cluster.put(0, "/kv/k", "2").await;
    let again = cluster.ask(0, Method::PUT, "/kv/k", &id, "1").await.unwrap();
    assert_eq!(first.body, again.body);
    assert_eq!(cluster.get(0, "/kv/k").await.unwrap().body, "2");
    // A different write with that id is refused.
    let other = cluster.ask(0, Method::PUT, "/kv/other", &id, "1").await.unwrap();
    assert_error(&other, StatusCode::UNPROCESSABLE_ENTITY, "idempotency_key_reused");
    assert_eq!(cluster.get(0, "/kv/other").await.unwrap().status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_resume_after_the_last_key() {
    let cluster = Cluster::start(1, &[]).await;
    for key in ["p/1", "p/2", "p/3", "q"] {
        cluster.put(0, &format!("/kv/{key}"), "v").await;
    }
    let keys = |list: &Value| -> Vec<String> {
        list["kvs"].as_array().unwrap().iter().map(|kv| kv["key"].as_str().unwrap().to_owned()).collect()
    };
    let first = cluster.json(0, "/kv/?prefix=p/&limit=2").await.unwrap();
    assert_eq!((keys(&first), first["more"].as_bool().unwrap()), (vec!["p/1".into(), "p/2".into()], true));
    assert_eq!(first["kvs"][0]["value"], "dg==");
    let rest = cluster.json(0, "/kv/?prefix=p/&limit=2&after=p/2").await.unwrap();
    assert_eq!((keys(&rest), rest["more"].as_bool().unwrap()), (vec!["p/3".into()], false));
    assert_eq!(keys(&cluster.json(0, "/kv/").await.unwrap()).len(), 4);
    // As scripts write it: with the names of all parameters and no values.
    assert_eq!(keys(&cluster.json(0, "/kv/?prefix=&limit=&after=").await.unwrap()).len(), 4);
    assert_eq!(cluster.get(0, "/kv/?limit=x").await.unwrap().status, StatusCode::BAD_REQUEST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_are_kept_and_the_alarm_is_cleared_by_hand() {
    let cluster = Cluster::start(1, &["--quota-bytes=4000"]).await;
    let big = Bytes::from(vec![0; 1_600_000]);
    let answer = cluster.put(0, "/kv/big", big).await;
    assert_eq!(answer.status, StatusCode::PAYLOAD_TOO_LARGE);
    let id = [("idempotency-key", "early")];
    let early = cluster.ask(0, Method::PUT, "/kv/early", &id, "v").await.unwrap();
    let mut refused = None;
    for number in 0..20 {
        let answer = cluster.put(0, &format!("/kv/{number}"), vec![0; 200]).await;
        if answer.status == StatusCode::INSUFFICIENT_STORAGE {
            refused = Some(number);
            break;
        }
    }
    assert!(refused.is_some_and(|number| number > 3), "{refused:?}");
    assert_eq!(cluster.json(0, "/alarms").await.unwrap()["alarms"][0], "no_space");
    assert_eq!(cluster.put(0, "/kv/s", "").await.status, StatusCode::INSUFFICIENT_STORAGE);
    // A retry of an applied write does not count as a new write.
    let again = cluster.ask(0, Method::PUT, "/kv/early", &id, "v").await.unwrap();
    assert_eq!((again.status, again.body), (StatusCode::OK, early.body));
    assert_eq!(cluster.get(0, "/kv/0").await.unwrap().status, StatusCode::OK);
    assert_eq!(cluster.ask(0, Method::DELETE, "/kv/0", &[], "").await.unwrap().status, StatusCode::OK);
    assert_eq!(cluster.ask(0, Method::DELETE, "/alarms", &[], "").await.unwrap().status, StatusCode::OK);
    assert_eq!(cluster.json(0, "/alarms").await.unwrap()["alarms"].as_array().unwrap().len(), 0);
}

#[test]
fn followers_redirect_writes_and_serve_linearizable_reads() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let follower = others(leader)[0];
        let answer = cluster.put(follower, "/kv/k?x=1", "v").await;
        assert_eq!(answer.status, StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(answer.headers["location"], format!("{}/kv/k?x=1", cluster.members[leader].url));
        assert_eq!(answer.headers["x-raft-leader"], cluster.members[leader].name);
        for number in 0..20 {
            cluster.write(Method::PUT, "/kv/k", number.to_string()).await;
            assert_eq!(cluster.get(follower, "/kv/k").await.unwrap().body, number.to_string());
        }
        let state = cluster.json(follower, "/raft/state").await.unwrap();
        assert_eq!(
            (state["role"].as_str(), state["leader"].as_str()),
            (Some("follower"), Some(&*cluster.members[leader].name))
        );
        assert!(state["last_log_term"].as_u64() >= Some(1), "a recovery chooses its member by this: {state}");
        until("every member lists all names", async || {
            for member in 0..3 {
                let state = cluster.json(member, "/raft/state").await?;
                let mut names: Vec<_> =
                    state["members"].as_array()?.iter().map(|m| m["id"].as_str()).collect();
                names.sort_unstable();
                if names != [Some("kv1"), Some("kv2"), Some("kv3")] {
                    return None;
                }
            }
            Some(())
        })
        .await;
        assert_eq!(cluster.get(follower, "/readyz").await.unwrap().status, StatusCode::OK);
    });
}

#[test]
fn without_a_majority_only_serializable_reads_are_answered() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        cluster.write(Method::PUT, "/kv/k", "v").await;
        cluster.wait_for_equal_state().await;
        let leader = cluster.leader().await;
        for index in others(leader) {
            cluster.kill(index);
        }
        let local = cluster.get(leader, "/kv/k?consistency=serializable").await.unwrap();
        assert_eq!((local.status, &local.body[..]), (StatusCode::OK, &b"v"[..]));
        let read = cluster.get(leader, "/kv/k").await.unwrap();
        assert_eq!(read.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(read.headers["retry-after"], "1");
        cluster.until_status(leader, "/raft/leader", StatusCode::SERVICE_UNAVAILABLE).await;
        assert_eq!(cluster.get(leader, "/readyz").await.unwrap().status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(cluster.json(leader, "/raft/state").await.unwrap()["leader"].is_null());
    });
}

#[test]
fn the_last_member_names_no_leader_that_is_gone() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let last = (leader + 1) % 3;
        cluster.kill((leader + 2) % 3);
        cluster.kill(leader);
        cluster.until_status(last, "/raft/leader", StatusCode::SERVICE_UNAVAILABLE).await;
        assert_eq!(cluster.get(last, "/readyz").await.unwrap().status, StatusCode::SERVICE_UNAVAILABLE);
        let write = cluster.put(last, "/kv/k", "v").await;
        assert_eq!(write.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(write.headers["retry-after"], "1");
        assert!(cluster.json(last, "/raft/state").await.unwrap()["leader"].is_null());
    });
}

/// With the longest key that fits into a URL, also where members pass it on.
#[test]
fn the_largest_value_is_taken_by_every_member_and_no_larger_one() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let path = format!("/kv/{}", "k".repeat(65_000));
        let ask = async |member: usize, method: Method, headers: &[(&str, &str)], value: Vec<u8>| {
            cluster
                .client
                .send(method, &cluster.url(member, &path), headers, value.into(), DEADLINE)
                .await
                .unwrap()
        };
        for (member, condition) in ["if-none-match", "if-match", "if-match"].into_iter().enumerate() {
            let headers = [("x-kv-forward", "1"), (condition, "*")];
            assert_eq!(ask(member, Method::PUT, &headers, vec![0; 1_572_864]).await.status, StatusCode::OK);
        }
        for member in 0..3 {
            assert_eq!(ask(member, Method::GET, &[], Vec::new()).await.body.len(), 1_572_864);
            let refused = ask(member, Method::PUT, &[], vec![0; 1_572_865]).await;
            assert_eq!(refused.status, StatusCode::PAYLOAD_TOO_LARGE);
        }
    });
}

/// `:port` is every address of the machine, of both families.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs IPv6"]
async fn a_port_without_a_host_is_open_on_ipv6_too() {
    let port = free_port();
    let _cluster = Cluster::start(1, &[&format!("--raft-addr=:{port}")]).await;
    for host in ["127.0.0.1", "::1"] {
        TcpStream::connect((host, port)).await.unwrap();
    }
}

/// Announces values and does not send them: for 30 s, one megabyte of the in-flight budget is left.
pub(crate) async fn fill_budget(cluster: &Cluster) -> Vec<Box<dyn Stream>> {
    let address = cluster.members[0].url.strip_prefix("http://").unwrap();
    let mut slow = Vec::new();
    for _ in 0..170 {
        let mut stream = sockets::connect(address).await.unwrap();
        stream
            .write_all(
                b"PUT /kv/slow HTTP/1.1\r\nhost: kv\r\ncontent-length: 1572864\r\nexpect: 100-continue\r\n\r\n",
            )
            .await
            .unwrap();
        // After `100 Continue` the request holds its budget, so a later one cannot overtake it.
        let mut interim = [0; 12];
        stream.read_exact(&mut interim).await.unwrap();
        assert_eq!(&interim, b"HTTP/1.1 100");
        slow.push(stream);
    }
    slow
}

#[test]
fn values_under_way_are_bounded_by_their_bytes() {
    simulate(async {
        let cluster = Cluster::start(1, &[]).await;
        let slow = fill_budget(&cluster).await;
        let large = Bytes::from(vec![0; 1_500_000]);
        let put = async |status: StatusCode| {
            until("a large write reflects the free budget", async || {
                let answer = cluster.ask(0, Method::PUT, "/kv/large", &[], large.clone()).await.ok()?;
                (answer.status == status).then_some(())
            })
            .await;
        };
        put(StatusCode::TOO_MANY_REQUESTS).await;
        let other = cluster.ask(0, Method::POST, "/raft/members", &[], large.clone()).await.unwrap();
        assert_eq!(other.status, StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(cluster.put(0, "/kv/small", "v").await.status, StatusCode::OK);
        drop(slow);
        put(StatusCode::OK).await;
    });
}

/// The status of one request on this connection, which stays open.
async fn status_of(stream: &mut TcpStream, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nhost: kv\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = [0; 12];
    stream.read_exact(&mut head).await.unwrap();
    String::from_utf8_lossy(&head[9..]).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_beyond_the_bound_are_refused_and_keep_nobody_else_out() {
    let cluster = Cluster::start(1, &["--connections=8"]).await;
    assert_ne!(queuebench_os::inspect::has_raised_open_files(cluster.pid(0).cast_signed()), Some(false));

    let address = cluster.members[0].url.strip_prefix("http://").unwrap();
    let mut open = Vec::new();
    loop {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let status = status_of(&mut stream, "/kv/none").await;
        if status == "503" {
            break;
        }
        assert_eq!(status, "404");
        open.push(stream);
        assert!(open.len() <= 8, "more connections than allowed");
    }
    let url = &cluster.members[0].url;
    let refused = get_with(&HttpClient::new(), &format!("{url}/kv/none")).await.unwrap();
    assert_error(&refused, StatusCode::SERVICE_UNAVAILABLE, "too_many_connections");
    assert_eq!(refused.headers["retry-after"], "1");
    // Probes, peers and clients that connected earlier are still served.
    assert_eq!(get_with(&HttpClient::new(), &format!("{url}/healthz")).await.unwrap().status, StatusCode::OK);
    let stream = format!("{url}/raft/stream");
    let peer = HttpClient::new().send(Method::POST, &stream, &[], Bytes::new(), DEADLINE).await.unwrap();
    assert_eq!(peer.status, StatusCode::BAD_REQUEST);
    assert_eq!(cluster.put(0, "/kv/k", "v").await.status, StatusCode::OK);
    drop(open);
    until("there is room again", async || {
        let found = get_with(&HttpClient::new(), &format!("{url}/kv/k")).await.ok()?.status;
        (found == StatusCode::OK).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_are_json_and_metrics_are_histograms() {
    let port = free_port();
    let cluster = Cluster::start(1, &[&format!("--raft-addr=127.0.0.1:{port}")]).await;
    for (method, path, status, code) in [
        (Method::POST, "/kv/k", StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
        (Method::PUT, "/raft/state", StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
        (Method::GET, "/nothing", StatusCode::NOT_FOUND, "not_found"),
        (Method::PUT, "/kv/", StatusCode::BAD_REQUEST, "bad_request"),
        (Method::DELETE, "/raft/members/kv9", StatusCode::NOT_FOUND, "member_not_found"),
        (Method::DELETE, "/raft/members/%ff", StatusCode::BAD_REQUEST, "bad_request"),
    ] {
        let answer = cluster.ask(0, method, path, &[], "").await.unwrap();
        assert_eq!((answer.status, body(&answer)["error"].as_str()), (status, Some(code)), "{path}");
        assert_eq!(answer.headers["content-type"], "application/json");
    }
    let long = cluster.ask(0, Method::POST, "/raft/members", &[], vec![b' '; (2 << 20) + 1]).await.unwrap();
    assert_error(&long, StatusCode::PAYLOAD_TOO_LARGE, "too_large");
    cluster.put(0, "/kv/k", "v").await;
    let text = String::from_utf8(cluster.get(0, "/metrics").await.unwrap().body.to_vec()).unwrap();
    for line in [
        "raft_role{role=\"leader\"} 1",
        "raft_log_flush_seconds_bucket{le=\"+Inf\"} ",
        "raft_apply_seconds_count ",
        "kv_proposals_total{outcome=\"committed\"} 1",
        "http_requests_total{method=\"PUT\",endpoint=\"/kv\",status=\"200\"} 1",
        "process_resident_memory_bytes ",
    ] {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
    // Peers are directed to the peer port, which serves nothing else.
    let stream = cluster.ask(0, Method::POST, "/raft/stream", &[], "").await.unwrap();
    let elsewhere = format!("http://127.0.0.1:{port}/raft/stream");
    assert_eq!(stream.status, StatusCode::TEMPORARY_REDIRECT);
    assert_eq!(stream.headers["location"], elsewhere);
    let there = get_with(&cluster.client, &format!("http://127.0.0.1:{port}/kv/k")).await.unwrap();
    assert_eq!(there.status, StatusCode::NOT_FOUND);
}
