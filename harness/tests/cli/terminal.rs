//! The program on a real pseudo-terminal of 80 columns.

use std::fs::{File, Permissions};
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};

use queuebench_waiting::DEADLINE;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{ioctl_tiocsctty, setsid};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};

use super::{PROGRAM, text, with_profile};

const COLUMNS: u16 = 80;
const ROWS: u16 = 50;

/// Twice the load that the worker can finish.
const OVERLOAD: &str = r#"
name = "over"
trials = 2
workload = { payload = "256B", consumers = 1 }
consumer = { work = "20ms" }
phase = [{ name = "rush", model = "open", rate = "100/s", duration = "2500ms" }]
[subjects.memory]
"#;

/// Lasts until it is stopped, in trials that end soon.
const ENDLESS: &str = r#"
name = "endless"
trials = 100
workload = { payload = "256B" }
phase = [{ name = "even", model = "open", rate = "100/s", duration = "1s" }]
[subjects.memory]
"#;

const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";
/// Each frame of the table has it once.
const HEADING: &str = "  system  ";

/// A terminal in which `sh` runs a script with job control. The program is its `$0`.
struct Terminal {
    ours: File,
    shell: Child,
    emulator: vt100::Parser,
    columns: u16,
    output: Vec<u8>,
}

impl Terminal {
    fn open(dir: &Path, kind: &str, script: &str) -> Self {
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
        fcntl_setfd(&ours, FdFlags::CLOEXEC).expect("a flag");
        grantpt(&ours).and_then(|()| unlockpt(&ours)).expect("it is ours");
        let name = ptsname(&ours, Vec::new()).expect("a name");
        let theirs = || {
            let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
            rustix::fs::open(&*name, flags, Mode::empty()).expect("it opens")
        };
        let mut shell = Command::new("sh");
        shell.args(["-mc", script, PROGRAM]).current_dir(dir).env_remove("QUEUEBENCH_REQUIRE");
        shell.env("TERM", kind).stdin(theirs()).stdout(theirs()).stderr(theirs());
        set_size(&ours, COLUMNS);
        keep_output_at_signals(&ours);
        let controlling = theirs();
        let take_terminal = move || {
            setsid()?;
            Ok(ioctl_tiocsctty(&controlling)?)
        };
        // SAFETY: the closure only makes two system calls.
        #[expect(unsafe_code, reason = "a session must begin between fork and exec")]
        unsafe {
            shell.pre_exec(take_terminal);
        }
        Self {
            ours: File::from(ours),
            shell: shell.spawn().expect("the shell starts"),
            emulator: vt100::Parser::new(cells(ROWS), cells(COLUMNS), 0),
            columns: COLUMNS,
            output: Vec::new(),
        }
    }

    /// Takes the next piece of output. Returns false once all have closed the other side.
    fn read(&mut self) -> bool {
        let against_a_hang = Timespec::try_from(DEADLINE).expect("a time");
        let ready = poll(&mut [PollFd::new(&self.ours, PollFlags::IN)], Some(&against_a_hang));
        assert_ne!(ready, Ok(0), "nothing more came:\n{}", self.text());
        let mut piece = [0; 4096];
        let length = self.ours.read(&mut piece).unwrap_or(0);
        for byte in &piece[..length] {
            self.output.push(*byte);
            self.emulator.process(&[*byte]);
            // The emulator always wraps. So it is wide while wrapping is off, and then loses what stands out.
            if self.output.ends_with(b"\x1b[?7l") {
                self.emulator.screen_mut().set_size(cells(ROWS), cells(COLUMNS));
            } else if self.output.ends_with(b"\x1b[?7h") {
                self.emulator.screen_mut().set_size(cells(ROWS), cells(self.columns));
            }
        }
        length > 0
    }

