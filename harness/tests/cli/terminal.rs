//! The program on a real pseudo-terminal of 80 columns.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::{command, with_profile};

const COLUMNS: u16 = 80;

/// Twice the load that the worker can finish.
const OVERLOAD: &str = r#"
name = "over"
trials = 2
workload = { payload = "256B", consumers = 1 }
consumer = { work = "20ms" }
phase = [{ name = "rush", model = "open", rate = "100/s", duration = "2500ms" }]
[subjects.memory]
"#;

/// What the terminal showed after each piece of output, and at the end.
fn screens(dir: &Path, arguments: &[&str], kind: &str) -> Vec<String> {
    let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).expect("a terminal");
    grantpt(&ours).and_then(|()| unlockpt(&ours)).expect("it is ours");
    tcsetwinsize(&ours, Winsize { ws_row: 50, ws_col: COLUMNS, ws_xpixel: 0, ws_ypixel: 0 }).expect("a size");
    let name = ptsname(&ours, Vec::new()).expect("a name");
    let theirs = || {
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        rustix::fs::open(&*name, flags, Mode::empty()).expect("it opens")
    };
    let mut program = command(dir, arguments);
    program.env("TERM", kind).stdin(Stdio::null()).stdout(theirs()).stderr(theirs());
    let mut running = program.spawn().expect("the program starts");
    drop(program);

    let mut terminal = vt100::Parser::new(50, COLUMNS, 0);
    let mut output = File::from(ours);
    let mut screens = Vec::new();
    let mut piece = [0; 4096];
    // The read fails once the program has closed its side.
    while let Ok(length @ 1..) = output.read(&mut piece) {
        terminal.process(&piece[..length]);
        screens.push(terminal.screen().rows(0, COLUMNS).collect::<Vec<_>>().join("\n"));
    }
    assert!(running.wait().expect("it ends").success(), "{}", terminal.screen().contents());
    screens
}

#[test]
fn a_table_shows_the_latency_that_is_judged_and_gives_way_to_the_answer() {
    let dir = with_profile(OVERLOAD);
    let screens = screens(dir.path(), &["run", "quick.toml"], "xterm");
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
    let dir = with_profile(&OVERLOAD.replace("2500ms", "100ms"));
    let screens = screens(dir.path(), &["run", "quick.toml"], "dumb");
    assert!(screens.last().unwrap().contains("memory, trial 1: rush"), "{screens:?}");
}
