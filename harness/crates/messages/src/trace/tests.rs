//! Tests of trace files as programs, people and spreadsheets write them.

use super::*;

fn load(text: &str, format: TraceFormat, time_format: &str) -> Result<Trace, Unreadable> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("trace");
    std::fs::write(&path, text).unwrap();
    TraceSource {
        path,
        format,
        separator: None,
        timestamp: "at".to_owned(),
        time_format: time_format.to_owned(),
        key: Some("who".to_owned()),
        payload: None,
    }
    .load()
}

#[test]
fn the_three_formats_read_the_same_and_in_order_of_time() {
    let jsonl =
        "{\"at\":\"2001/01/14 21:55\",\"who\":\"SMF\"}\n\n{\"at\":\"2001/01/14 21:50\",\"who\":\"SAN\"}\n";
    let json = format!("[{}]", jsonl.trim().replace("\n\n", ","));
    let csv = "at,who\n2001/01/14 21:55,SMF\n2001/01/14 21:50,SAN\n";
    let pattern = "%Y/%m/%d %H:%M";
    let trace = load(jsonl, TraceFormat::Jsonl, pattern).unwrap();
    assert_eq!(trace.keys, ["SMF", "SAN"]);
    let times: Vec<_> = trace.records.iter().map(|r| (r.at_ns, r.key)).collect();
    assert_eq!(times, [(0, 1), (300_000_000_000, 0)]);
    assert_eq!(trace, load(&json, TraceFormat::Json, pattern).unwrap());
    assert_eq!(trace, load(csv, TraceFormat::Csv, pattern).unwrap());
}

#[test]
fn the_time_format_is_detected_unless_given() {
    let trace = |first: &str, second: &str| {
        let text = format!("{{\"at\":{first},\"who\":\"a\"}}\n{{\"at\":{second},\"who\":\"a\"}}\n");
        load(&text, TraceFormat::Jsonl, "auto").map(|trace| trace.records[1].at_ns)
    };
    assert_eq!(trace("\"2026-01-01T00:00:00Z\"", "\"2026-01-01T00:00:02Z\""), Ok(2_000_000_000));
    assert_eq!(trace("1700000000", "1700000002"), Ok(2_000_000_000));
    assert_eq!(trace("1700000000000", "\"1700000002000\""), Ok(2_000_000_000));
    let error = trace("0", "\"yesterday\"").unwrap_err().to_string();
    assert!(error.contains("line 2: its time is neither a date nor a number"), "{error}");
}

#[test]
fn a_bad_record_is_named_by_its_line() {
    for (text, wants) in [
        ("{\"at\":1,\"who\":\"a\"}\n{\"at\":2}\n", "line 2: the field `who` is missing"),
        ("{\"at\":1,\"who\":\"a\"}\nnonsense\n", "line 2: not JSON"),
        ("{\"at\":\"x\",\"who\":\"a\"}", "line 1: its time is not a number of unix-s"),
        ("", "it has no records"),
    ] {
        let error = load(text, TraceFormat::Jsonl, "unix-s").unwrap_err().to_string();
        assert!(error.contains(wants), "{error}");
    }
    let error = load("at,who\n1,a\n2\n", TraceFormat::Csv, "unix-s").unwrap_err().to_string();
    assert!(error.contains("line 3: the field `who` is missing"), "{error}");
}

#[test]
fn a_quote_that_is_never_closed_does_not_swallow_the_later_rows() {
    let error = load("at,who\n1,\"a\n2,b\n3,c\n", TraceFormat::Csv, "unix-s").unwrap_err().to_string();
    assert!(error.contains("line 2: a quote is never closed"), "{error}");
    for closed in ["at,who\n1,\"a\nb\"\n2,\"c\n\"", "at,who\r1,5\" disk\r2,b\r"] {
        assert_eq!(load(closed, TraceFormat::Csv, "unix-s").unwrap().records.len(), 2, "{closed}");
    }
}

/// Milliseconds since the first record, key and body of each.
type Records = Vec<(u64, String, String)>;

