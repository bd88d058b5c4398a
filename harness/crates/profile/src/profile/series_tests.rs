//! Tests of the exports of dashboards, as a profile reads them.

use std::fs;

use crate::profile::{Profile, RateShape};

/// Loads a profile whose phase has the series in `file`, further keys in its rate, and further lines.
fn load(file: impl AsRef<[u8]>, keys: &str, lines: &str) -> Result<Profile, String> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("day.csv"), file).unwrap();
    let text = format!(
        "name = 'p'\nworkload.payload = '64B'\n[[phase]]\nname = 'day'\nmodel = 'open'\n\
         rate = {{ series = 'day.csv'{keys} }}\n{lines}"
    );
    let path = folder.path().join("p.toml");
    fs::write(&path, text).unwrap();
    Profile::load(path.to_str().unwrap(), |_| ()).map_err(|error| error.to_string())
}

/// The rates a second, and the phase's length.
fn played(file: impl AsRef<[u8]>, keys: &str) -> (Vec<f64>, String) {
    let phase = load(file, keys, "").unwrap().phases.remove(0);
    let Some(RateShape::Series(series)) = phase.rate else { panic!("no series") };
    (series.steps.iter().map(|rate| rate.get()).collect(), phase.duration.to_string())
}

/// A table with one of these values in each minute.
fn each_minute(title: &str, values: &[&str]) -> String {
    let rows =
        values.iter().enumerate().map(|(minute, value)| format!("2026-12-04 10:{minute:02}:00,{value}\n"));
    format!("Time,{title}\n{}", String::from_iter(rows))
}

