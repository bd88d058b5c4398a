//! A link from one node to another: a proxy that forwards bytes, or withholds them while it is cut.
//!
//! A cut is silent, as in a network that drops packets: connections stay open and nothing arrives. When it is
//! healed, connections from before are closed, and new ones pass.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tokio_util::task::AbortOnDropHandle;

/// More than any heartbeat, vote or handshake.
const LARGE_BYTES: usize = 4096;

#[derive(Default)]
struct Counts {
    silenced: AtomicU64,
    carried_bytes: AtomicU64,
}

pub(crate) struct Link {
    pub(crate) port: u16,
    cut: watch::Sender<bool>,
    /// Requests and answers that are held back arrive later, on the same connection.
    pub(crate) hold_requests: watch::Sender<bool>,
    pub(crate) hold_answers: watch::Sender<bool>,
    /// Holds back only large requests, so that heartbeats and votes pass and large entries do not.
    pub(crate) hold_large_requests: watch::Sender<bool>,
    counts: Arc<Counts>,
    _task: AbortOnDropHandle<()>,
}

impl Link {
    pub(crate) async fn open(target: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (cut, state) = watch::channel(false);
        let counts = Arc::new(Counts::default());
        let (hold_large_requests, large) = watch::channel(false);
        let [(hold_requests, requests), (hold_answers, answers)] = [false; 2].map(watch::channel);
        let counter = counts.clone();
        let task = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let (state, counter) = (state.clone(), counter.clone());
                let (requests, answers) = (requests.clone(), answers.clone());
                let large = large.clone();
                tokio::spawn(async move {
                    if let Ok(far) = TcpStream::connect(("127.0.0.1", target)).await {
                        let _ = (near.set_nodelay(true), far.set_nodelay(true));
                        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
                        // One side may have finished sending and still wait for responses.
                        let _ = tokio::try_join!(
                            pass(near_in, far_out, state.clone(), requests, Some(large), &counter),
                            pass(far_in, near_out, state, answers, None, &counter),
                        );
                    }
                });
            }
        });
        Self {
            port,
            cut,
            hold_requests,
            hold_answers,
            hold_large_requests,
            counts,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(crate) fn set(&self, cut: bool) {
        self.cut.send_replace(cut);
    }

    pub(crate) fn silenced(&self) -> u64 {
        self.counts.silenced.load(Ordering::Relaxed)
    }

    /// The bytes that have passed, in both directions.
    pub(crate) fn carried_bytes(&self) -> u64 {
        self.counts.carried_bytes.load(Ordering::Relaxed)
    }
}

/// Forwards bytes until one side closes; fails when the connection breaks, or was silenced and the cut is
/// healed.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut cut: watch::Receiver<bool>,
    mut held: watch::Receiver<bool>,
    mut held_if_large: Option<watch::Receiver<bool>>,
    counts: &Counts,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let read = from.read(&mut buffer).await?;
        let _ = held.wait_for(|held| !held).await;
        if let Some(held) = held_if_large.as_mut().filter(|_| read > LARGE_BYTES) {
            let _ = held.wait_for(|held| !held).await;
        }
        if *cut.borrow() {
            counts.silenced.fetch_add(1, Ordering::Relaxed);
            let _ = cut.wait_for(|cut| !cut).await;
            return Err(std::io::ErrorKind::ConnectionReset.into());
        }
        if read == 0 {
            return to.shutdown().await;
        }
        counts.carried_bytes.fetch_add(read as u64, Ordering::Relaxed);
        to.write_all(&buffer[..read]).await?;
    }
}
