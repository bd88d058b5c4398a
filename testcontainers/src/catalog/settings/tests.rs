use std::fs;

use queuebench_queue::Durability;

use crate::recipe::sample;
use crate::recipe::setup::AppliedSettings;
use crate::recipe::setup::rules::is_plain;
use crate::recipe::setup::settings::Settings;
use crate::request::{Server, ServerSetup};

/// Every host and path in these files has `prod` in it, every secret `31337`, and every port is 9999.
const FILES: [(&str, &str, &[&str]); 6] = [
    ("redis", include_str!("../../../tests/production/redis.conf"), &["io-threads 2", "save 900 1 300 10"]),
    (
        "nats",
        include_str!("../../../tests/production/nats.conf"),
        &["max_connections: 5000", "  sync_interval: always"],
    ),
    (
        "postgres",
        include_str!("../../../tests/production/postgres.conf"),
        &["work_mem = '8MB'", "wal_compression = pglz"],
    ),
    (
        "kafka",
        include_str!("../../../tests/production/kafka.conf"),
        &["num.io.threads=3", "compression.type=lz4"],
    ),
    ("rabbitmq", include_str!("../../../tests/production/rabbitmq.conf"), &["channel_max = 128"]),
    ("etcd", include_str!("../../../tests/production/etcd.conf"), &["snapshot-count: 5000"]),
];

fn setup(file: Option<&str>, settings: &[(&str, &str)]) -> (ServerSetup, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("main");
    fs::write(&path, file.unwrap_or_default()).unwrap();
    let settings = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    (ServerSetup { file: file.map(|_| path), settings, ..ServerSetup::default() }, folder)
}

/// An empty `file` stands for none.
fn read(server: &str, file: &str, settings: &[(&str, &str)]) -> Settings {
    let (setup, _folder) = setup((!file.is_empty()).then_some(file), settings);
    setup.settings_for(server.parse().unwrap()).unwrap().unwrap()
}

/// All that the server gets, as `key=value`.
fn taken(settings: &Settings) -> String {
    Vec::from_iter(settings.taken.values().map(|setting| format!("{}={}", setting.key, setting.value)))
        .join(" ")
}

fn compared(settings: &Settings, reported: &[(&str, &str)]) -> Result<AppliedSettings, String> {
    settings.compare("it", &reported.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect())
}

fn written(server: &str, setup: &ServerSetup) -> Result<String, String> {
    let server: Server = server.parse().unwrap();
    let mut text = server.recipe().configuration(&sample()).remove(0).1;
    setup.apply(server, &mut text).map(|()| text).map_err(|error| error.to_string())
}

#[test]
fn a_production_file_gives_its_tuning_and_nothing_else() {
    for (server, file, wanted) in FILES {
        let (team, _folder) = setup(Some(file), &[]);
        let text = written(server, &team).unwrap();
        let ours = written(server, &setup(Some(""), &[]).0).unwrap();
        for line in wanted.iter().copied().chain(ours.lines()) {
            assert!(text.lines().any(|it| it == line), "{server} lacks {line}:\n{text}");
        }
        for word in
            ["prod", "31337", "9999", "daemonize", "cluster-enabled", "archive_mode", "ssl", "force-new"]
        {
            assert!(!text.contains(word), "{server} has {word}:\n{text}");
        }
        let left_out = team.settings_for(server.parse().unwrap()).unwrap().unwrap().left_out().join("\n");
        assert!(left_out.contains("peers") && !left_out.contains("31337"), "{left_out}");
    }
}

#[test]
fn a_file_cannot_make_the_server_log_the_messages() {
    for (server, file, key) in [
        ("postgres", "log_statement = all\nlog_min_duration_statement = 0\n", "log_min_duration_statement"),
        ("nats", "trace: true\n", "trace"),
    ] {
        let settings = read(server, file, &[]);
        assert_eq!(taken(&settings), "");
        assert!(settings.left_out()[0].starts_with(&format!("logs that would have the messages: {key}")));
    }
    assert_eq!(taken(&read("postgres", "", &[("log_statement", "all")])), "log_statement=all");
}

