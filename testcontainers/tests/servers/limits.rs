//! Servers with `cores` and `memory`.

use queuebench_testcontainers::{Needs, Running, Server, StartError, StartOptions, Via, start};
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::common;

async fn redis(via: Via, cores: u16) -> Result<Running, StartError> {
    let mut needs = Needs::default();
    (needs.setup.cores, needs.setup.memory_bytes) = (Some(cores), Some(64 << 20));
    start("redis".parse::<Server>().unwrap(), StartOptions { needs, ..common::options(via) }).await
}

#[tokio::test]
#[ignore = "needs a container engine"]
async fn the_limits_outlast_a_restart_and_a_kill_at_the_limit_is_named() {
    for via in [Via::Native, Via::Docker] {
        let started = redis(via, 1).await;
        // Most containers may not make cgroups.
        if let Err(StartError::Option { reason, .. }) = &started {
            let advice = if via == Via::Native { "systemd-run" } else { "--via native" };
            assert!(reason.contains(advice), "{reason}");
            continue;
        }
        let redis = started.unwrap();
        redis.kill().await.unwrap();
        redis.restart().await.unwrap();
        for pid in redis.pids() {
            assert_eq!(queuebench_os::inspect::core_count(pid), Some(1));
        }
        assert!(redis.take_endings().await.is_empty());

        let mut client = tokio::net::TcpStream::connect(redis.address()).await.unwrap();
        // It makes a value of 200 MB, and writes a copy of it.
        client.write_all(b"SETRANGE a 200000000 x\r\nBITOP NOT b a\r\nQUIT\r\n").await.unwrap();
        let _ = in_time("the connection ends", client.read_to_end(&mut Vec::new())).await;
        let how = until("the server has ended", async || redis.take_endings().await.pop()).await.how;
        assert!(how.ends_with("killed at its memory limit of 64 MiB"), "{via}: {how}");
        redis.stop(DEADLINE).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn more_cores_than_the_machine_has_are_refused() {
    let error = redis(Via::Native, u16::MAX).await.unwrap_err();
    assert!(error.to_string().contains("`cores`: 65535 were asked for"), "{error}");
}
