//! The store's client on a narrow link, where a request takes longer than an attempt may go without progress.

use std::{io, time::Duration};

use bytes::Bytes;
use http::Method;
use queuebench_kv::client::KvClient;
use queuebench_raft::tls::Stream;
use queuebench_simulation::{
    simulate,
    sockets::{self, Listener},
};
use queuebench_waiting::DEADLINE;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpSocket,
    task::JoinSet,
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;

use crate::kv_cluster::cluster::{Cluster, others};

/// A relay passes on so many bytes in each step, so [`VALUE`] takes it over three seconds.
const STEP_BYTES: usize = 8000;
const STEP: Duration = Duration::from_millis(50);
static VALUE: [u8; 500_000] = [7; 500_000];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Relay {
    /// Takes a whole request at once, so that only the member sees its progress. It is simulated.
    Buffering,
    /// Drops the questions about progress, so that only the client's socket shows it. That takes a real one.
    WithoutQuestions,
}

impl Relay {
    /// A client that reaches the cluster's only member through this relay, and the relay's task.
    fn client(self, cluster: &Cluster) -> (KvClient, AbortOnDropHandle<()>) {
        let member = cluster.members[0].url.trim_start_matches("http://").to_owned();
        let (address, task) = match self {
            Self::Buffering => {
                let mut listener = Listener::open();
                let address = listener.address();
                let task = tokio::spawn(async move {
                    let mut connections = JoinSet::new();
                    loop {
                        let near = Box::new(listener.accept().await);
                        connections.spawn(self.serve(near, member.clone()));
                    }
                });
                (address, task)
            }
            Self::WithoutQuestions => {
                let socket = TcpSocket::new_v4().unwrap();
                socket.set_recv_buffer_size(16 << 10).unwrap();
                socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
                let listener = socket.listen(16).unwrap();
                let address = listener.local_addr().unwrap();
                let task = tokio::spawn(async move {
                    let mut connections = JoinSet::new();
                    while let Ok((near, _)) = listener.accept().await {
                        connections.spawn(self.serve(Box::new(near), member.clone()));
                    }
                });
                (address, task)
            }
        };
        (KvClient::new(&[address.to_string()], DEADLINE), AbortOnDropHandle::new(task))
    }

    async fn serve(self, near: Box<dyn Stream>, member: String) -> io::Result<()> {
        let (mut near_in, near_out) = tokio::io::split(near);
        let (far_in, far_out) = tokio::io::split(sockets::connect(&member).await?);
        let (mut into_buffer, buffered) =
            tokio::io::duplex(if self == Self::Buffering { 2 * VALUE.len() } else { STEP_BYTES });
        let take = async move { tokio::io::copy(&mut near_in, &mut into_buffer).await };
        tokio::try_join!(take, self.pass(buffered, far_out), self.pass(far_in, near_out)).map(drop)
    }

    async fn pass(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut buffer = vec![0; STEP_BYTES];
        loop {
            let read = from.read(&mut buffer).await?;
            let part = &buffer[..read];
            if read == 0 || (self == Self::WithoutQuestions && part.starts_with(b"GET /raft/progress")) {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            to.write_all(part).await?;
            tokio::time::sleep(STEP).await;
        }
    }
}

#[test]
fn slow_downloads_and_uploads_through_a_proxy_succeed() {
    simulate(async {
        let cluster = Cluster::start_hidden(1, &[]).await;
        let value = Bytes::from_static(&VALUE);
        cluster.write(Method::PUT, "/kv/down", value.clone()).await;
        let (client, _relay) = Relay::Buffering.client(&cluster);
        let (found, written) = tokio::join!(client.get(b"down", false), client.put(b"up", value.clone()));
        assert_eq!(
            (found.as_ref().err().map(ToString::to_string), written.err().map(|error| error.to_string())),
            (None, None)
        );
        assert!(found.unwrap().unwrap().body == value);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with sock_diag"]
async fn a_slow_upload_succeeds_at_a_member_that_tells_no_progress() {
    let cluster = Cluster::start_hidden(1, &[]).await;
    let (client, _relay) = Relay::WithoutQuestions.client(&cluster);
    client.put(b"up", Bytes::from_static(&VALUE)).await.unwrap();
}

#[test]
fn a_client_leaves_a_paused_leader_after_two_seconds() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let seeds: Vec<_> = others(leader).iter().map(|other| cluster.members[*other].url.clone()).collect();
        let client = KvClient::new(&seeds, DEADLINE);
        cluster.pause(leader);
        let began = Instant::now();
        let (found, written) =
            tokio::join!(client.get(b"none", false), client.put(b"k", Bytes::from_static(&VALUE)));
        let took = began.elapsed();
        assert!(found.unwrap().is_none() && written.is_ok());
        assert!(took < Duration::from_millis(2900), "{took:?}");
    });
}