#[test]
fn no_part_of_a_file_causes_a_panic_or_shows_a_secret() {
    for (server, file, _) in FILES {
        let (team, _folder) = setup(Some(""), &[]);
        let path = team.file.as_ref().unwrap();
        fs::write(path, file).unwrap();
        // Writing each part anew would make the file system flush it.
        let whole = fs::File::options().write(true).open(path).unwrap();
        for (at, _) in file.char_indices().rev() {
            whole.set_len(at as u64).unwrap();
            let (Ok(text) | Err(text)) = written(server, &team);
            assert!(!text.contains("31337"), "{text}");
        }
    }
    assert!(written("nats", &setup(Some(&"a {".repeat(10_000)), &[]).0).unwrap_err().contains("line 1:"));
    assert!(written("redis", &setup(Some("hz 5\n\nalone"), &[]).0).unwrap_err().contains("line 3:"));
}

#[test]
fn included_files_follow_the_same_rules() {
    for (server, main, included, wanted) in [
        ("redis", "hz 5\ninclude *.conf", "hz 20\nreplicaof prod 1", "hz 20\n"),
        ("postgres", "include_dir '.'", "work_mem 2MB\nrestore_command = 'prod'", "work_mem = 2MB\n"),
        ("nats", "jetstream { include ./a.conf }", "max_file: 1G, store: prod", "  max_file: 1G\n"),
    ] {
        let (team, folder) = setup(Some(main), &[]);
        fs::write(folder.path().join("a.conf"), included).unwrap();
        let text = written(server, &team).unwrap();
        assert!(text.contains(wanted) && !text.contains("prod") && !text.contains("include"), "{text}");
    }
    assert!(written("redis", &setup(Some("include main"), &[]).0).unwrap_err().contains("include itself"));
}

#[test]
fn a_setting_replaces_that_of_the_file_and_ours() {
    let settings = [("Max_Pending", "1GB"), ("ping_interval", "2m"), ("jetstream.sync", "10s")];
    let text = written("nats", &setup(Some("{\"max_pending\": 5}"), &settings).0).unwrap();
    assert_eq!((text.matches("max_pending").count(), text.matches("jetstream").count()), (1, 1));
    for line in
        ["max_pending: 1GB", "ping_interval: \"2m\"", "  sync_interval: \"10s\"", "  store_dir: \"/data\""]
    {
        assert!(text.contains(line), "{text}");
    }
}

#[test]
fn a_setting_cannot_take_what_is_ours_or_add_a_line() {
    for (server, key, value) in [
        ("redis", "PORT", "1"),
        ("redis", "include", "1"),
        ("redis", "requirepass", "31337"),
        ("redis", "hz 1\nport", "1"),
        ("redis", "hz", "1\nport 1"),
        ("nats", "leafnodes.remotes", "1"),
        ("nats", "jetstream", "false"),
        ("postgres", "cron.host", "a"),
        ("postgres", "synchronous_commit", "local"),
        ("kafka", "log.dirs", "1"),
        ("rabbitmq", "tcp_listen_options.port", "1"),
        ("etcd", "unsafe-no-fsync", "true"),
    ] {
        let error = written(server, &setup(None, &[(key, value)]).0).expect_err(key);
        assert!(!error.contains("31337"), "{error}");
    }
}

#[test]
fn only_numbers_sizes_spans_and_switches_need_no_consent() {
    assert!(["4", "-1", "0.9", "64 MB", "1GiB", "1m30s", "5min", "10%", "OFF"].into_iter().all(is_plain));
    assert!(!["", "always", "10.0.0.1", "1 2", "1;id", "7z", "inf", "../1", "1é"].into_iter().any(is_plain));
    let (team, _) = setup(None, &[("archive_command", "yes"), ("fsync", "off"), ("wal_level", "logical")]);
    let asked = team.settings_that_need_consent("postgres".parse().unwrap()).map(|(key, _)| key);
    assert_eq!(Vec::from_iter(asked), ["archive_command", "wal_level"]);
}