    fn text(&self) -> String {
        self.emulator.screen().rows(0, COLUMNS).collect::<Vec<_>>().join("\n")
    }

    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            assert!(self.read(), "it ended early:\n{}", self.text());
        }
    }

    fn wait_for(&mut self, words: &str) {
        self.wait_until(|terminal| terminal.text().contains(words));
    }

    /// Waits until the table was drawn twice more.
    fn wait_for_table(&mut self) {
        let before = self.output.len();
        self.wait_until(|terminal| text(&terminal.output[before..]).matches(HEADING).count() >= 2);
        // A frame may arrive in pieces. In the middle of one, a resize would keep the cursor with another line.
        self.wait_until(|terminal| terminal.output.ends_with(b"\x1b[?7h"));
    }

    fn press(&mut self, keys: &str) {
        self.ours.write_all(keys.as_bytes()).expect("the terminal takes keys");
    }

    /// Like most terminals, it wraps its lines anew, and keeps the cursor with its line.
    fn resize(&mut self, columns: u16) {
        let screen = self.emulator.screen().clone();
        let (cursor_row, cursor_column) = screen.cursor_position();
        let rows = (0..).zip(screen.rows(0, COLUMNS));
        let mut again = String::new();
        for (row, line) in rows.filter(|(row, line)| *row <= cursor_row || !line.is_empty()) {
            let save_cursor = if row == cursor_row { "\x1b7" } else { "" };
            let (before, after) = if cursor_column == 0 { ("", &*line) } else { (&*line, "") };
            let end = if screen.row_wrapped(row) { "" } else { "\r\n" };
            again.extend([before, save_cursor, after, end]);
        }
        self.emulator = vt100::Parser::new(cells(ROWS), cells(columns), 0);
        self.emulator.process(format!("{again}\x1b8").as_bytes());
        self.columns = columns;
        set_size(&self.ours, columns);
    }

    fn echoes(&self) -> bool {
        tcgetattr(&self.ours).expect("it has modes").local_modes.contains(LocalModes::ECHO)
    }

    /// Asserts that no progress is left, and that the user sees what they type.
    #[track_caller]
    fn assert_is_given_back(&self) {
        let screen = self.text();
        // A summary may speak of a backlog too.
        let is_heading = |line: &&str| line.split_whitespace().take(2).eq(["system", "now"]);
        let progress =
            Vec::from_iter(screen.lines().filter(|line| line.contains(" left · ") || is_heading(line)));
        assert!(progress.is_empty(), "{progress:?} is left on:\n{screen}");
        assert!(self.echoes(), "echo is off on:\n{screen}");
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The kernel then hangs up on a job that a failed test has left.
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

fn cells(count: u16) -> std::num::NonZeroU16 {
    count.try_into().expect("a terminal has a size")
}

/// At Ctrl-C and Ctrl-Z, the kernel would drop what a slow test has not read yet, which may be half a frame.
fn keep_output_at_signals(terminal: impl AsFd) {
    let mut modes = tcgetattr(&terminal).expect("it has modes");
    modes.local_modes.insert(LocalModes::NOFLSH);
    tcsetattr(&terminal, OptionalActions::Now, &modes).expect("it takes them");
}

fn set_size(terminal: impl AsFd, columns: u16) {
    tcsetwinsize(terminal, Winsize { ws_row: ROWS, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })
        .expect("a size");
}

/// All that `script` writes to a terminal. The program is its `$0`.
pub(crate) fn output_on_terminal(dir: &Path, script: &str) -> String {
    let mut terminal = Terminal::open(dir, "dumb", script);
    while terminal.read() {}
    text(&terminal.output)
}

/// What the terminal showed after each piece of output, and at the end.
fn screens(dir: &Path, kind: &str) -> Vec<String> {
    let mut terminal = Terminal::open(dir, kind, r#""$0" run quick.toml"#);
    let mut screens = Vec::new();
    while terminal.read() {
        screens.push(terminal.text());
    }
    assert!(terminal.shell.wait().expect("it ends").success(), "{}", terminal.text());
    assert!(terminal.echoes());
    screens
}

#[test]
fn a_table_shows_the_latency_that_is_judged_and_gives_way_to_the_answer() {
    let dir = with_profile(OVERLOAD);
    let screens = screens(dir.path(), "xterm");
    let rows =
        || screens.iter().filter_map(|screen| screen.lines().find(|line| line.starts_with("  memory ")));
    let shows_overload = |row: &str| match row.split_whitespace().collect::<Vec<_>>()[..] {
        [_, rate, p95, unit, backlog, ..] if rate.ends_with("/s") => {
            (unit == "s" || p95.parse::<f64>().unwrap() > 500.0 && unit == "ms")
                && backlog.parse::<u32>().unwrap() > 50
        }
        _ => false,
    };
    assert!(rows().any(shows_overload), "{:#?}", Vec::from_iter(rows()));
    assert!(screens.iter().any(|screen| screen.contains("p95 at 100/s") && screen.contains("trial 2: rush")));
    assert!(screens.iter().all(|screen| screen.matches("Ctrl-C keeps what was measured").count() <= 2));

    let last = screens.last().unwrap();
    assert!(last.contains("report: ") && !last.contains(" left") && !last.contains("trial 1"), "{last}");
    let log = std::fs::read_to_string(dir.path().join("reports/runs/latest/log.txt")).unwrap();
    assert!(log.contains("memory, trial 1: rush end-to-end p95"), "{log}");
}

#[test]
fn a_terminal_that_cannot_move_its_cursor_gets_lines() {
    let dir = with_profile(&OVERLOAD.replace("2500ms", "100ms").replace("trials = 2", "trials = 1"));
    let screens = screens(dir.path(), "dumb");
    assert!(screens.last().unwrap().contains("memory, trial 1: rush"), "{screens:?}");
}

#[test]
fn the_table_survives_enter_and_a_resize() {
    let dir = with_profile(ENDLESS);
    let mut terminal = Terminal::open(
        dir.path(),
        "xterm",
        r#"echo earlier; "$0" run quick.toml --trials 1 --duration 1h; echo "ended $?""#,
    );
    terminal.wait_for("trial 1: even");
    let assert_one_table = |terminal: &mut Terminal, after: &str| {
        terminal.wait_for_table();
        let screen = terminal.text();
        assert!(screen.matches(" left · ").count() <= 1, "after {after}:\n{screen}");
        assert!(
            screen.starts_with("earlier") && screen.contains("queuebench's delay"),
            "after {after}:\n{screen}"
        );
    };
    terminal.press(&"\r".repeat(10));
    assert_one_table(&mut terminal, "Enter");
    for columns in [30, COLUMNS] {
        terminal.resize(columns);
        assert_one_table(&mut terminal, &format!("a resize to {columns}"));
    }
    terminal.press(CTRL_C);
    terminal.wait_for("ended 130");
    terminal.assert_is_given_back();
}

#[test]
fn a_suspended_run_gives_the_terminal_back_and_goes_on_in_the_background() {
    let dir = with_profile(ENDLESS);
    let script =
        r#"trap : INT; "$0" run quick.toml; echo suspended; read _; bg; read _; fg; echo "ended $?""#;
    let mut terminal = Terminal::open(dir.path(), "xterm", script);
    terminal.wait_for("trial 1: even");
    terminal.press(CTRL_Z);
    terminal.wait_for("suspended");
    terminal.assert_is_given_back();

    terminal.press("\r");
    terminal.wait_for("even end-to-end p95");
    terminal.assert_is_given_back();

    terminal.press("\r");
    terminal.wait_for_table();
    assert!(!terminal.echoes() && terminal.text().contains("suspended"), "{}", terminal.text());
    // The second one ends the process at once.
    terminal.press(CTRL_C);
    terminal.wait_for("stopping");
    terminal.press(CTRL_C);
    terminal.wait_for("ended 130");
    terminal.assert_is_given_back();
}

#[test]
fn a_run_that_begins_in_the_background_gets_lines_and_an_error_leaves_the_terminal_as_it_was() {
    let dir = with_profile(&OVERLOAD.replace("2500ms", "100ms"));
    let script = r#""$0" run quick.toml --trials 1 & wait $!; echo "ended $?"; read _
        PATH=$PWD "$0" compare queues --backends nats --via native --profile smoke --trials 1"#;
    // It tells its version, and ends.
    let server = dir.path().join("nats-server");
    std::fs::write(&server, "#!/bin/sh\necho nats-server: v2.15.2\n").unwrap();
    std::fs::set_permissions(&server, Permissions::from_mode(0o755)).unwrap();
    let mut terminal = Terminal::open(dir.path(), "xterm", script);
    terminal.wait_for("ended 0");
    let output = text(&terminal.output);
    assert!(output.contains("memory, trial 1: rush") && !output.contains('\x1b'), "{output}");

    terminal.press("\r");
    while terminal.read() {}
    assert!(terminal.text().contains("✗ starting nats"), "{}", terminal.text());
    terminal.assert_is_given_back();
}
