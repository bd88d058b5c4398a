//! Outages that somebody else causes while a load runs.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Child;
use std::time::Duration;

use queuebench_waiting::block_until;
use rustix::process::Signal;

use crate::process::children_of;
use crate::{assert_exit, finish, page, record, shards_of, signal, start, text, with_profile, words};

const PROFILE: &str = "name = 'steady'\ntrials = 1\nworkload.payload = '128B'\n\
                       phase = [{ name = 'steady', model = 'open', rate = '200/s', duration = '7s' }]";
const PAUSE: Duration = Duration::from_millis(1_500);

/// A server that `queuebench up` runs, and that ends with it.
struct Up(Child);

impl Drop for Up {
    fn drop(&mut self) {
        signal(self.0.id(), Signal::INT);
        let _ = self.0.wait();
    }
}

/// By the count of the Redis at `redis=ADDRESS`.
fn messages_added(at: &str) -> u64 {
    let mut redis = TcpStream::connect(at.trim_start_matches("redis=")).expect("it listens");
    let mut info = String::new();
    redis.write_all(b"INFO commandstats\r\nQUIT\r\n").expect("it is sent");
    redis.read_to_string(&mut info).expect("it answers");
    let calls = info.split_once("cmdstat_xadd:calls=").and_then(|(_, rest)| rest.split(',').next());
    calls.map_or(0, |calls| calls.parse().expect("a number"))
}

/// Returns when it began, and how long it lasted.
fn freeze(pid: u32) -> (jiff::Timestamp, f64) {
    let began = jiff::Timestamp::now();
    signal(pid, Signal::STOP);
    std::thread::sleep(PAUSE);
    signal(pid, Signal::CONT);
    (began, jiff::Timestamp::now().duration_since(began).as_secs_f64())
}

#[test]
#[ignore = "needs Redis"]
fn timed_a_frozen_broker_is_named_with_its_outage_and_a_frozen_shard_is_not() {
    let dir = with_profile(PROFILE);
    let mut up = Up(start(dir.path(), &words("up redis --via native")));
    let mut lines = BufReader::new(up.0.stdout.take().expect("piped")).lines();
    let at = lines.next().expect("an address").expect("text").replacen(' ', "=", 1);
    let run =
        start(dir.path(), &words(&format!("compare queues --backends redis --profile quick.toml --at {at}")));
    block_until("the load runs", || messages_added(&at) > 200);

    let (began, frozen_s) = freeze(children_of(up.0.id())[0]);
    std::thread::sleep(PAUSE);
    freeze(shards_of(run.id())[0]);

    let run = finish(run);
    assert_exit(&run, 0);
    assert!(text(&run.stderr).contains("connecting to redis"), "{}", text(&run.stderr));
    let found = &record(dir.path())["conclusion"]["subjects"][0]["outages"];
    let [outage] = &found.as_array().expect("it has an outage")[..] else { panic!("{found}") };
    let started_at: jiff::Timestamp = outage["started_at"].as_str().unwrap().parse().unwrap();
    assert!(started_at.duration_since(began).abs().as_secs_f64() < 0.5, "{outage}, truly {began}");
    assert!((outage["length_s"].as_f64().unwrap() - frozen_s).abs() < 0.5, "{outage}, truly {frozen_s}");
    let time = started_at.strftime("s from %H:%M:%S UTC").to_string();
    let said = text(&run.stdout);
    assert!(said.contains("redis was unavailable for ") && said.contains(&time), "{said}");
    assert!(page(dir.path()).contains(">outage of "), "the chart has its band");
}

#[test]
#[ignore = "needs Redis"]
fn long_check_a_broker_that_is_frozen_beyond_the_load_is_unavailable_and_not_only_slow_to_deliver() {
    let dir = with_profile(&PROFILE.replace("7s", "4s"));
    let mut up = Up(start(dir.path(), &words("up redis --via native")));
    let mut lines = BufReader::new(up.0.stdout.take().expect("piped")).lines();
    let at = lines.next().expect("an address").expect("text").replacen(' ', "=", 1);
    let run =
        start(dir.path(), &words(&format!("compare queues --backends redis --profile quick.toml --at {at}")));
    block_until("the load runs", || messages_added(&at) > 200);
    let server = children_of(up.0.id())[0];
    signal(server, Signal::STOP);
    std::thread::sleep(Duration::from_secs(14));
    signal(server, Signal::CONT);
    let said = text(&finish(run).stdout);
    assert!(said.contains("redis was unavailable for ") && !said.contains("delivered nothing"), "{said}");
}