#[test]
fn the_settings_decide_the_class() {
    for (server, file, settings, class) in [
        ("redis", None, &[("hz", "5")][..], None),
        ("redis", Some("hz 5"), &[], Some(Durability::Volatile)),
        ("redis", Some("appendonly yes"), &[], Some(Durability::Volatile)),
        ("redis", None, &[("appendfsync", "always")], Some(Durability::PowerLoss)),
        ("redis", None, &[("io-threads", "1")], None),
        ("redis", None, &[("io-threads", "4")], Some(Durability::Volatile)),
        ("redis", Some("appendonly yes\nappendfsync no\nio-threads 2"), &[], Some(Durability::Volatile)),
        ("redis", None, &[("io-threads", "4"), ("appendfsync", "always")], Some(Durability::PowerLoss)),
        ("postgres", None, &[("fsync", "false")], Some(Durability::ProcessCrash)),
        ("postgres", Some("synchronous_commit = off"), &[], Some(Durability::Volatile)),
    ] {
        let settings = setup(file, settings).0.settings_for(server.parse().unwrap()).unwrap().unwrap();
        assert_eq!(settings.durability(Durability::ProcessCrash), class, "{settings:?}");
    }
    assert_eq!(read("redis", "", &[("io-threads", "4")]).durability(Durability::PowerLoss), None);
}

#[test]
fn a_setting_replaces_the_files_under_any_of_its_names() {
    for (server, file, key) in [
        ("redis", "hash-max-ziplist-entries 512", "hash-max-listpack-entries"),
        ("redis", "slave-priority 5", "replica-priority"),
        ("nats", "max_conn: 5", "max_connections"),
        ("nats", "jetstream { max_mem: 1G }", "jetstream.max_memory_store"),
        ("rabbitmq", "disk_free_limit.absolute = 2GB", "disk_free_limit.relative"),
        ("kafka", "log.retention.ms=5\nlog.retention.minutes=5", "log.retention.hours"),
        ("etcd", "experimental-max-learners: 2", "max-learners"),
    ] {
        assert_eq!(taken(&read(server, file, &[(key, "7")])), format!("{key}=7"));
    }
    let both = setup(None, &[("max_conn", "1"), ("max_connections", "2")]).0;
    assert!(written("nats", &both).unwrap_err().contains("sets the same as \"max_conn\""));
}

#[test]
fn within_a_file_the_servers_own_rule_chooses_between_two_names() {
    let redis = read("redis", "hash-max-ziplist-entries 1\nhash-max-listpack-entries 2", &[]);
    assert_eq!(taken(&redis), "hash-max-listpack-entries=2");
    let kafka = read("kafka", "log.roll.ms=1\nlog.roll.hours=2", &[]);
    assert_eq!(taken(&kafka), "log.roll.hours=2 log.roll.ms=1");
}

#[test]
fn a_reported_value_may_differ_only_in_its_spelling() {
    for (server, key, asked, same, other) in [
        ("redis", "maxmemory", "2gb", "2147483648", "2000000000"),
        ("redis", "activedefrag", "true", "yes", "no"),
        ("redis", "hz", "1000", "1000", "500"),
        ("nats", "max_conn", "1K", "1000", "1024"),
        ("kafka", "log.cleaner.min.cleanable.ratio", "0.50", "0.5", "0.6"),
        ("postgres", "shared_buffers", "1024MB", "1GB", "128MB"),
        ("postgres", "temp_buffers", "900kB", "896kB", "8MB"),
        ("postgres", "jit", "false", "off", "on"),
    ] {
        let settings = read(server, "", &[(key, asked)]);
        assert_eq!(compared(&settings, &[(key, same)]).unwrap().values[key], same);
        let error = compared(&settings, &[(key, other)]).unwrap_err();
        assert!(error.contains(&format!("`{key}` is {other}, and not {asked}")), "{error}");
    }
    for (server, key, asked, reported) in [
        ("postgres", "wal_buffers", "-1", "4MB"),
        ("postgres", "checkpoint_timeout", "300", "5min"),
        ("postgres", "wal_compression", "on", "pglz"),
        ("postgres", "synchronous_commit", "on", "off"),
        ("nats", "max_connections", "0", "65536"),
        ("nats", "ping_interval", "20", "20000000000"),
    ] {
        compared(&read(server, "", &[(key, asked)]), &[(key, reported)]).unwrap();
    }
}

