//! Finds the processes that a server has started.

use std::fs;
use std::path::Path;

use crate::common::process::{tree, tree_among};

/// How often a list of children is read while it keeps changing.
const READS_MAX: usize = 8;

/// `root` and all its descendants, as the system shows them now.
pub fn descendants(root: i32) -> Vec<i32> {
    // A trial with faults asks for each server several times a second, so avoid reading every process of the machine.
    // Only kernels with `CONFIG_PROC_CHILDREN` list children.
    if Path::new("/proc/thread-self/children").exists() {
        tree(root, children)
    } else {
        among_all_processes(root)
    }
}

/// The kernel may skip a child when another one ends during the read, so this reads until two reads agree.
fn children(parent: i32) -> Vec<i32> {
    let mut last = read_children(parent);
    for _ in 1..READS_MAX {
        let again = read_children(parent);
        if again == last {
            break;
        }
        last = again;
    }
    last
}

/// Each thread lists the children that it has started.
fn read_children(parent: i32) -> Vec<i32> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten() {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        found.extend(list.split_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
    }
    found
}

fn among_all_processes(root: i32) -> Vec<i32> {
    let parents: Vec<(i32, i32)> = procfs::process::all_processes()
        .into_iter()
        .flatten()
        .filter_map(|process| process.ok()?.stat().ok())
        .map(|stat| (stat.pid, stat.ppid))
        .collect();
    tree_among(root, &parents)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn both_ways_find_children_of_any_thread_and_their_children() {
        // The inner shell prints its pid. Both end when their input closes.
        let mut command = Command::new("sh");
        command.args(["-c", "sh -c 'echo $$; read line'; true"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let (started, shell) = std::sync::mpsc::channel();
        let (_stay, leave) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || {
            started.send(command.spawn().unwrap()).unwrap();
            let _ = leave.recv();
        });
        let mut shell = shell.recv().unwrap();
        let line = BufReader::new(shell.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let family = [shell.id().cast_signed(), line.parse().unwrap()];

        for find in [descendants, among_all_processes] {
            assert_eq!(find(family[0]), family);
            let ours = find(std::process::id().cast_signed());
            assert!(family.iter().all(|pid| ours.contains(pid)), "{family:?} in {ours:?}");
        }
        shell.wait().unwrap();
        assert_eq!(descendants(family[0]), [family[0]]);
    }
}
