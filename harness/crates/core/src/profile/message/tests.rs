use std::path::Path;

use super::*;

const ID: u64 = 1_234_567_890_123_456;

fn read(name: &str, content: &[u8]) -> Result<MessageSet, String> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(name), content).unwrap();
    source(&folder.path().join(name)).read().map_err(|error| error.to_string())
}

fn source(path: &Path) -> MessageSource {
    MessageSource { path: path.to_owned(), ..MessageSource::default() }
}

fn bodies(messages: &MessageSet, count: u64) -> Vec<bytes::Bytes> {
    (0..count).map(|number| messages.message(number, &mut Values::new(ID + number)).payload).collect()
}

#[test]
fn a_template_goes_out_as_given_but_for_its_placeholders() {
    let messages =
        read("order.json", b"{\n  \"a\": {\"id\":{{id}}},\n  \"b\": \"{{ id }} {{}}\"\n}\n").unwrap();
    let expected = format!("{{\n  \"a\": {{\"id\":{ID}}},\n  \"b\": \"{ID} {{{{}}}}\"\n}}\n");
    assert_eq!(bodies(&messages, 1), [expected.as_bytes()]);
    assert_eq!(messages.longest(), Size(expected.len() as u64));
}

#[test]
fn a_placeholder_has_one_value_in_a_message_and_another_in_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("order.txt");
    std::fs::write(&path, "{{uuid}} {{now}}").unwrap();
    let headers = [("at".to_owned(), "{{now}}".to_owned())].into();
    let messages = MessageSource { path, key: Some("{{uuid}}".to_owned()), headers }.read().unwrap();
    let first = messages.example();
    assert_eq!(first.payload, [&first.key[..], b" ", &first.headers[0].1].concat());
    assert_eq!(messages.longest(), Size(first.payload.len() as u64));
    assert_ne!(first.key, messages.example().key);
    let sent_at: jiff::Timestamp = std::str::from_utf8(&first.headers[0].1).unwrap().parse().unwrap();
    assert!(jiff::Timestamp::now().duration_since(sent_at).as_secs() < 60);
    assert!(!messages.has_ids());
}

#[test]
fn json_lines_take_turns_however_an_editor_saved_them() {
    let text = "{\"n\":{{id}}}\r\n\r\n{\"m\":1}\r\n";
    let in_utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &in_utf16] {
        let messages = read("orders.json", content).unwrap();
        let expected = [format!("{{\"n\":{ID}}}"), "{\"m\":1}".to_owned(), format!("{{\"n\":{}}}", ID + 2)];
        assert_eq!(bodies(&messages, 3), expected);
        assert!(!messages.has_ids(), "the second line has none");
    }
}

#[test]
fn a_dump_keeps_its_bytes_keys_and_headers() {
    let dump = b"{\"topic\":\"t\",\"partition\":0,\"offset\":7,\"headers\":[\"a\",\"\xff\",\"b\",null],\
                 \"key\":\"k\x80\",\"payload\":\"\\b\x96\\u0001{{id}}\"}\n";
    let message = read("dump.json", dump).unwrap().example();
    assert_eq!(message.payload, &b"\x08\x96\x01{{id}}"[..]);
    assert_eq!(message.key, &b"k\x80"[..]);
    assert_eq!(message.headers, [("a".into(), b"\xff"[..].into()), ("b".into(), bytes::Bytes::new())]);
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
            "`{{ID}}` is no placeholder; want {{id}}, {{uuid}} or {{now}}",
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
fn a_profile_for_services_sends_its_load_once_unless_it_says_otherwise() {
    let phase = "[[phase]]\nname = 'p'\nmodel = 'open'\nrate = '5/s'\nduration = '1s'";
    let parse = |head: &str| Profile::parse(&format!("name = 'a'\n{head}\n{phase}"), "a.toml");
    let once = parse("workload.message = 'order.json'").unwrap();
    assert_eq!(once.trials, 1);
    let thrice = parse("trials = 3\nworkload.message = { path = 'order.json', key = '{{id}}' }").unwrap();
    assert_eq!((thrice.trials, thrice.warm_up_limit()), (3, std::time::Duration::ZERO));
    let written = toml::to_string(&thrice).unwrap();
    assert!(!written.contains("payload"), "{written}");
    assert_eq!(Profile::parse(&written, "b.toml").unwrap(), thrice);

    for (head, words) in [
        ("workload = { message = 'a', payload = '1KiB' }", "either `payload` or `message`"),
        ("workload = { producers = 1 }", "missing field `payload`"),
        ("workload.message = { path = 'a', key = '{{key}}' }", "`{{key}}` is no placeholder"),
    ] {
        let error = parse(head).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}