#[test]
fn a_misspelt_key_is_an_error_also_with_a_word_as_its_value() {
    for (server, file, key) in [
        ("redis", "appendfsnyc always", "appendfsnyc"),
        ("postgres", "timezoen = 'UTC'", "timezoen"),
        ("kafka", "compresion.type=lz4", "compresion.type"),
        ("nats", "jetstream { sync_intreval: always }", "jetstream.sync_intreval"),
        ("rabbitmq", "default_queue_typ = quorum", "default_queue_typ"),
        ("etcd", "auto-compaction-mdoe: periodic", "auto-compaction-mdoe"),
    ] {
        assert_eq!(
            compared(&read(server, file, &[]), &[]).unwrap_err(),
            format!("it has no setting `{key}`")
        );
    }
    let known = compared(&read("postgres", "timezone = 'UTC'", &[]), &[("timezone", "GMT")]).unwrap();
    assert!(known.values.is_empty(), "{known:?}");
    compared(&read("rabbitmq", "mirroring_sync_mode = automatic", &[]), &[]).unwrap();
}

#[test]
fn settings_that_belong_together_are_taken_or_left_out_together() {
    const PATTERN: &str = "default_policies.operator.a.vhost_pattern";
    const LENGTH: &str = "default_policies.operator.a.max_length";
    let policy = format!("{PATTERN} = ^a\n{LENGTH} = 5\nchannel_max = 9");
    let settings = read("rabbitmq", &policy, &[]);
    assert_eq!(taken(&settings), "channel_max=9");
    assert!(settings.left_out().join("\n").contains(LENGTH));
    assert_eq!(
        taken(&read("rabbitmq", &policy, &[(PATTERN, "^b")])),
        format!("channel_max=9 {LENGTH}=5 {PATTERN}=^b")
    );
    assert!(written("rabbitmq", &setup(Some(&policy), &[(LENGTH, "6")]).0).unwrap_err().contains(PATTERN));

    assert_eq!(taken(&read("redis", "loadmodule search.so\nsearch-workers 2", &[])), "");
    let limit = "max.connections.per.ip=0\nmax.connections.per.ip.overrides=prod:10";
    assert_eq!(taken(&read("kafka", limit, &[])), "");
}

#[test]
fn a_key_that_a_later_kafka_dropped_is_listed_unless_it_was_named() {
    const KEY: &str = "offsets.commit.required.acks";
    let of_file = read("kafka", &format!("{KEY}=-1\ninter.broker.protocol.version=3.5"), &[]);
    assert_eq!(compared(&of_file, &[(KEY, "-1")]).unwrap().dropped, None);
    assert_eq!(
        compared(&of_file, &[]).unwrap().dropped.unwrap(),
        format!("keys that it no longer has: {KEY}")
    );
    compared(&read("kafka", "", &[(KEY, "-1")]), &[]).unwrap_err();
}

