use std::path::Path;

use super::*;
use crate::units::Size;

const ID: u64 = 1_234_567_890_123_456;

fn read(name: &str, content: &[u8]) -> Result<MessageSet, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(name), content).unwrap();
    source(&folder.path().join(name)).read().map_err(|error| error.to_string())
}

fn source(path: &Path) -> MessageSource {
    MessageSource { path: Some(path.to_owned()), ..MessageSource::default() }
}

fn bodies(messages: &MessageSet, count: u64) -> Vec<Bytes> {
    (0..count).map(|number| messages.message(number, &mut Values::new(ID + number)).payload).collect()
}

#[test]
fn a_template_goes_out_as_given_but_for_its_placeholders() {
    let messages =
        read("order.json", b"{\n  \"a\": {\"id\":{{id}}},\n  \"b\": \"{{ id }} {{}}\"\n}\n").unwrap();
    let expected = format!("{{\n  \"a\": {{\"id\":{ID}}},\n  \"b\": \"{ID} {{{{}}}}\"\n}}\n");
    assert_eq!(bodies(&messages, 1), [expected.as_bytes()]);
    assert_eq!(messages.outline.longest, Size(expected.len() as u64));
}

#[test]
fn a_placeholder_has_one_value_in_a_message_and_another_in_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("order.txt");
    std::fs::write(&path, "{{uuid}} {{now}}").unwrap();
    let headers = [("at".to_owned(), "{{now}}".to_owned())].into();
    let messages =
        MessageSource { path: Some(path), key: Some("{{uuid}}".to_owned()), headers, fill_binary: false }
            .read()
            .unwrap();
    let first = messages.example();
    assert_eq!(first.payload, [&first.key[..], b" ", &first.headers[0].1].concat());
    assert_eq!(messages.outline.longest, Size(first.payload.len() as u64));
    assert_ne!(first.key, messages.example().key);
    let sent_at: jiff::Timestamp = std::str::from_utf8(&first.headers[0].1).unwrap().parse().unwrap();
    assert!(jiff::Timestamp::now().duration_since(sent_at).as_secs() < 60);
    assert!(messages.outline.has_ids(), "a UUID holds the id");
}

#[test]
fn json_lines_take_turns_however_an_editor_saved_them() {
    let text = "{\"n\":{{id}}}\r\n\r\n{\"m\":1}\r\n";
    let in_utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &in_utf16] {
        let messages = read("orders.json", content).unwrap();
        let expected = [format!("{{\"n\":{ID}}}"), "{\"m\":1}".to_owned(), format!("{{\"n\":{}}}", ID + 2)];
        assert_eq!(bodies(&messages, 3), expected);
        assert!(!messages.outline.has_ids(), "the second line has none");
    }
}

#[test]
fn a_dump_keeps_its_bytes_keys_and_headers() {
    let dump = b"{\"topic\":\"t\",\"partition\":0,\"offset\":7,\"headers\":[\"a\",\"\xff\",\"b\",null],\
                 \"key\":\"k\x80\",\"payload\":\"\\b\x96\\u0001{{id}}\"}\n";
    let message = read("dump.json", dump).unwrap().example();
    assert_eq!(message.payload, &b"\x08\x96\x01{{id}}"[..]);
    assert_eq!(message.key, &b"k\x80"[..]);
    assert_eq!(message.headers, [("a".into(), b"\xff"[..].into()), ("b".into(), Bytes::new())]);
}

