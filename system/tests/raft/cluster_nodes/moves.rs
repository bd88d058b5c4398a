//! Members that come back at other addresses, all at once.

use queuebench_simulation::simulate;
use queuebench_waiting::until;

use crate::cluster_nodes::{
    processes::{Process, agree},
    storm::form,
};

#[test]
fn members_that_have_all_moved_find_each_other() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form(directory.path(), 3).await;
        for node in &mut nodes {
            node.kill();
        }
        let mut moved: Vec<_> = (1..=3).map(Process::new).collect();
        // The others know only the first, which knows nobody.
        let known = [moved[0].http.clone()];
        moved[1].start(directory.path(), &known);
        until("it answers, and is not ready without a leader", async || {
            moved[1].not_ready().await.is_some_and(|why| why.contains("knows no leader"))
        })
        .await;
        moved[2].start(directory.path(), &known);
        moved[0].start(directory.path(), &[]);
        until("a value is taken", async || moved[1].put("key", "value").await).await;
        until("all are ready", async || {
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
        until("the new addresses", async || {
            let shown = moved[2].get("/nodes").await.unwrap_or_default();
            moved.iter().all(|node| shown.contains(&node.http))
        })
        .await;
    });
}