#[test]
fn each_dashboards_export_gives_the_same_rates() {
    let per_second = ", values = 'per-second'";
    let exports = [
        (each_minute("orders", &["600 req/s", "1.50K req/s", "0 req/s"]), ""),
        (each_minute("orders", &["600", "1.50 K", "0"]), per_second),
        (each_minute("orders", &["36 K ops/min", "90 K ops/min", "0"]), ""),
        (each_minute("sum(increase(orders_total[5m]))", &["180000", "450000", "0"]), ", values = 'counts'"),
        (each_minute(r#""increase(requests{handler=""/orders""}[5m])""#, &["180000", "450000", "0"]), ", values = 'counts'"),
        (each_minute(r#""sum by (a, b) (increase(x_total{c=~""[*]/)""}[5m]))""#, &["180000", "450000", "0"]), ""),
        (each_minute("sum(rate(latency_seconds_count[$__rate_interval])) by (job)", &["600", "1500", "0"]), ""),
        (each_minute("round(increase(orders[5m]))", &["180000", "450000", "0"]), ", values = 'per-5m'"),
        (each_minute("orders", &["600000 mreq/s", "1.5 kreq/s", "0 req/s"]), ""),
        (each_minute("New orders (req/s)", &["600", "1500", "0"]), ""),
        (each_minute("mail", &["600 mails/s", "1.5 K mails/s", "0"]), per_second),
        ("Time,code,Count\n10:00,500,1\n10:01,500,1\n10:00,200,36000\n10:01,200,90000\n10:02,200,0\n".to_owned(), ", column = 200"),
        ("Time,200,500\n10:00,600,1\n10:01,1500,1\n10:02,0,1\n".to_owned(), ", column = 200, values = 'per-second'"),
        (each_minute("Count per 2 minutes", &["72000", "180000", "0"]), ""),
        ("Date,Time,Count\n2026-12-04,23:59,36000\n2026-12-05,00:00,90000\n2026-12-05,00:01,0\n".to_owned(), ""),
        ("Time,orders/s\n00:01,0\n00:00,1500\n23:59,600\n".to_owned(), ""),
        ("Minute,orders/s\n0:0,600\n0:1,1500\n0:2,0\n".to_owned(), ", time_format = '%H:%M'"),
        (each_minute("sum(rate(orders_total[5m]))", &["600", "1.5e+03", "0"]), ""),
        ("\u{feff}sep=;\r\n\"Time\";\"orders/s\"\r\n1796378400000;600\r\n1796378460000;1500,0\r\n1796378520000;0\r\n".to_owned(), ""),
        ("Orders per second,\n\nTime,A\n12/04/2026 23:59,600\n12/05/2026 00:00,1500\n12/05/2026 00:01,0\n".to_owned(), ""),
        ("Series;Time;Value\na;10:00;600\nb;10:00;1\na;10:01;1500\nb;10:01;1\na;10:02;0\nb;10:02;1\n".to_owned(), ", column = 'a', values = 'per-second'"),
        ("\"@timestamp per minute\",\"Count of records\"\n\"23:59\",\"36,000\"\n\"00:00\",\"90,000\"\n\"00:01\",0\n".to_owned(), ""),
        ("@timestamp,Count\n\"Dec 4, 2026 @ 10:00:00.000\",36000\n\"Dec 4, 2026 @ 10:01:00.000\",90000\n\"Dec 4, 2026 @ 10:02:00.000\",0\nTotal,126000\n".to_owned(), ""),
        (
            "Id,m1,m2\nStatusCode,Complete,Complete\nMessages,,\nFull label,AWS/SQS NumberOfMessagesSent Sum 60,AWS/SQS Age Average 60\n\
             Label,NumberOfMessagesSent,Age\n2026/12/04 10:02:00,0,1 s\n2026/12/04 10:01:00,90000,2 s\n2026/12/04 10:00:00,36000,1 s\n"
                .to_owned(),
            ", column = 'sent'",
        ),
        (
            r#"{"status":"success","data":{"resultType":"matrix","result":[
                {"metric":{"topic":"orders"},"values":[[1796378400,"600"],[1796378460,"1500"],[1796378520,"0"]]},
                {"metric":{"topic":"orders-retry"},"values":[[1796378400,"1"]]}]}}"#
                .to_owned(),
            ", column = 'orders', values = 'per-second'",
        ),
        (
            r#"{"data":{"result":[{"metric":{"__name__":"orders_total"},
                "values":[[1796378400,"70000"],[1796378460,"106000"],[1796378520,"90000"],[1796378580,"90000"]]}]}}"#
                .to_owned(),
            "",
        ),
        (
            r#"{"Label":"Sent","Datapoints":[{"Timestamp":"2026-12-04T10:01:00Z","Sum":90000.0,"Unit":"Count"},
                {"Timestamp":"2026-12-04T10:02:00Z","Sum":0.0,"Unit":"Count"},{"Timestamp":"2026-12-04T10:00:00Z","Sum":36000.0,"Unit":"Count"}]}"#
                .to_owned(),
            "",
        ),
        (
            r#"{"MetricDataResults":[{"Id":"m1","Label":"Sent","Values":[0,90000,36000],
                "Timestamps":["2026-12-04T10:02:00+00:00","2026-12-04T10:01:00+00:00","2026-12-04T10:00:00+00:00"]}]}"#
                .to_owned(),
            ", values = 'counts'",
        ),
    ];
    let wanted = (vec![600.0, 1_500.0, 0.0], "3m".to_owned());
    for (export, keys) in &exports {
        assert_eq!(played(export, keys), wanted, "{export}");
    }
    let in_utf16 = "\u{feff}".encode_utf16().chain(exports[0].0.encode_utf16()).flat_map(u16::to_le_bytes);
    assert_eq!(played(Vec::from_iter(in_utf16), ""), wanted);
}

#[test]
fn a_missing_rate_lies_between_its_neighbours_and_a_missing_count_is_zero() {
    let with_nulls = each_minute("orders", &["null", "60", "", "NaN", "240", "300", "null"]);
    let without_rows = with_nulls.replace("2026-12-04 10:02:00,\n", "");
    for file in [with_nulls, without_rows] {
        assert_eq!(played(&file, ", values = 'per-second'").0, [60.0, 120.0, 180.0, 240.0, 300.0]);
        assert_eq!(played(&file, ", values = 'counts'").0, [1.0, 0.0, 0.0, 4.0, 5.0]);
    }
    // A graph may have shorter steps than its measurements.
    let measured_seldom = each_minute("orders/s", &["7", "", ""].repeat(5));
    assert_eq!(played(measured_seldom, "").0, [7.0; 13]);
}

#[test]
fn a_step_that_the_file_states_holds_although_rows_are_missing() {
    let wanted = (vec![1.0, 0.0, 2.0, 0.0, 0.0, 3.0], "6m".to_owned());
    for head in ["@timestamp per minute,Count", "Full label,AWS/SQS NumberOfMessagesSent Sum 60"] {
        assert_eq!(played(format!("{head}\n10:00,60\n10:02,120\n10:05,180\n"), ""), wanted);
    }
}

