//! Keeps processes from outliving the one that started them.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use procfs::process::{LimitValue, all_processes};
use rustix::process::{Resource, Rlimit, Signal, setrlimit};

use crate::process::Process;

/// Has this process killed when its parent dies. On Linux, the end of the parent's *thread* counts.
///
/// # Errors
/// When the system refuses.
pub fn die_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// The command for another's program that must die with this process. Give it a process group of its own, and its child
/// a [`Tether`]. On Linux, this needs `setpriv`, and the end of the *thread* that starts it counts.
pub fn tethered_command(program: &Path) -> Command {
    static HAS_SETPRIV: OnceLock<bool> = OnceLock::new();
    let through_setpriv = |program: &Path| {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(program);
        command
    };
    let has_setpriv = *HAS_SETPRIV.get_or_init(|| {
        let mut probe = through_setpriv(Path::new("true"));
        let status = probe.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
        status.is_ok_and(|status| status.success())
    });
    if has_setpriv { through_setpriv(program) } else { Command::new(program) }
}

/// Ties the child of a [`tethered_command`] to this process.
#[derive(Debug)]
pub struct Tether;

impl Tether {
    /// # Errors
    /// When no further process can be started.
    pub fn to(_child: &Child) -> io::Result<Self> {
        Ok(Self)
    }

    /// Call it before the child is reaped, since another process may then get its id.
    pub fn release(self) {}
}

/// A number that all descendants inherit as their limit on file locks, which Linux does not enforce. Unlike a parent, a
/// session or a variable, a daemon keeps it. So it finds the orphans of a command that has exited.
#[derive(Clone, Copy, Debug)]
pub struct Mark(u64);

impl Mark {
    /// Marks the process of `command`, unless its hard limit is lower. The process also adopts its orphans, as it would in
    /// a container. So a daemon stays among its descendants.
    pub fn put_on(command: &mut Command, random: u64) -> Self {
        let number = (1 << 62) | (random >> 2);
        let adopt = move || {
            let _ = setrlimit(Resource::Locks, Rlimit { current: Some(number), maximum: None });
            Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?)
        };
        // SAFETY: `adopt` makes three system calls. It neither allocates nor takes a lock.
        #[expect(unsafe_code, reason = "the flag must be set between fork and exec")]
        unsafe {
            command.pre_exec(adopt);
        }
        Self(number)
    }

    /// Reads every process of the machine.
    pub fn living_bearers(self) -> Vec<Process> {
        let has_it = |process: &procfs::process::Process| {
            let limit = process.limits().map(|it| it.max_file_locks.soft_limit);
            matches!(limit, Ok(LimitValue::Value(value)) if value == self.0)
        };
        let bearers = all_processes().into_iter().flatten().flatten().filter(has_it);
        bearers.filter_map(|it| Some(super::of_stat(&it.stat().ok()?))).filter(|it| !it.has_ended).collect()
    }
}