#[test]
fn the_file_of_etcd_is_yaml() {
    for (file, wanted) in [
        ("cipher-suites: [\n  A,\n  B\n]\nmax-wals: 5", "max-wals=5"),
        ("auto-compaction-mode:\nmetrics: ''\nmax-wals: ~\npre-vote: yes\ndebug: false", "pre-vote=true"),
        ("{\"max-wals\": 5,\n \"log-outputs\": [\"a\"]}", "max-wals=5"),
        (
            "max-wals: &n 1_0\nmax-snapshots: *n\nquota-backend-bytes: 8e+09",
            "max-snapshots=10 max-wals=10 quota-backend-bytes=8000000000",
        ),
        ("max-wals:\n  5 # five\n---\nmax-wals: 6", "max-wals=5"),
        ("# nothing\n---\n", ""),
    ] {
        assert_eq!(taken(&read("etcd", file, &[])), wanted, "{file}");
    }
    assert!(
        written("etcd", &setup(Some("# variables\nETCD_NAME=a"), &[]).0).unwrap_err().contains("line 2:")
    );
}

#[test]
fn what_alter_system_wrote_beats_the_main_file() {
    let (team, folder) = setup(Some("work_mem = 1MB\njit = off"), &[]);
    let companion = folder.path().join("postgresql.auto.conf");
    fs::write(&companion, "work_mem = '2MB'").unwrap();
    let settings = team.settings_for("postgres".parse().unwrap()).unwrap().unwrap();
    assert_eq!(taken(&settings), "jit=off work_mem=2MB");
    assert_eq!(settings.companion(), Some(&*companion));
}

#[test]
fn a_variable_of_nats_can_be_a_block_or_a_setting() {
    let block =
        "SIZE = 1G\nstreams = { max_file: $SIZE, sync: always, store_dir: /prod }\njetstream: $streams";
    assert_eq!(taken(&read("nats", block, &[])), "jetstream.max_file=1G jetstream.sync_interval=always");
    let setting = "max_payload: 2MB\nmax_pending: $max_payload";
    assert_eq!(taken(&read("nats", setting, &[])), "max_payload=2MB max_pending=2MB");
    let doubling: String = (0..64).map(|n| format!("V{} = {{ a: $V{n}, b: $V{n} }}\n", n + 1)).collect();
    assert_eq!(taken(&read("nats", &format!("V0 = 1\n{doubling}"), &[])), "");
}

#[test]
fn any_line_ending_is_read_and_utf_16_is_named() {
    for ending in ["\n", "\r\n", "\r"] {
        assert_eq!(
            taken(&read("redis", &["# ours", "hz 5", "timeout 7"].join(ending), &[])),
            "hz=5 timeout=7"
        );
    }
    assert!(written("redis", &setup(Some("h\0z\0 \x005\0"), &[]).0).unwrap_err().contains("UTF-16"));
}

/// A new line of tuning in a recipe must go into `not_stock` too.
#[test]
fn a_stock_server_keeps_only_its_addresses_its_folders_and_what_joins_replicas() {
    for (server, kept) in [
        ("nats", "server_name listen http jetstream.store_dir cluster.*"),
        // The policy is the default. The official image has no protected mode either.
        ("redis", "bind port dir protected-mode maxmemory-policy proc-title-template"),
        (
            "postgres",
            "data_directory *_file listen_addresses port unix_socket_* cluster_name synchronous_standby_names \
            wal_keep_size wal_retrieve_retry_interval",
        ),
        (
            "kafka",
            "process.roles node.id controller.* *listener* log.dirs *.replication.factor *.min.isr min.insync.replicas",
        ),
        ("rabbitmq", "listeners.* cluster_* loopback_users log.console.use_colors"),
        // A file, unlike flags, has to name the last two defaults.
        ("etcd", "name data-dir *-urls initial-cluster* enable-grpc-gateway logger"),
    ] {
        let text = written(server, &ServerSetup { is_stock: true, ..ServerSetup::default() }).unwrap();
        let settings = super::settings_in(server.parse().unwrap(), &text);
        assert!(!settings.is_empty(), "{server}");
        for (key, _) in settings {
            assert!(crate::recipe::setup::rules::is_listed(kept, &key), "{server} has {key}");
        }
    }
}