#[test]
fn busiest_plays_the_stretch_with_the_most_messages_and_scale_multiplies_it() {
    let file = each_minute("orders/s", &["1", "90", "1", "50", "60", "1"]);
    assert_eq!(played(&file, ", busiest = '2m'"), (vec![50.0, 60.0], "2m".to_owned()));
    assert_eq!(played(&file, ", busiest = '61s', scale = 2"), (vec![100.0, 120.0], "2m".to_owned()));
    assert_eq!(played(&file, ", busiest = '10s'"), (vec![90.0], "10s".to_owned()));
    assert_eq!(played(&file, ", busiest = '1h'").1, "6m");
}

#[test]
fn a_file_that_leaves_a_doubt_is_refused_with_the_way_out() {
    let two = "Time,orders/s,refunds/s\n10:00,1,2\n10:01,1,2\n";
    for (file, keys, wanted) in [
        (each_minute("orders", &["1", "2"]), "", "does not say whether its numbers are rates or counts"),
        (each_minute("rate(orders[5m]) * 60", &["1", "2"]), "", "rates or counts"),
        (each_minute("\"histogram_quantile(0.95, rate(x[5m]))\"", &["1", "2"]), "", "rates or counts"),
        (each_minute("Orders per minute (thousands)", &["1", "2"]), "", "rates or counts"),
        (each_minute("orders (k req/s)", &["1", "2"]), "", "rates or counts"),
        (each_minute("kreq/s", &["1", "2"]), "", "rates or counts"),
        (each_minute("Cumulative Sum", &["60", "120", "180"]), "", "rates or counts"),
        (each_minute(r#""{job=""scraper-secondary""}""#, &["1", "2"]), "", "rates or counts"),
        (each_minute("rate(errors[5m]) / rate(orders[5m])", &["1", "2"]), "", "rates or counts"),
        (each_minute("rate(sent_bytes_total[5m])", &["1", "2"]), "", "rates or counts"),
        (each_minute("AWS/Kafka MessagesInPerSec Sum 60", &["1", "2"]), "", "rates or counts"),
        (format!("in thousands,\n{}", each_minute("orders/s", &["1", "2"])), "", "rates or counts"),
        (each_minute("round(increase(orders[5m]))", &["1", "2"]), ", values = 'counts'", "`values = \"per-5m\"`"),
        (each_minute("increase(orders[$__range])", &["1", "2"]), ", values = 'counts'", "`values = \"per-5m\"`"),
        (each_minute("increase(orders[5m])", &["1 req/s", "2 req/s"]), "", "\"per-second\" or \"per-5m\""),
        (each_minute("orders", &["800 morders/s", "2 orders/s"]), "", "may begin with a prefix"),
        (each_minute("orders", &["800 morders/s", "2 orders/s"]), ", values = 'per-second'", "has another unit"),
        (
            r#"{"Datapoints":[{"Timestamp":"2026-12-04T10:01:00Z","Sum":1500,"Unit":"Count/Second"},
                {"Timestamp":"2026-12-04T10:02:00Z","Sum":1500,"Unit":"Count/Second"}]}"#.to_owned(),
            "",
            "rates or counts",
        ),
        (
            "Time,Count\n10:00,1\n11:00,1\n12:00,1\n10:00,2\n11:00,2\n12:00,2\n".to_owned(),
            "",
            "line 5: its time may begin another day, or another series",
        ),
        (
            "Time,orders/s\n2026-12-01,1\n2026-12-08,2\n".to_owned(),
            "",
            "a load lasts at most a week; play its peak with a key like `busiest",
        ),
        (each_minute("AWS/Lambda Duration Sum 60", &["1", "2"]), "", "rates or counts"),
        (each_minute("AWS/SQS ApproximateNumberOfMessagesVisible Sum 60", &["1", "2"]), "", "rates or counts"),
        (
            r#"{"data":{"result":[{"metric":{"__name__":"queue_count"},"values":[[0,"1"],[1,"2"],[2,"3"]]}]}}"#.to_owned(),
            "",
            "rates or counts",
        ),
        (each_minute("errors/s", &["50", "", "", "", "50"]), "", "only 2 of its 5 steps have a value"),
        (
            r#"{"data":{"result":[{"metric":{"code":"200"},"values":[[0,"1"],[60,"1"],[120,"1"]]},
                {"metric":{"code":"500"},"values":[[0,"5"],[300,"5"]]}]}}"#.to_owned(),
            ", column = 500, values = 'per-second'",
            "only 2 of its 6 steps have a value",
        ),
        (",".repeat(4_000_000), "", "more than 1000000 values"),
        (each_minute("MessagesInPerSec.Count", &["0", "60"]), "", "rates or counts"),
        (each_minute("Count", &["9060", "9120", "9180", "9240"]), "", "rates or counts"),
        (
            r#"{"data":{"result":[{"metric":{"__name__":"queue_count","job":"count"},"values":[[0,"9"],[1,"2"],[2,"3"],[3,"1"]]}]}}"#.to_owned(),
            "",
            "rates or counts",
        ),
        (each_minute("Count", &["1.200", "900"]), "", "line 2: the mark in \"1.200\" may be"),
        (
            "at,bytes\n10:00:01.020,5\n10:00:03.333,5\n10:00:06.950,5\n10:00:07.102,5\n".to_owned(),
            ", values = 'counts'",
            "is a [workload.trace]",
        ),
        (each_minute("GET /api/s", &["1", "2"]), "", "rates or counts"),
        (each_minute("orders", &["1 req/s", "2 req/s"]), ", values = 'counts'", "take out `values`"),
        (each_minute("orders", &["1 req/s", "2 req/min"]), "", "line 3: \"2 req/min\" has another unit"),
        (
            each_minute("traffic", &["1.2 MB/s", "2 kB/s"]),
            "",
            "line 2: \"1.2 MB/s\" is no number of messages",
        ),
        (each_minute("latency", &["12 ms", "13 ms"]), "", "is no number of messages"),
        (each_minute("orders/s", &["1", "-2"]), "", "line 3: \"-2\" is no number"),
        (each_minute("orders/s", &["1", "1,500"]), "", "line 3: it has 3 cells"),
        (each_minute("orders/s", &["0", "0"]), "", "all its values are 0"),
        (each_minute("orders/s", &["1", "null"]), "", "fewer than two values"),
        (
            each_minute("orders/s", &["1", "2"]),
            ", scale = 0",
            "line 6: `phase[0].rate` needs a `scale` over 0",
        ),
        (each_minute("orders/s", &["1", "2"]), ", scale = 1e300", "a rate is at most"),
        (each_minute("orders/s", &["1", "2"]) + "soon,3\n", "", "line 4: its time is neither"),
        (
            each_minute("orders/s", &["1", "2"]) + "2026-12-04 10:01:00,3\n",
            "",
            "line 4: its time is also that of line 3",
        ),
        (
            each_minute("orders/s", &["1", "2", "3"]) + "2026-12-04 10:04:30,3\n",
            "",
            "line 5: its time is 150s after",
        ),
        (
            each_minute("orders/s", &["1", "2"]) + "2096-12-04 10:00:00,3\n",
            "",
            "line 4: its time lies more than",
        ),
        ("Time;orders/s\n10:00;1.250\n10:01;900\n".to_owned(), "", "line 2: the mark in \"1.250\" may be"),
        (two.to_owned(), "", "name one as `column`: \"orders/s\", \"refunds/s\""),
        (two.to_owned(), ", column = 'sales'", "no `column` \"sales\""),
        (two.to_owned(), ", column = '/s'", "fits 2 series"),
        ("orders\n1\n2\n".to_owned(), "", "no column of times"),
        (String::new(), "", "no column of times"),
        (r#"{"data":{"result":[{"metric":{},"value":[1,"2"]}]}}"#.to_owned(), "", "`query_range`"),
        (r#"{"data":{"result":[]}}"#.to_owned(), "", "it has no series"),
    ] {
        let error = load(&file, keys, "").unwrap_err();
        assert!(error.contains(wanted), "{file}: {error}");
    }
    let error = load(two, ", column = 'orders'", "duration = '3m'").unwrap_err();
    assert!(error.contains("has a series of 2m, and the phase lasts 3m"), "{error}");
}

