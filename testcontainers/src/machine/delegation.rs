//! Lets the cgroup of this process have children with memory limits, for as long as a server needs one.
//!
//! In version 2, a group can pass a controller on only while it has no processes itself. So ours move into a child
//! group, and back at the end.

use std::{fs, io};

use parking_lot::Mutex;
use queuebench_os::process::{self, descendants};

use crate::machine::Cgroup;

const PROCESSES: &str = "cgroup.procs";
const PASSED_ON: &str = "cgroup.subtree_control";
/// A process may fork while the others move.
const MOVES_MAX: usize = 10;

/// The group that this process has left, and how many [`Parent`]s need it empty.
static VACATED: Mutex<Option<(Cgroup, usize)>> = Mutex::new(None);

/// The group in which this process began. While this lives, its children can limit memory.
#[derive(Debug)]
pub(super) struct Parent {
    pub(super) group: Cgroup,
    is_vacated: bool,
}

impl Parent {
    pub(super) fn prepare() -> io::Result<Self> {
        let mut vacated = VACATED.lock();
        if let Some((group, users)) = &mut *vacated {
            *users += 1;
            return Ok(Self { group: group.clone(), is_vacated: true });
        }
        let lists_memory =
            |group: &Cgroup, file| group.read(file).split_whitespace().any(|it| it == "memory");
        let own = Cgroup::own("memory").into_iter().next();
        let group = own
            .filter(|group| !group.is_v2 || lists_memory(group, "cgroup.controllers"))
            .ok_or_else(|| io::Error::other("the run's cgroup has no memory controller"))?;
        let is_vacated = group.is_v2 && !lists_memory(&group, PASSED_ON);
        if is_vacated {
            vacate(&group)?;
            *vacated = Some((group.clone(), 1));
        }
        Ok(Self { group, is_vacated })
    }
}

impl Drop for Parent {
    fn drop(&mut self) {
        let mut vacated = VACATED.lock();
        let Some((_, users)) = vacated.as_mut().filter(|_| self.is_vacated) else { return };
        *users -= 1;
        if *users == 0 {
            *vacated = None;
            restore(&self.group);
        }
    }
}

fn leaf(group: &Cgroup) -> Cgroup {
    group.child(&format!("queuebench-{}", std::process::id()))
}

fn vacate(group: &Cgroup) -> io::Result<()> {
    // Our ancestors in the group started the run, as `cargo test` does.
    let own = process::own_pid();
    let parent_of = |pid: &i32| Some(process::by_pid(*pid)?.parent);
    let members = group.pids();
    let ours: Vec<_> = std::iter::successors(Some(own), parent_of).chain(descendants(own)).collect();
    if members.iter().any(|pid| !ours.contains(pid) && parent_of(pid).is_some()) {
        return Err(io::Error::other("the run shares its cgroup with other programs"));
    }
    fs::create_dir_all(leaf(group).folder)?;
    move_all(group, &leaf(group));
    group.write(PASSED_ON, "+memory").inspect_err(|_| restore(group))
}

/// Whatever fails here leaves the processes under the limits that they began with.
fn restore(group: &Cgroup) {
    let _ = group.write(PASSED_ON, "-memory");
    move_all(&leaf(group), group);
    let _ = fs::remove_dir(leaf(group).folder);
}

/// A process that stays makes the caller's next step fail.
fn move_all(from: &Cgroup, to: &Cgroup) {
    for pid in (0..MOVES_MAX).flat_map(|_| from.pids()) {
        let _ = to.write(PROCESSES, &pid.to_string());
    }
}
