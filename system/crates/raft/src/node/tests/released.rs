//! Data directories that the first release wrote, and formats of later ones.

use std::fs;

use super::*;

const NAMES: [&str; 3] = ["kv1", "kv2", "kv3"];

fn urls() -> Vec<String> {
    (19311..=19313).map(|port| format!("http://127.0.0.1:{port}")).collect()
}

fn unpack(into: &Path) {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/8dd12f3.tar.gz");
    let unpacked =
        std::process::Command::new("tar").args(["-xzf", archive, "-C"]).arg(into).args(NAMES).status();
    assert!(unpacked.unwrap().success());
}

fn released_config(dir: &Path, member: usize, detours: BTreeMap<String, String>) -> NodeConfig {
    let (name, urls) = (NAMES[member], urls());
    NodeConfig { detours, ..config(name, &urls[member], Membership::Founder(urls.clone()), &dir.join(name)) }
}

#[tokio::test(start_paused = true)]
async fn members_start_from_the_data_of_the_first_release() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    let places = Places::nearby(3);
    let detours: BTreeMap<_, _> = urls().into_iter().zip(places.urls.clone()).collect();
    let mut nodes = Vec::new();
    for member in 0..3 {
        let config = NodeConfig {
            dial: places.connector(member),
            ..released_config(dir.path(), member, detours.clone())
        };
        let node = places.start(member, config).await;
        let status = node.status();
        assert_eq!((status.snapshot_index, status.last_log_term), (Some(299), Some(1)));
        assert_eq!(status.members.iter().map(|member| &*member.name).collect::<Vec<_>>(), NAMES);
        nodes.push(node);
    }
    let last = nodes[0].status().last_log_index.unwrap();
    assert!(last > 440, "400 keys were put and 40 deleted: {last}");
    let (leader, _) = write(&nodes, "more").await;
    let index = nodes[leader].status().last_log_index.unwrap();
    assert!(index >= last + 2, "a new leader's first entry comes before it");
    for node in &nodes {
        until_metrics(node, "the write", |metrics| metrics.last_applied.is_some_and(|id| id.index >= index))
            .await;
        assert_eq!(*node.machine.last.lock(), "more");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_another_format_are_refused_with_both_numbers() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    let refused = async |file: &str, format: &str, own: &str| {
        let error = Node::<Echo>::start(released_config(dir.path(), 0, BTreeMap::new()), Arc::default())
            .await
            .unwrap_err();
        let reason = crate::program::reason(&error);
        assert!(reason.contains(file), "{reason}");
        let formats = format!("it has format {format}, and this release reads format {own}");
        assert!(reason.contains(&formats), "{reason}");
    };
    let overwrite = |path: &Path, at: usize, with: &[u8]| {
        let before = fs::read(path).unwrap();
        let mut after = before.clone();
        after[at..at + with.len()].copy_from_slice(with);
        fs::write(path, after).unwrap();
        before
    };
    let kv1 = dir.path().join("kv1");
    let segment = kv1.join("wal/0000000000000002.log");
    let before = overwrite(&segment, 6, b"02");
    refused("0000000000000002.log", "02", "01").await;
    fs::write(&segment, before).unwrap();
    let snapshot = fs::read_dir(kv1.join("snap")).unwrap().next().unwrap().unwrap().path();
    let before = overwrite(&snapshot, 6, b"17");
    refused(".snap", "17", "01").await;
    fs::write(&snapshot, before).unwrap();
    let meta = kv1.join("meta");
    let json = fs::read_to_string(&meta).unwrap();
    fs::write(&meta, json.replace("\"format\": 1", "\"format\": 2")).unwrap();
    refused("meta", "2", "1").await;
}
