//! The due times of a phase that plays a trace or a series.

use super::{Plan, Shard};
use crate::profile::Profile;

const OWN_PACE: &str = "rate = { trace = 'own-pace' }";

/// Plans one phase with these `keys` on a trace with these times. Returns its length and its due times in milliseconds.
fn planned(times: &[&str], keys: &str) -> Result<(String, Vec<u64>), String> {
    let folder = tempfile::tempdir().unwrap();
    let rows: String = times.iter().map(|time| format!("{time},a\n")).collect();
    std::fs::write(folder.path().join("t.csv"), format!("timestamp,payload\n{rows}")).unwrap();
    let path = folder.path().join("p.toml");
    let text = format!(
        "name = 'p'\nworkload.payload = {{ kind = 'trace', path = 't.csv' }}\n\
             [[phase]]\nname = 'a'\nmodel = 'open'\n{keys}"
    );
    std::fs::write(&path, text).unwrap();
    let profile = Profile::load(path.to_str().unwrap(), |_| ()).map_err(|error| error.to_string())?;
    profile.check_files().map_err(|error| error.to_string())?;
    let plan = Plan::new(&profile, 1, Shard::WHOLE).unwrap();
    let schedule = plan.phases[0].schedule.as_ref().unwrap();
    let due_ms = (0..schedule.slots()).map(|slot| schedule.due_ns(slot) / 1_000_000).collect();
    Ok((profile.phases[0].duration.to_string(), due_ms))
}

#[test]
fn a_phase_without_a_duration_plays_the_whole_trace_once() {
    let times = ["10", "10.5", "13"];
    for (keys, length, due_ms) in [
        (OWN_PACE, "4s", [0, 500, 3_000]),
        ("rate = { trace = 'own-pace', speed = 10.0 }", "400ms", [0, 50, 300]),
        ("rate = '7/s'", "428571us", [0, 142, 285]),
    ] {
        assert_eq!(planned(&times, keys), Ok((length.to_owned(), due_ms.to_vec())), "{keys}");
    }
    for (keys, wants) in [
        ("rate = { trace = 'own-pace', loop = true }", "line 3: `phase[0].duration` is missing"),
        ("rate = '7/s'\narrivals = 'poisson'", "`phase[0].duration` is missing"),
        ("rate = '7/s'\npayload = '64B'", "`phase[0].duration` is missing"),
        ("rate = '1k/s'", "line 6: `phase[0].rate` plays the trace in 3ms"),
        ("rate = { trace = 'own-pace', speed = 1e-30 }", "a phase lasts from 10ms to a week"),
        (
            "rate = '1/s'\n[[fault]]\nkind = 'restart'\nat = '3s'",
            "line 9: `fault[0].at` and duration must end",
        ),
    ] {
        let error = planned(&times, keys).unwrap_err();
        assert!(error.contains(wants), "{keys}: {error}");
    }
    planned(&times, "rate = '1/s'\n[[fault]]\nkind = 'restart'\nat = '2s'").unwrap();
}

#[test]
fn a_duration_cuts_a_trace_only_if_the_rate_asks_for_it() {
    let times = ["10", "10.5", "13"];
    let error = planned(&times, &format!("{OWN_PACE}\nduration = '3s'")).unwrap_err();
    let wants = "line 7: `phase[0].duration` ends the phase after 2 of the trace's 3 messages, which take 4s";
    assert!(error.contains(wants), "{error}");
    for (keys, count) in [
        ("rate = { trace = 'own-pace' }\nduration = '3001ms'", 3),
        ("rate = { trace = 'own-pace', partial = true }\nduration = '3s'", 2),
        ("rate = { trace = 'own-pace', loop = true }\nduration = '3s'", 2),
        ("rate = '1/s'\nduration = '2s'", 2),
    ] {
        assert_eq!(planned(&times, keys).unwrap().1.len(), count, "{keys}");
    }
}

#[test]
fn messages_that_share_a_coarse_timestamp_are_spread_over_it() {
    let due_ms = |times: &[&str]| planned(times, OWN_PACE).unwrap().1;
    assert_eq!(due_ms(&["7", "7", "7", "7", "9", "9"]), [0, 250, 500, 750, 2_000, 2_500]);
    assert_eq!(due_ms(&["7", "7", "7.5", "7.5"]), [0, 0, 500, 500], "the trace has finer times");
    assert_eq!(due_ms(&["2024-05-01 10:00", "2024-05-01 10:00", "2024-05-01 10:01"]), [0, 30_000, 60_000]);
    assert_eq!(
        due_ms(&["2024-05-01 10:00:00", "2024-05-01 10:00:00", "2024-05-01 10:01:00"]),
        [0, 500, 60_000]
    );
}

#[test]
fn a_stray_timestamp_is_refused_with_its_line() {
    let looped = "rate = { trace = 'own-pace', loop = true }\nduration = '3s'";
    for stray in ["-1", "0", "4102444800"] {
        let times = ["1700000000", stray, "1700000001", "1700000002"];
        let error = planned(&times, looped).unwrap_err();
        assert!(error.contains("line 3: its time lies more than a year from those of 3 other"), "{error}");
        planned(&times, "rate = '1/s'").unwrap();
    }
    planned(&["-1", "0", "1"], looped).unwrap();
    planned(&["2001-01-01", "2003-01-01", "2004-01-01"], looped).unwrap();
}

#[test]
fn a_shorter_duration_keeps_the_rates_of_a_series_and_nothing_is_due_in_a_step_of_zero() {
    let folder = tempfile::tempdir().unwrap();
    let rates = [0, 2, 0, 4, 0].iter().enumerate();
    let rows: String = rates.map(|(minute, rate)| format!("2026-12-04 10:{minute:02}:00,{rate}\n")).collect();
    std::fs::write(folder.path().join("day.csv"), format!("Time,orders/s\n{rows}")).unwrap();
    let path = folder.path().join("p.toml");
    let text = "name = 'p'\nworkload.payload = '64B'\n[[phase]]\nname = 'day'\nmodel = 'open'\n\
                rate = { series = 'day.csv' }\nduration = '5s'";
    std::fs::write(&path, text).unwrap();
    let profile = Profile::load(path.to_str().unwrap(), |_| ()).unwrap();
    // A trial's process gets the profile as JSON, and does not read the file.
    let profile: Profile = serde_json::from_value(serde_json::json!(profile)).unwrap();
    let plan = Plan::new(&profile, 1, Shard::WHOLE).unwrap();
    let schedule = plan.phases[0].schedule.as_ref().unwrap();
    let due_ms = Vec::from_iter((0..schedule.slots()).map(|slot| schedule.due_ns(slot) / 1_000_000));
    assert_eq!(due_ms, [1_000, 1_500, 3_000, 3_250, 3_500, 3_750]);
}