#[test]
fn the_files_of_a_folder_go_out_as_they_are_in_the_order_of_their_names() {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in [("b.bin", &b"\xff\xfe{{x}}"[..]), ("a.bin", b"{{id}}"), (".DS_Store", b"no")] {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    let messages = source(folder.path()).read().unwrap();
    assert_eq!(bodies(&messages, 3), [&b"{{id}}"[..], b"\xff\xfe{{x}}", b"{{id}}"]);
}

#[test]
fn an_error_names_the_line_and_what_would_be_right() {
    let tombstone = b"{\"topic\":\"t\",\"partition\":0,\"offset\":7,\"key\":\"k\",\"payload\":null}";
    for (name, content, words) in [
        (
            "a.json",
            &b"{\"id\":\"{{ID}}\"}"[..],
            "`{{ID}}` is no placeholder; want {{id}}, {{uuid}}, {{now}} or {{now_ms}}",
        ),
        ("a.json", b"{}\n\n{\"a\":}\n", "line 3: not JSON"),
        ("a.jsonl", b"order\n", "line 1: not JSON"),
        ("a.json", b" \n", "it has no messages"),
        ("a.json", tombstone, "line 1: a tombstone"),
    ] {
        let error = read(name, content).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn a_long_template_is_parsed_in_linear_time() {
    // To search backwards from each `}}` would take hours.
    let closings = "{\"a\":{\"b\":1}},".repeat(300_000);
    let openings = "{{ ".repeat(300_000);
    let text = format!("{closings}{openings}{{{{id}}}}");
    let (sender, parsed) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(Template::parse(text).unwrap().fill(&mut Values::new(ID))));
    let filled = parsed.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
    assert!(filled == format!("{closings}{openings}{ID}"));
}

#[test]
fn only_a_name_between_double_braces_is_a_placeholder() {
    for (text, filled) in [
        ("{{{id}}}", "{7}"),
        ("{{id}}{{id}}", "77"),
        ("{{ {{\u{a0}id\n}} }}", "{{ 7 }}"),
        ("{{id} } { {id}} {{a b}} {{id", "{{id} } { {id}} {{a b}} {{id"),
        ("{", "{"),
    ] {
        assert_eq!(Template::parse(text).unwrap().fill(&mut Values::new(7)), filled);
    }
}

#[test]
fn text_in_windows_1252_is_filled_and_keeps_its_other_bytes() {
    let id = ID.to_string();
    let template = read("a.txt", b"\xc4nderung {{id}}\r\n5 \x80").unwrap();
    assert_eq!(bodies(&template, 1), [[b"\xc4nderung ", id.as_bytes(), b"\r\n5 \x80"].concat()]);
    let lines = read("a.json", b"{\"Z\xfcrich\":{{id}}}\n{\"a\":\"\xe9\"}\n").unwrap();
    let first = [b"{\"Z\xfcrich\":", id.as_bytes(), b"}"].concat();
    assert_eq!(bodies(&lines, 2), [&first[..], b"{\"a\":\"\xe9\"}"]);
}

#[test]
fn a_binary_file_keeps_what_looks_like_a_placeholder() {
    let protobuf = &b"\x08\x96\x01\x12\x06{{id}}"[..];
    let message_pack = b"\x82\xa2id\xa6{{id}}\xa1n\xc3";
    let utf16_without_mark = b"{\0{\0i\0d\0}\0}\0";
    for content in [protobuf, message_pack, utf16_without_mark] {
        let messages = read("a.bin", content).unwrap();
        assert_eq!(bodies(&messages, 1), [content]);
        assert!(messages.outline.warning.as_ref().unwrap().contains("placeholders are not filled"));
    }
    assert_eq!(read("a.bin", b"\x08\x96\x01").unwrap().outline.warning, None);
}

#[test]
fn a_file_that_looks_like_many_messages_goes_out_as_one_with_a_warning() {
    for (name, content, words) in [
        ("a.json", "[\n  {\"a\": 1},\n  {\"a\": 2}\n]\n", "is a JSON array"),
        ("a.jsonl", "[1, 2]", "is a JSON array"),
        ("a.json", "{\n\"a\": 1\n}\n{\n\"a\": 2\n}\n", "has 2 JSON values"),
        ("a.json", "# orders\n{\"a\":1}\n{\"a\":2}\n", "line 1 is no JSON object"),
        ("a.csv", "Orders\nid,item\n1,tea\n", "is a table"),
        ("a.txt", "id;item\r\n1;\"tea; green\"\r\n", "is a table"),
    ] {
        let messages = read(name, content.as_bytes()).unwrap();
        assert_eq!(bodies(&messages, 2), [content; 2]);
        let warning = messages.outline.warning.as_ref().unwrap();
        assert!(warning.contains(words) && warning.contains("ONE message"), "{warning}");
    }
    for (name, content) in [
        ("a.json", "{\"items\": [\n{\"a\":{{id}}},\n{\"a\":2}\n]}"),
        ("a.csv", "{{id}},tea\n"),
        ("a.xml", "<a>1,2\n3,4</a>"),
        ("a.txt", "Dear customer,\nyour order {{id}} is late.\n"),
    ] {
        assert_eq!(read(name, content.as_bytes()).unwrap().outline.warning, None, "{content}");
    }
}

#[test]
fn broken_json_and_a_rewritten_dump_go_out_with_a_warning() {
    let rewritten = dump_line(r#""payload":"a""#).replace(":7", ":7.0").repeat(2);
    for (content, words) in
        [("{\n\"a\": {{id}},\n}", "is not JSON in line 3"), (&rewritten, "is no kcat dump")]
    {
        let warning = read("a.json", content.as_bytes()).unwrap().outline.warning.clone().unwrap();
        assert!(warning.contains(words), "{warning}");
    }
}

fn dump_line(fields: &str) -> String {
    format!("{{\"topic\":\"t\",\"partition\":0,\"offset\":7,{fields}}}\n")
}

#[test]
fn each_message_of_a_dump_has_its_own_fields() {
    let dump = [
        r#""key":null,"payload":"a\n","headers":["h","1"]"#,
        r#""key":"k","payload":"""#,
        r#""key":"l","payload":"c","headers":["h","2","i","3"]"#,
    ];
    let messages = read("dump.json", dump.map(dump_line).concat().as_bytes()).unwrap();
    let fields = |number| {
        let message = messages.message(number, &mut Values::new(ID));
        format!("{:?} {:?} {:?}", message.key, message.payload, message.headers)
    };
    assert_eq!(fields(0), r#"b"" b"a\n" [(b"h", b"1")]"#);
    assert_eq!(fields(1), r#"b"k" b"" []"#);
    assert_eq!(fields(2), r#"b"l" b"c" [(b"h", b"2"), (b"i", b"3")]"#);
    assert_eq!(fields(3), fields(0));
}

#[test]
fn the_messages_of_a_file_are_slices_of_one_buffer() {
    let dump = dump_line(r#""payload":"abc""#).repeat(2);
    for (content, distance) in [("{\"a\":1}\n{\"a\":2}\n", 8), (&dump, 3)] {
        let bodies = bodies(&read("a.json", content.as_bytes()).unwrap(), 2);
        assert_eq!(bodies[1].as_ptr(), bodies[0].as_ptr().wrapping_add(distance));
    }
}

#[test]
fn only_credentials_are_masked() {
    for (name, value, shown) in [
        ("Authorization", "Bearer a", "***"),
        ("X-API-Key", "a", "***"),
        ("x_auth", "a{{id}}", "***"),
        ("Set-Cookie", "a", "***"),
        ("accessToken", "a", "***"),
        ("X-Hub-Signature-256", "a", "***"),
        ("request-token", "{{uuid}}", "{{uuid}}"),
        ("author", "a", "a"),
        ("X-Functions-Key", "a", "***"),
        ("Idempotency-Key", "a", "a"),
    ] {
        let source = MessageSource {
            headers: [(name.to_owned(), value.to_owned())].into(),
            ..MessageSource::default()
        };
        assert_eq!(source.masked("***").headers[name], shown, "{name}");
    }
}

/// The first message of a file with the id 1234567890123456, or the error.
fn first_of(content: &[u8], key: Option<&str>, fill_binary: bool) -> Result<Message, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("order");
    std::fs::write(&path, content).unwrap();
    let source = MessageSource { key: key.map(str::to_owned), fill_binary, ..source(&path) };
    Ok(source.read().map_err(|error| error.to_string())?.message(0, &mut Values::new(1_234_567_890_123_456)))
}

#[test]
fn a_key_takes_a_field_of_its_own_message() {
    let order = br#"{"id":{{id}},"at":{{now_ms}},"lines":[{"customer":"c-7"}]}"#;
    let before_ms = jiff::Timestamp::now().as_millisecond();
    let message = first_of(order, Some("{{body.lines.0.customer}}/{{body.id}}/{{now_ms}}"), false).unwrap();
    let at_ms =
        serde_json::from_slice::<serde_json::Value>(&message.payload).unwrap()["at"].as_i64().unwrap();
    assert!((before_ms..=jiff::Timestamp::now().as_millisecond()).contains(&at_ms));
    assert_eq!(message.key, format!("c-7/1234567890123456/{at_ms}"));

    let error = first_of(b"{\"customer\":7}\n{\"client\":8}", Some("{{body.customer}}"), false).unwrap_err();
    assert!(error.contains("message 2 has no value for `{{body.customer}}`"), "{error}");
    assert!(first_of(b"{{body.customer}}", None, false).unwrap_err().contains("is no placeholder"));
}

#[test]
fn a_binary_file_is_filled_on_request_and_keeps_its_lengths() {
    let padded = b"\x0a\x10{{id          }}\x10\xff\x01{{other}}";
    assert_eq!(first_of(padded, None, false).unwrap().payload, padded[..]);
    assert_eq!(
        first_of(padded, None, true).unwrap().payload,
        b"\x0a\x101234567890123456\x10\xff\x01{{other}}"[..]
    );

    let error = first_of(b"\x0a\x06{{id}}", None, true).unwrap_err();
    assert!(error.contains("`{{id          }}`, which has 16 bytes"), "{error}");
    let framed = first_of(b"\0\0\0\0\xff{\"id\":{{id}}}", None, true).unwrap();
    assert_eq!(framed.payload, b"\0\0\0\0\xff{\"id\":1234567890123456}"[..]);
}
