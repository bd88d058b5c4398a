//! Stops a command that runs on another machine, if its runner is killed together with its children, as when a CI
//! cancels a job.
//!
//! The other machine then sees only a stream that ends, as it does when a network breaks. So a shell that is no
//! descendant of the runner waits for the runner's end, and logs in anew to stop the run. If that shell is killed too,
//! the run stops after its `--runner-timeout`.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{ChildStdin, Command, Stdio};

/// Dropping it ends the shell, which then does nothing.
pub(super) struct Watchdog(ChildStdin);

impl Watchdog {
    /// Starts a shell that runs this program with `arguments`, which stop the run, if this process ends without
    /// dropping the watchdog. Returns `None` if the shell cannot be started.
    pub(super) fn start(arguments: &[String]) -> Option<Self> {
        let mut shell = Command::new("/bin/sh");
        // The outer shell leaves an inner one in the background, and ends. That one runs its arguments if its input
        // ends without a line.
        shell.args(["-c", r#"exec 3<&0; (read -r line <&3 || exec "$0" "$@") &"#]);
        shell.arg(std::env::current_exe().ok()?).args(arguments).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut outer = shell.spawn().ok()?;
        let input = outer.stdin.take();
        outer.wait().ok()?;
        input.map(Self)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // A line tells the shell to end without stopping the run. The write fails if the shell was killed.
        let _ = self.0.write_all(b"\n");
    }
}