/// Reads a trace with the default field names, and returns its records and summary.
fn saved(name: &str, content: &[u8], needs_times: bool) -> Result<(Records, String), String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, content).unwrap();
    let source = TraceSource::at(&path, true).expect("a known ending");
    let trace = Recording::read(&source, needs_times, &mut |_| ()).map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let record = |n| {
        let key = text(trace.keys.get(trace.key(n) as usize));
        (trace.due_ns(n, 1.0) / 1_000_000, key, text(trace.body(n)))
    };
    Ok(((0..trace.len()).map(record).collect(), trace.summary()))
}

const TABLE: &str =
    "timestamp,key,payload\n2024-05-13T10:00:00Z,Oslo,first\n2024-05-13T10:00:01.5Z,Lima,\"two, more\"\n";

#[test]
fn a_table_is_the_same_load_however_a_spreadsheet_saved_it() {
    let expected = [(0, "Oslo", "first"), (1_500, "Lima", "two, more")]
        .map(|(at, key, body)| (at, key.to_owned(), body.to_owned()));
    let semicolons =
        TABLE.replace("two, more", "two; more").replace(',', ";").replace("two; more", "two, more");
    let utf16: Vec<u8> =
        [0xfeff].into_iter().chain(TABLE.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for (what, name, content) in [
        ("as it is", "t.csv", TABLE.to_owned()),
        ("an ending in capitals", "T.CSV", TABLE.to_owned()),
        ("a byte order mark", "t.csv", format!("\u{feff}{TABLE}")),
        ("semicolons", "t.csv", semicolons.clone()),
        ("tabs", "t.tsv", semicolons.replace(';', "\t")),
        ("a line that tells Excel the separator", "t.csv", format!("sep=;\r\n{semicolons}")),
        ("Windows line ends", "t.csv", TABLE.replace('\n', "\r\n")),
        ("old Mac line ends", "t.csv", TABLE.replace('\n', "\r")),
        ("a header in capitals with spaces", "t.csv", TABLE.replace("timestamp,key", "Timestamp , KEY ")),
        ("spaces after separators", "t.csv", TABLE.replace(',', ", ").replace("two,  more", "two, more")),
        ("a title", "t.csv", format!("Calls of May\n\n{TABLE}")),
        ("empty rows and rows of separators", "t.csv", TABLE.replace("\n2", "\n\n  \n,,\n2") + ",,,\n"),
        ("an empty column", "t.csv", TABLE.replace('\n', ",\n")),
        (
            "other columns in another order",
            "t.csv",
            "key,at,payload,timestamp\nOslo,1,first,1715594400000\nLima,2,\"two, more\",1715594401500\n"
                .to_owned(),
        ),
        ("dates as typed", "t.csv", TABLE.replace("2024-05-13T", "13.05.2024 ").replace('Z', "")),
        (
            "days first, by the first date",
            "t.csv",
            TABLE.replace("2024-05-13T", "13/05/2024 ").replace('Z', ""),
        ),
        (
            "seconds with a decimal comma",
            "t.csv",
            semicolons
                .replace("2024-05-13T10:00:00Z", "1715594400,0")
                .replace("2024-05-13T10:00:01.5Z", "1715594401,5"),
        ),
    ] {
        let (records, _) =
            saved(name, content.as_bytes(), true).unwrap_or_else(|error| panic!("{what}: {error}"));
        assert_eq!(records, expected, "{what}");
    }
    assert_eq!(saved("t.csv", &utf16, true).unwrap().0, expected, "UTF-16");
}

#[test]
fn ambiguous_input_is_refused_with_the_key_that_resolves_it() {
    let table = |first: &str, second: &str| format!("timestamp;key;payload\n{first};a;1\n{second};a;2\n");
    for (content, wants) in [
        (
            table("05/01/2024 10:00", "06/01/2024 10:00"),
            "line 2: its date may have the day first or the month; say `time_format = \"%d/%m/%Y %H:%M\"` or \"%m/%d/%Y %H:%M\"",
        ),
        (
            table("1.250", "2.250"),
            "line 2: the point or comma in its time may be a decimal mark or separate thousands; with a unit as `time_format`",
        ),
        (table("1.7E+12", "1.7E+12"), "line 2: its time has lost digits"),
        (table("0", "Total"), "line 3: its time is neither a date nor a number"),
        (
            "timestmp,key,payload\n1,a,b\n".to_owned(),
            "line 1: the header has no `timestamp` (did you mean `timestmp`?); `timestamp` in",
        ),
        ("timestamp,key,payload\n1,a,b,c\n".to_owned(), "line 2: it has 4 fields, and the header 3"),
        ("timestamp,key,payload\n".to_owned(), "it has no records"),
        (String::new(), "it has no records"),
    ] {
        let error = saved("t.csv", content.as_bytes(), true).unwrap_err();
        assert!(error.contains(wants), "wanted {wants:?}: {error}");
    }
    let error = saved("t.csv", b"timestamp,key,payload\n1,Z\xfcrich,b\n", true).unwrap_err();
    assert!(error.contains("line 2: the field `key` is not UTF-8"), "{error}");
    // A later date tells which of day and month is which.
    let american = table("05/01/2024 10:00 AM", "5/13/2024 10:00 AM");
    assert_eq!(saved("t.csv", american.as_bytes(), true).unwrap().0[1].0, 12 * 86_400_000);
}

#[test]
fn the_json_format_is_detected_from_the_content() {
    let lines = "{\"timestamp\":1700000000000000000,\"key\":\"a\",\"payload\":\"\\ud83d\\ude80\"}\n\
        {\"timestamp\":1700000001000000000,\"key\":null,\"payload\":null}\n\
        {\"timestamp\":1700000002000000000,\"key\":7,\"payload\":{\"n\": 1}}\n";
    let array = format!("\u{feff}\n[{}]", lines.trim().replace('\n', ",\n"));
    let expected = [(0, "a", "\u{1f680}"), (1_000, "", ""), (2_000, "7", "{\"n\":1}")]
        .map(|(at, key, body)| (at, key.to_owned(), body.to_owned()));
    for (name, content) in [
        ("t.jsonl", lines.to_owned()),
        ("t.jsonl", format!("\u{feff}{lines}")),
        ("t.jsonl", lines.replace('\n', "\r")),
        ("t.json", lines.to_owned()),
        ("t.json", array.clone()),
        ("t.ndjson", array.clone()),
    ] {
        assert_eq!(saved(name, content.as_bytes(), true).unwrap().0, expected, "{name}: {content}");
    }
    for (content, wants) in [
        (
            array.replace("\"key\":7", "\"Key\":7"),
            "record 3: the field `key` is missing (did you mean `Key`?)",
        ),
        (array.replace('}', ""), "not a JSON array"),
        ("// calls\n{}".to_owned(), "line 1: not JSON"),
        ("3".to_owned(), "line 1: it is not an object"),
    ] {
        let error = saved("t.json", content.as_bytes(), true).unwrap_err();
        assert!(error.contains(wants), "wanted {wants:?}: {error}");
    }
}

#[test]
fn records_without_a_time_keep_their_order_and_the_summary_says_how_a_trace_was_read() {
    let table = "key,payload\nb,first\na,second\n";
    let (records, summary) = saved("t.csv", table.as_bytes(), false).unwrap();
    assert_eq!(
        records.iter().map(|(at, _, body)| (*at, &**body)).collect::<Vec<_>>(),
        [(0, "first"), (0, "second")]
    );
    assert!(summary.contains("2 messages without a time"), "{summary}");
    assert!(saved("t.csv", table.as_bytes(), true).unwrap_err().contains("`timestamp`"));
    assert_eq!(
        saved("t.csv", TABLE.as_bytes(), true).unwrap().1,
        "a table whose columns are separated by commas, with its header in line 1; its times are dates \
         with their offset. 2 messages from 2024-05-13T10:00:00Z to 2024-05-13T10:00:01.5Z, with 2 keys; \
         the longest has 57B, 48 of them for its stamp"
    );
}

#[test]
fn dates_that_a_spreadsheet_saved_as_numbers_are_pointed_out_and_can_be_read() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("trace.csv");
    std::fs::write(&path, "timestamp,payload\n45413.4166666667,a\n45413.4166782407,b\n").unwrap();
    let mut source = TraceSource::at(&path, false).unwrap();
    let said = Recording::read(&source, true, &mut |_| ()).unwrap().doubts().concat();
    assert!(said.contains("`time_format` decides: \"spreadsheet-days\""), "{said}");
    source.time_format = "spreadsheet-days".to_owned();
    let recording = Recording::read(&source, true, &mut |_| ()).unwrap();
    assert_eq!(recording.doubts(), [""; 0]);
    let summary = recording.summary();
    assert!(summary.contains("from 2024-05-01T10:00:00Z to 2024-05-01T10:00:01Z"), "{summary}");
}

