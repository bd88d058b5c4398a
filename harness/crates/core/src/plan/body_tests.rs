//! The bodies that a profile's `payload` gives.

use super::{Bodies, Plan, Shard};
use crate::profile::{Profile, ProfileError};

const TRACE: &str = "{ path = \"t.jsonl\", format = \"jsonl\", timestamp = \"timestamp\", key = \"key\" }";
const MIX: &str = "{ kind = 'random', sizes = { '200KiB' = '1%', '1KiB' = '99%' } }";

fn profile(payload: &str, more: &str) -> Result<Profile, ProfileError> {
    let phase = "{ name = 'a', model = 'open', rate = '1000/s', duration = '100s' }";
    Profile::parse(&format!("name = 'a'\nphase = [{phase}]\n[workload]\npayload = {payload}\n{more}"), "test")
}

fn body_lengths(profile: &Profile, seed: u64, shard: Shard, slots: u64) -> Vec<usize> {
    let plan = Plan::new(profile, seed, shard).unwrap();
    (0..slots).map(|slot| plan.phases[0].bodies.body(slot).len()).collect()
}

#[test]
fn sizes_are_drawn_from_the_seed_in_their_shares() {
    let profile = profile(MIX, "").unwrap();
    let lengths = body_lengths(&profile, 1, Shard::WHOLE, 100_000);
    let large = lengths.iter().filter(|length| **length == (200 << 10) - 48).count();
    let small = lengths.iter().filter(|length| **length == 1024 - 48).count();
    assert!((900..1_100).contains(&large) && small + large == 100_000, "{small} and {large}");
    assert_eq!(lengths, body_lengths(&profile, 1, Shard::WHOLE, 100_000));
    assert_ne!(lengths, body_lengths(&profile, 2, Shard::WHOLE, 100_000));
    let of_second_shard = Vec::from_iter(lengths.iter().copied().skip(1).step_by(2));
    assert_eq!(body_lengths(&profile, 1, Shard { index: 1, of: 2 }, 50_000), of_second_shard);
}

#[test]
fn with_the_stamp_in_a_header_each_body_has_its_whole_size() {
    let profile = profile("{ kind = 'json', sizes = { '20B' = '50%', '68B' = '50%' } }", "stamp = 'header'");
    let mut lengths = body_lengths(&profile.unwrap(), 1, Shard::WHOLE, 100);
    lengths.sort_unstable();
    lengths.dedup();
    assert_eq!(lengths, [20, 68]);
}

#[test]
fn a_payload_may_name_a_file_or_a_trace_and_a_size() {
    let dir = tempfile::tempdir().unwrap();
    let with = |payload: &str| {
        let phase = "{ name = 'a', model = 'open', rate = '10/s', duration = '1s' }";
        let text =
            format!("name = 'a'\nphase = [{phase}]\n[workload]\nkeys.kind = 'trace'\npayload = {payload}");
        let path = dir.path().join("load.toml");
        std::fs::write(&path, text).unwrap();
        Profile::load(path.to_str().unwrap(), |_| ())
    };
    let trace = "{\"timestamp\":\"2026-01-01T00:00:00Z\",\"key\":\"a\",\"payload\":\"abc\"}\n";
    std::fs::write(dir.path().join("t.jsonl"), trace).unwrap();
    let bodies = |profile: &Profile| {
        let trace = profile.read_trace(&mut |_| ()).unwrap();
        let bodies = Bodies::new(profile.workload.payload(), trace.as_ref(), 1).unwrap();
        assert_eq!(profile.check_files().unwrap().0, (bodies.body(0).len() + crate::envelope::LEN) as u64);
        String::from_utf8(bodies.body(0).to_vec()).unwrap()
    };
    // The envelope takes 48 bytes of every message.
    for (payload, body) in [
        ("{ kind = \"trace\", path = \"t.jsonl\" }", "abc"),
        ("{ kind = \"trace\", path = \"t.jsonl\", size = \"53B\" }", "abcab"),
        ("{ kind = \"file\", path = \"t.jsonl\", size = \"53B\" }", &trace[..5]),
        ("{ kind = \"file\", path = \"t.jsonl\" }", trace),
    ] {
        let is_trace = payload.contains("trace\"");
        let payload = if is_trace { payload.to_owned() } else { format!("{payload}\ntrace = {TRACE}") };
        assert_eq!(bodies(&with(&payload).unwrap()), body, "{payload}");
    }
}