#[test]
fn a_change_of_the_clocks_leaves_the_steps_equally_long() {
    let export = |day: &str, times: &[&str]| {
        let rows = times.iter().zip(1..).map(|(time, value)| format!("{day}{time},{value}\n"));
        format!("Time,orders/s\n{}", String::from_iter(rows))
    };
    for (day, times, length) in [
        ("2026-03-", ["28 23:00", "29 01:00", "29 04:00", "29 06:00", "29 08:00"], "10h"),
        ("2026-03-29 ", ["01:00", "01:30", "03:00", "03:30", "04:00"], "150m"),
        ("2026-10-25 ", ["02:00", "02:30", "02:00", "02:30", "03:00"], "150m"),
    ] {
        assert_eq!(
            played(export(day, &times), ""),
            (vec![1.0, 2.0, 3.0, 4.0, 5.0], length.to_owned()),
            "{times:?}"
        );
    }
    // On another day, and in UTC, an hour is missing.
    let on_monday = export("2026-03-30 ", &["01:00", "01:30", "03:00", "03:30", "04:00"]);
    let in_utc = export("2026-03-29T", &["01:00Z", "01:30Z", "03:00Z", "03:30Z", "04:00Z"]);
    assert_eq!([played(on_monday, "").1, played(in_utc, "").1], ["210m", "210m"]);
}

