//! No event out of order: checks the events that each node's hooks received, from the process logs.

use std::{collections::HashMap, path::Path};

use crate::cluster_nodes::processes::{Process, STARTED};

/// Events of one start of one node, in the order in which they were delivered.
struct EventLog {
    by: String,
    events: Vec<String>,
}

/// The line that `clusternode` logs for a replicated event. It is the same on every node.
fn event(line: &str) -> Option<&str> {
    let (_, event) = line.split_once("cluster::program: ")?;
    event.contains(" at=").then_some(event)
}

/// Checks that no process received an event twice, and that all received events in the same order. Each start of a
/// node counts separately, because a killed node may get its last events again. Returns how many were compared.
pub(crate) fn check(nodes: &[Process], directory: &Path) -> usize {
    let mut starts = Vec::new();
    for node in nodes {
        let log = std::fs::read_to_string(directory.join(format!("{}.log", node.id()))).unwrap();
        for (number, start) in log.split(&format!("{STARTED}\n")).skip(1).enumerate() {
            let events = start.lines().filter_map(event).map(str::to_owned).collect();
            starts.push(EventLog { by: format!("start {number} of {}", node.id()), events });
        }
    }
    let mut compared = 0;
    for start in &starts {
        let places: HashMap<_, _> = start.events.iter().zip(0..).collect();
        assert_eq!(places.len(), start.events.len(), "{} received an event twice", start.by);
        for other in starts.iter().filter(|other| other.by != start.by) {
            let common: Vec<(usize, &String)> =
                other.events.iter().filter_map(|event| Some((*places.get(event)?, event))).collect();
            let swapped = common.windows(2).find(|pair| pair[0].0 > pair[1].0);
            assert!(
                swapped.is_none(),
                "{} and {} received events in different orders: {swapped:?}",
                start.by,
                other.by
            );
            compared += common.len();
        }
    }
    assert!(compared > 0, "no two nodes received the same event");
    compared
}
