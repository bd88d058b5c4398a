//! No event out of order: checks the events that each node's hooks received, from the process logs.

use std::{collections::HashMap, path::Path};

use crate::processes::{Process, STARTED};

/// Events of one start of one node, in the order in which they were delivered.
struct EventLog {
    by: String,
    events: Vec<String>,
}

/// What `clusternode` writes of an event that came out of the log: the same line on every node.
fn event(line: &str) -> Option<&str> {
    let (_, told) = line.split_once("cluster::program: ")?;
    told.contains(" at=").then_some(told)
}

/// Checks that no start of any node was told an event twice, and no two starts of any were told events in
/// different order. (One that was killed may be told its last moments again when it is started: that is another
/// start.) Returns how many events were compared with another node's.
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
    for told in &starts {
        let places: HashMap<_, _> = told.events.iter().zip(0..).collect();
        assert_eq!(places.len(), told.events.len(), "{} was told something twice", told.by);
        for other in starts.iter().filter(|other| other.by != told.by) {
            let common: Vec<(usize, &String)> =
                other.events.iter().filter_map(|event| Some((*places.get(event)?, event))).collect();
            let swapped = common.windows(2).find(|pair| pair[0].0 > pair[1].0);
            assert!(
                swapped.is_none(),
                "{} and {} were told in different order: {swapped:?}",
                told.by,
                other.by
            );
            compared += common.len();
        }
    }
    assert!(compared > 0, "no two nodes were told of the same event");
    compared
}