/// The rates of the workloads `a` and `b`, which play these columns or files. Each of the `keys` follows `series =`.
fn played_together(files: &[(&str, &str)], keys: [&str; 2]) -> Result<Vec<Vec<f64>>, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let [a, b] = keys;
    let text = format!(
        "name = 'p'\nworkloads.a.payload = '64B'\nworkloads.b.payload = '64B'\n[[phase]]\nname = 'day'\nmodel = 'open'\n\
         rates = {{ a = {{ series = {a} }}, b = {{ series = {b} }} }}"
    );
    let path = folder.path().join("p.toml");
    fs::write(&path, text).unwrap();
    let profile = Profile::load(path.to_str().unwrap(), |_| ()).map_err(|error| error.to_string())?;
    let mut each = Vec::new();
    for mut own in profile.each_workload() {
        own.take_lengths_from_files().unwrap();
        assert_eq!(own.phases[0].series().unwrap().real_time, Some(own.phases[0].duration));
        each.push(own.phases[0].series().unwrap().steps.iter().map(|rate| rate.get()).collect());
    }
    Ok(each)
}

#[test]
fn the_series_of_a_phase_share_their_time() {
    let files = [
        ("wide.csv", "Time,early/s,late/s\n10:00,9,\n10:01,1,\n10:02,1,7\n10:03,1,7\n"),
        (
            "long.csv",
            "Time,kind,req/s\n23:59,early,9\n00:00,early,1\n00:01,early,1\n00:00,late,7\n00:01,late,7\n",
        ),
        ("coarse.csv", "Time,req/s\n10:02,4\n10:04,6\n"),
        ("another-day.csv", "Time,req/s\n2026-12-04 08:00,4\n2026-12-04 08:02,6\n"),
    ];
    let early = "'wide.csv', column = 'early'";
    let busiest =
        ["'wide.csv', column = 'early', busiest = '2m'", "'wide.csv', column = 'late', busiest = '2m'"];
    for (keys, wanted) in [
        ([early, "'wide.csv', column = 'late'"], [&[9.0, 1.0, 1.0, 1.0][..], &[0.0, 0.0, 7.0, 7.0]]),
        (
            ["'long.csv', column = 'early'", "'long.csv', column = 'late'"],
            [&[9.0, 1.0, 1.0], &[0.0, 7.0, 7.0]],
        ),
        (busiest, [&[1.0, 1.0], &[7.0, 7.0]]),
        ([early, "'coarse.csv'"], [&[9.0, 1.0, 1.0, 1.0, 0.0, 0.0], &[0.0, 0.0, 4.0, 4.0, 6.0, 6.0]]),
        ([early, "'another-day.csv'"], [&[9.0, 1.0, 1.0, 1.0], &[4.0, 4.0, 6.0, 6.0]]),
    ] {
        assert_eq!(played_together(&files, keys).unwrap(), wanted, "{keys:?}");
    }
    for (keys, wanted) in [
        ([early, busiest[1]], "give each the same `busiest`"),
        (["'wide.csv', column = 'late'", "'another-day.csv'"], "it has none in common with"),
    ] {
        let error = played_together(&files, keys).unwrap_err();
        assert!(error.contains(wanted), "{error}");
    }
}
