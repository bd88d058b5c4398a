//! What both sides must do, and how closely they agree.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use queuebench_waiting::block_until;
use rustix::process::{Pid, Signal, kill_process};

use crate::clock::thread_cpu;

/// Starts a shell, and returns the first line that it prints. The shell ends when its input closes.
fn shell(script: &str) -> (Child, String) {
    let mut command = Command::new("sh");
    command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
    let mut child = command.spawn().unwrap();
    let line = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    (child, line)
}

macro_rules! tests_of_a_side {
    ($side:ident) => {
        mod $side {
            use super::*;
            use crate::$side::{cpu, process};

            #[test]
            fn a_process_is_seen_with_its_child_while_it_runs_and_stops_and_not_after_its_end() {
                let script = "sh -c 'echo $$; read line'; true";
                let (mut child, line) = shell(script);
                let family = [child.id().cast_signed(), line.parse().unwrap()];
                assert_eq!(process::descendants(family[0]), family);
                let parents = Vec::from_iter(process::of_each(&family).iter().map(|it| it.parent));
                assert_eq!(parents, [crate::process::own_pid(), family[0]]);
                assert_eq!(process::command(family[0]), ["sh", "-c", script]);
                assert!(process::open_files(&family) >= Some(6));
                assert!(!process::runs_this_program(family[0]) && process::runs_this_program(parents[0]));

                assert!(!process::is_stopped(family[0]));
                kill_process(Pid::from_child(&child), Signal::STOP).unwrap();
                block_until("it stops", || process::is_stopped(family[0]));
                kill_process(Pid::from_child(&child), Signal::CONT).unwrap();

                child.wait().unwrap();
                assert!(process::of_each(&family).is_empty() && process::open_files(&family).is_none());
            }

            #[test]
            fn a_watched_thread_is_listed_with_its_cpu_time_until_it_ends() {
                let name = concat!("busy-", stringify!($side));
                let listed = move || cpu::threads().unwrap().into_iter().find(|thread| thread.name == name);
                let work = move || {
                    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                    cpu::watch_this_thread(&runtime);
                    runtime.block_on(async {
                        // Linux may skip a thread in its list while another one ends.
                        while listed().is_none_or(|thread| thread.cpu < Duration::from_millis(100)) {
                            assert!(thread_cpu() < Duration::from_secs(5), "the list is stale");
                            tokio::task::yield_now().await;
                        }
                    });
                    assert!(thread_cpu() >= Duration::from_millis(90), "the list runs ahead");
                };
                std::thread::Builder::new().name(name.to_owned()).spawn(work).unwrap().join().unwrap();
                block_until("it leaves the list", || listed().is_none());
            }
        }
    };
}

tests_of_a_side!(portable);
#[cfg(target_os = "linux")]
tests_of_a_side!(linux);

#[cfg(target_os = "linux")]
#[test]
fn both_sides_read_the_same_cpu_time_and_memory() {
    let (mut child, _) = shell("i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done; echo done; read line");
    let pid = [child.id().cast_signed()];
    let (linux, portable) =
        (crate::linux::process::of_each(&pid)[0], crate::portable::process::of_each(&pid)[0]);
    child.wait().unwrap();
    // The portable side has whole ticks of user time and of system time.
    assert!(!linux.cpu.is_zero() && linux.cpu.abs_diff(portable.cpu) <= Duration::from_millis(20));
    // Linux's two files count the pages of the last moments differently.
    assert!(linux.resident_bytes.abs_diff(portable.resident_bytes) < 1 << 20, "{linux:?} {portable:?}");
}
