//! Recorded traces through the whole program.

use super::{assert_exit, assert_fails, queuebench, record, text, with_profile};

/// Ten records over nine seconds; two keys, one of them twice as frequent.
fn rows() -> impl Iterator<Item = (u32, &'static str)> {
    (0..10).map(|n| (n, if n % 3 == 0 { "lhr" } else { "jfk" }))
}

fn profile(trace: &str, format: &str, time: &str) -> String {
    format!(
        r#"
name = "replay"
trials = 1
[workload]
payload = {{ kind = "trace" }}
keys = {{ kind = "trace" }}
[workload.trace]
path = "{trace}"
format = "{format}"
timestamp = "at"
time_format = "{time}"
key = "airport"
[[phase]]
name = "once"
model = "open"
rate = {{ trace = "own-pace", speed = 20.0 }}
duration = "500ms"
[[phase]]
name = "looped"
model = "open"
rate = {{ trace = "own-pace", speed = 100.0, loop = true }}
duration = "500ms"
[subjects.memory]
"#
    )
}

#[test]
fn a_duration_that_cuts_a_trace_is_refused() {
    let csv: String = rows().map(|(n, key)| format!("2026-01-01T00:00:{n:02}Z,{key},note {n}\n")).collect();
    let dir = with_profile(&profile("flights.csv", "csv", "rfc3339").replace("speed = 20.0", "speed = 5.0"));
    std::fs::write(dir.path().join("flights.csv"), format!("at,airport,note\n{csv}")).unwrap();
    for command in [["profiles", "check", "quick.toml"], ["run", "quick.toml", "--dry-run"]] {
        // At five times the pace, a record is due every 200 ms.
        let wants =
            "`phase[0].duration` ends the phase after 3 of the trace's 10 messages, which take 1980ms";
        assert_fails(&queuebench(dir.path(), &command), 2, wants);
    }
}

#[test]
fn csv_and_json_lines_replay_at_their_own_pace_scaled_and_looped() {
    let csv: String = rows().map(|(n, key)| format!("2026-01-01T00:00:{n:02}Z,{key},note {n}\n")).collect();
    let lines: String = rows()
        .map(|(n, key)| format!("{{\"at\":{},\"airport\":\"{key}\",\"note\":\"n{n}\"}}\n", 1_700_000_000 + n))
        .collect();
    for (name, content, format, time) in [
        ("flights.csv", format!("at,airport,note\n{csv}"), "csv", "rfc3339"),
        ("flights.jsonl", lines, "jsonl", "unix-s"),
    ] {
        // The first phase has no `duration`, and its length follows the speed that --set gives.
        let slow = profile(name, format, time).replace("20.0 }\nduration = \"500ms\"", "1.0 }");
        let dir = with_profile(&slow);
        std::fs::write(dir.path().join(name), content).expect("the file is written");
        let run = queuebench(dir.path(), &["run", "quick.toml", "--set", "phase.once.rate.speed=20.0"]);
        assert_eq!(run.status.code(), Some(0), "{name}: {}", text(&run.stderr));
        let summary = text(&run.stdout);
        assert!(summary.contains("Phase once sent all 10 messages of the trace."), "{summary}");
        assert!(summary.contains("and repeated the trace's 10."), "{summary}");
        let record = record(dir.path());
        assert_eq!(record["profile"]["phase"][0]["duration"], "500ms");
        let trial = &record["subjects"][0]["trials"][0];
        let count = |phase: usize| trial["phases"][phase]["response_us"]["count"].as_u64().expect("a count");
        assert_eq!(count(0), 10, "{name}: nine seconds at twenty times the pace, once");
        assert!((40..=60).contains(&count(1)), "{name}: 90 ms again and again for 500 ms: {}", count(1));
        assert_eq!(trial["delivery"]["lost"], 0);
        assert_eq!(trial["delivery"]["received"], trial["delivery"]["acknowledged"]);
    }
}

#[test]
fn a_check_reads_the_trace_of_a_profile_and_says_how() {
    let dir = with_profile(&profile("flights.csv", "csv", "auto"));
    let check = || queuebench(dir.path(), &["profiles", "check", "quick.toml"]);
    assert_exit(&check(), 2);
    let rows: String = rows().map(|(n, key)| format!("01.05.2024 10:00:{n:02};{key}\r\n")).collect();
    std::fs::write(dir.path().join("flights.csv"), format!("Flights\r\n\r\nAt;Airport\r\n{rows};\r\n"))
        .expect("the file is written");
    let read = check();
    assert_exit(&read, 0);
    let output = text(&read.stdout);
    for part in
        ["semicolons, with its header in line 3", "10 messages from 2024-05-01T10:00:00Z to", "2 keys"]
    {
        assert!(output.contains(part), "wanted {part:?}: {output}");
    }
}

#[test]
fn a_trace_that_cannot_be_read_is_refused_with_its_line_before_anything_starts() {
    let dir = with_profile(&profile("flights.csv", "csv", "rfc3339"));
    let run = || queuebench(dir.path(), &["run", "quick.toml"]);
    assert_fails(&run(), 2, "flights.csv");
    std::fs::write(dir.path().join("flights.csv"), "at,airport\n2026-01-01T00:00:00Z,lhr\nyesterday,jfk\n")
        .expect("the file is written");
    assert_fails(&run(), 2, "line 3");
    let payload = "payload = { kind = \"trace\" }";
    let file = profile("flights.csv", "csv", "rfc3339")
        .replace(payload, "payload = { kind = \"file\", path = \"b\" }");
    std::fs::write(dir.path().join("quick.toml"), file).expect("the file is written");
    std::fs::write(dir.path().join("flights.csv"), "at,airport\n2026-01-01T00:00:00Z,lhr\n").expect("a file");
    std::fs::write(dir.path().join("b"), vec![0; 16 << 20]).expect("the file is written");
    assert_fails(&run(), 2, "more than 16MiB");
    assert!(!dir.path().join("reports").exists(), "no run was started");
}

#[test]
fn a_trace_without_a_key_field_has_no_keys_unless_the_profile_names_the_field() {
    for (name, content) in [("t.csv", "timestamp,payload\n1,a\n"), ("t.jsonl", "{\"payload\":\"a\"}\n")] {
        let run = |payload: String| {
            let dir = with_profile(&super::QUICK.replace("\"128B\"", &payload));
            std::fs::write(dir.path().join(name), content).expect("the file is written");
            (queuebench(dir.path(), &[&super::COMPARE[..], &["--trials", "1"]].concat()), dir)
        };
        let (plain, dir) = run(format!("{{ kind = 'trace', path = '{name}' }}"));
        assert_exit(&plain, 0);
        assert_eq!(record(dir.path())["profile"]["workload"]["keys"]["kind"], "none");
        let (named, _) = run(format!("{{ kind = 'trace' }}\n[workload.trace]\npath = '{name}'\nkey = 'key'"));
        assert_fails(&named, 2, "`key`");
    }
}
