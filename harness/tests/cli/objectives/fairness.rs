//! What a real run records about each subject's settings and cost.

use crate::folder::Folder;
use crate::{assert_exit, assert_fails, page, queuebench, record, with_profile, words};

fn profile(subjects: &str) -> Folder {
    with_profile(&format!(
        "name = 'fair'\ntrials = 1\nwarm_up = '0s'\ndrain_deadline = '2m'\nworkload.payload = '64B'\n\
         phase = [{{ name = 'steady', model = 'open', rate = '100/s', duration = '2s' }}]\n[subjects]\n{subjects}"
    ))
}

#[test]
#[ignore = "needs NATS"]
fn each_subject_has_its_own_ids_changed_defaults_and_cost() {
    let run = words("run quick.toml --via native --require all");
    assert_fails(&queuebench(profile("nats.message_ids = 'some'").path(), &run), 2, "\"unique\" or \"none\"");
    assert_fails(&queuebench(profile("composite.message_ids = 'none'").path(), &run), 2, "has no effect");
    let dir =
        profile("nats = {}\nplain = { backend = 'nats', message_ids = 'none', durability = 'power-loss' }");
    assert_exit(&queuebench(dir.path(), &run), 0);
    let (page, record) = (page(dir.path()), record(dir.path()));
    for wanted in [
        "): not flushed, deduplication on, tuned client; not default: max_payload=1114112, max_ack_pending=10000, \
         ping_interval_ms=2000, longest reconnect pause=500ms.",
        "): flushed, deduplication off, tuned client; not default: max_payload=1114112, sync_interval=always, max_ack_pending",
        "Network traffic per message",
    ] {
        assert!(page.contains(wanted), "{wanted}");
    }
    let resources = |at: usize| &record["subjects"][at]["trials"][0]["resources"];
    for at in 0..2 {
        assert!(resources(at)["network_bytes"].as_u64() > Some(0), "{}", resources(at));
    }
    // The shard counts from before its first message. The first sample of the server may come late.
    let bytes = |at: usize| resources(at)["harness"]["network_bytes"].as_u64();
    assert!(bytes(0) > bytes(1).map(|plain| plain + 200 * 36), "ids are sent: {:?}", [0, 1].map(bytes));
}
