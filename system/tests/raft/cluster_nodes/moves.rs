//! Members that come back at other addresses, all at once.

use crate::cluster_nodes::{
    processes::{Process, agree},
    storm::form,
    support::eventually,
};

#[tokio::test(flavor = "multi_thread")]
async fn members_that_have_all_moved_find_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = form(directory.path(), 3).await;
    for node in &mut nodes {
        node.kill();
    }
    let mut moved: Vec<_> = (1..=3).map(Process::new).collect();
    // The others know only the first, which knows nobody.
    let known = [moved[0].http.clone()];
    moved[1].start(directory.path(), &known);
    eventually("it answers, and is not ready without a leader", async || {
        moved[1].not_ready().await.is_some_and(|why| why.contains("knows no leader"))
    })
    .await;
    moved[2].start(directory.path(), &known);
    moved[0].start(directory.path(), &[]);
    eventually("a value is taken", async || moved[1].put("key", "value").await).await;
    eventually("all are ready", async || {
        for node in &moved {
            if node.get("/ready").await.is_none() {
                return false;
            }
        }
        true
    })
    .await;
    agree(&moved).await;
    // Every member is listed at its new address.
    eventually("the new addresses", async || {
        let shown = moved[2].get("/nodes").await.unwrap_or_default();
        moved.iter().all(|node| shown.contains(&node.http))
    })
    .await;
}