#[test]
fn an_absurd_exponent_is_no_number() {
    assert_eq!(crate::number::decimal("1e-2147483648", ""), Ok(None));
}

#[test]
fn a_separator_after_the_last_column_adds_nothing_to_a_whole_record() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("trace.csv");
    std::fs::write(&path, "timestamp\n1,\n").unwrap();
    let trace = TraceSource { payload: None, ..TraceSource::at(&path, false).unwrap() }.load().unwrap();
    assert_eq!(trace.records[0].body, r#"{"timestamp":"1"}"#);
}

#[test]
fn a_kcat_dump_keeps_the_bytes_of_its_keys_and_bodies() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("dump.json");
    let line =
        b"{\"topic\":\"t\",\"ts\":1773748800000,\"key\":\"\xff\",\"payload\":\"\\b\x96\\u0001\xc3\xa4\"}\n";
    std::fs::write(&path, line).unwrap();
    let source = TraceSource {
        path,
        format: TraceFormat::Json,
        separator: None,
        timestamp: "ts".to_owned(),
        time_format: "auto".to_owned(),
        key: Some("key".to_owned()),
        payload: Some("payload".to_owned()),
    };
    let trace = source.load().unwrap();
    assert_eq!(trace.keys, [&b"\xff"[..]]);
    assert_eq!(trace.records[0].body, b"\x08\x96\x01\xc3\xa4"[..]);
}

