//! Data that released versions stored opens without loss. See `system/tests/data`.

use queuebench_simulation::simulate;
use queuebench_waiting::until;

use crate::{cluster_nodes::processes::Process, common::released_data};

/// The nodes also start at other addresses than the stored ones.
#[test]
fn a_cluster_of_8dd12f3_goes_on() {
    simulate(async {
        let directory = released_data();
        let mut nodes: Vec<_> = (1..=3).map(Process::new).collect();
        let known: Vec<_> = nodes.iter().map(|node| node.http.clone()).collect();
        for node in &mut nodes {
            node.start(directory.path(), &known);
        }
        until("it takes writes", async || nodes[1].put("new", "value").await).await;
        for node in &nodes {
            until("the new value on every node", async || node.get("/custom-data/new").await.is_some()).await;
            for number in 1..=20 {
                let value = node.get(&format!("/custom-data/item-{number}")).await;
                assert_eq!(value.as_deref(), Some(format!(r#"{{"n":{number}}}"#).as_str()));
            }
            let shown = node.json("/cluster").await.unwrap();
            let config = r#"{"cluster_name":"old","partition_count":8,"replication_factor":2}"#;
            assert_eq!(shown["cluster"]["config"].to_string(), config);
            until("it is ready", async || node.get("/ready").await.is_some()).await;
        }
    });
}
