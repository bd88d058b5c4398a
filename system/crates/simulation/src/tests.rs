//! The faults are real ones: a test that relies on them would otherwise pass for nothing.

use std::{fs::File, io, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, sleep, timeout},
};

use crate::{
    Process, TESTER, network, simulate,
    sockets::{Listener, connect},
};

const MACHINE: usize = 1;
const HOUR: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);

/// A process that answers each byte on its first connection with the seconds that it has run, and its address.
fn start_clock() -> (Process, String) {
    let mut listener: Listener = crate::world().sockets.listen(MACHINE, 0).unwrap();
    let address = listener.address().to_string();
    let log = File::create("/dev/null").unwrap();
    let process = Process::start(MACHINE, log, "off", |stop| {
        Box::pin(async move {
            let began = Instant::now();
            tokio::spawn(async move {
                let mut stream = listener.accept().await;
                while stream.read_u8().await.is_ok() {
                    stream.write_u64(began.elapsed().as_secs()).await.unwrap();
                }
            });
            stop.await;
            Ok(())
        })
    });
    (process, address)
}

#[test]
fn a_paused_process_is_silent_while_its_clock_goes_on() {
    simulate(async {
        let (process, address) = start_clock();
        let mut stream = connect(&address).await.unwrap();
        sleep(SECOND / 2).await;
        process.pause();
        stream.write_u8(0).await.unwrap();
        assert!(timeout(SECOND * 3, stream.read_u64()).await.is_err());
        process.resume();
        assert_eq!(stream.read_u64().await.unwrap(), 3);
        assert_eq!(process.has_succeeded(), None);
        process.terminate();
        assert_eq!(stream.read_u64().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(process.has_succeeded(), Some(true));
    });
}

#[test]
fn a_killed_process_closes_its_connections_and_its_port() {
    simulate(async {
        let (process, address) = start_clock();
        let mut stream = connect(&address).await.unwrap();
        sleep(SECOND).await;
        drop(process);
        let closed = timeout(HOUR, stream.read_u64()).await.unwrap();
        assert_eq!(closed.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(connect(&address).await.err().unwrap().kind(), io::ErrorKind::ConnectionRefused);
    });
}

#[test]
fn what_a_route_holds_back_arrives_later() {
    simulate(async {
        let (_process, address) = start_clock();
        let mut stream = connect(&address).await.unwrap();
        let route = network().route(TESTER, MACHINE);
        for (hold, answered_in_second) in [(&route.hold_answers, 0), (&route.hold_requests, 2)] {
            hold.send_replace(true);
            stream.write_u8(0).await.unwrap();
            assert!(timeout(SECOND, stream.read_u64()).await.is_err());
            hold.send_replace(false);
            assert_eq!(stream.read_u64().await.unwrap(), answered_in_second);
        }
        assert_eq!(route.carried_bytes(), 2 * (1 + 8));
    });
}