#[test]
fn a_table_of_rates_is_no_trace() {
    let rates = "at,who\n2026-03-17 12:00:00,600 req/s\n2026-03-17 12:00:05,3.00K req/s\n";
    let error = load(rates, TraceFormat::Csv, "auto").unwrap_err().to_string();
    assert!(error.contains("its rows have rates, and"), "{error}");
}

#[test]
fn the_key_separator_settles_what_a_header_leaves_open() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    for (table, separator, body) in [
        ("item;price, net\ntea;1,5\n", "';'", r#"{"item":"tea","price, net":"1,5"}"#),
        ("item:price\ntea:2\n", "':'", r#"{"item":"tea","price":"2"}"#),
    ] {
        std::fs::write(&path, table).unwrap();
        let source: TraceSource =
            toml::from_str(&format!("path = {path:?}\nseparator = {separator}")).unwrap();
        assert_eq!(Recording::read(&source, false, &mut |_| ()).unwrap().body(0), body.as_bytes());
        assert_eq!(toml::from_str::<TraceSource>(&toml::to_string(&source).unwrap()).unwrap(), source);
    }
    // Without the key, the comma comes first, unless a row speaks against it.
    let source: TraceSource = toml::from_str(&format!("path = {path:?}")).unwrap();
    std::fs::write(&path, "item,size;unit\ntea,1;kg\n").unwrap();
    let recording = Recording::read(&source, false, &mut |_| ()).unwrap();
    assert_eq!(recording.body(0), r#"{"item":"tea","size;unit":"1;kg"}"#.as_bytes());
    std::fs::write(&path, "item;price, net\ntea;15\n").unwrap();
    let error = Recording::read(&source, false, &mut |_| ()).unwrap_err().to_string();
    assert!(
        error.contains(r#"line 2: the header may be split in two ways; say `separator = ";"` or ",""#),
        "{error}"
    );
    for (keys, wants) in [
        ("path = 't.csv'\nseparator = 'tab'", "want one ASCII character"),
        ("path = 't.json'\nseparator = ';'", "only a trace of the `format` csv"),
    ] {
        let error = toml::from_str::<TraceSource>(keys).unwrap_err().to_string();
        assert!(error.contains(wants), "{error}");
    }
}
