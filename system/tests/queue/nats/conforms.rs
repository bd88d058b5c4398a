//! The shared conformance suite on a real server.

use std::sync::Mutex;

use queuebench_queue::QueueError;
use queuebench_queue::conformance::{self, Capabilities, Factory, Full, Requirements};
use queuebench_queue::nats::{Nats, NatsConfig, NatsRetention};
use queuebench_waiting::DEADLINE;

use crate::nats::server::Server;

const MIB: usize = 1024 * 1024;
/// `NATS/1.0`, `Nats-Msg-Id: 1048576` and an empty line: the header block of the suite's largest message.
const HEADER_BYTES: usize = 10 + 22 + 2;

struct Streams {
    server: Mutex<Server>,
    retention: NatsRetention,
}

impl Factory for Streams {
    type Queue = Nats;

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            max_payload_bytes: Some(MIB),
            // A stream that keeps everything up to its limits stays full.
            full: if self.retention == NatsRetention::WorkQueue { Full::Rejects } else { Full::Never },
            groups: self.retention == NatsRetention::Limits,
            deduplicates: true,
            ..Capabilities::plain(DEADLINE)
        }
    }

    async fn open(&self, wanted: Requirements) -> Result<Nats, QueueError> {
        let config = match wanted.case {
            "broker_restart" => self.server.lock().unwrap().config_across_restarts(wanted.case),
            case => self.server.lock().unwrap().config(case),
        };
        let waits_for_redelivery =
            ["redelivery_after_crash", "broker_restart", "repeated_id"].contains(&wanted.case);
        Nats::open(NatsConfig {
            retention: self.retention,
            max_messages: wanted.capacity.map(|capacity| capacity as u64),
            ack_wait_ms: if waits_for_redelivery { 1_500 } else { DEADLINE.as_secs() * 1_000 },
            ..config
        })
        .await
    }
}

async fn conforms(retention: NatsRetention) {
    let server = Server::start(&format!("max_payload: {}", MIB + HEADER_BYTES));
    let streams = Streams { server: Mutex::new(server), retention };
    let restart = async || {
        let mut server = streams.server.lock().unwrap();
        server.kill();
        server.run();
        Ok(())
    };
    let report = Box::pin(conformance::run_all_disturbed(&streams, restart)).await;
    println!("{report}");
    report.assert_passed();
    assert_eq!(Box::pin(conformance::repeated_id(&streams)).await, Ok(conformance::Verdict::Passed));
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_stream_with_limits_conforms() {
    conforms(NatsRetention::Limits).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_work_queue_conforms() {
    conforms(NatsRetention::WorkQueue).await;
}
