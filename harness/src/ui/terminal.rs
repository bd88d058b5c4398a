//! Keeps the progress of our command at the bottom of a terminal, whatever its user types or resizes.
//!
//! The cursor waits on the first line of the progress, and each frame replaces all from there on. Counting lines back
//! from the end would fail after a resize, because some terminals wrap their lines anew and others cut them. Echo is off
//! exactly while progress is shown, so that Enter cannot move the cursor. What the user types stays there for the shell.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::sync::{OnceLock, mpsc};

use indicatif::TermLike;
use parking_lot::Mutex;
use rustix::process::{Signal, getpgrp, getpid, getsid, kill_process};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{self, SignalKind};

use super::table::cut;

/// The width that indicatif is told. No line reaches it, so indicatif wraps none.
const FRAME_WIDTH: u16 = 2048;
/// For a terminal that does not know its size.
const USUAL_COLUMNS: u16 = 80;
const USUAL_ROWS: u16 = 24;

const ERASE_LINE: &str = "\x1b[2K";
const ERASE_BELOW: &str = "\x1b[J";
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// Set by the first [`Frames::open`]. It holds `None` if the signals cannot be caught.
static TERMINAL: OnceLock<Option<Mutex<Terminal>>> = OnceLock::new();

#[derive(Debug, Default)]
struct Terminal {
    /// The latest frame.
    lines: Vec<String>,
    is_shown: bool,
    has_turned_echo_off: bool,
    /// From Ctrl-Z until the process continues.
    is_suspended: bool,
    is_closed: bool,
}

impl Terminal {
    fn draw(&mut self) {
        if self.lines.is_empty() || self.is_suspended || self.is_closed || is_in_background() {
            self.leave();
            return;
        }
        // A shell may have turned it on while the process was stopped.
        self.has_turned_echo_off |= set_echo(false);
        let (columns, rows) = size();
        let shown = &self.lines[..self.lines.len().min(rows.max(2) - 1)];
        // A wide character, or a resize at this very moment, must not add a row.
        let mut text = format!("\r{WRAP_OFF}");
        for line in shown {
            let _ = write!(text, "{ERASE_LINE}{}\r\n", cut(line, columns));
        }
        let _ = write!(text, "{ERASE_BELOW}\x1b[{}A{WRAP_ON}", shown.len());
        send(&text);
        self.is_shown = true;
    }

    fn erase(&mut self) {
        if std::mem::take(&mut self.is_shown) && !is_in_background() {
            send(&format!("\r{ERASE_BELOW}"));
        }
    }

    /// Leaves the terminal as it was. In the background, it belongs to the shell, which has set its own modes.
    fn leave(&mut self) {
        self.erase();
        if self.has_turned_echo_off && !is_in_background() {
            set_echo(true);
            self.has_turned_echo_off = false;
        }
    }
}

fn terminal() -> Option<&'static Mutex<Terminal>> {
    TERMINAL.get()?.as_ref()
}

fn redraw_after(change: impl FnOnce(&mut Terminal)) {
    if let Some(terminal) = terminal() {
        let mut terminal = terminal.lock();
        change(&mut terminal);
        terminal.draw();
    }
}

/// Ignores errors: the terminal may be gone.
fn send(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

/// Columns and rows.
pub(super) fn size() -> (usize, usize) {
    match tcgetwinsize(io::stderr()) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col.into(), size.ws_row.into()),
        _ => (USUAL_COLUMNS.into(), USUAL_ROWS.into()),
    }
}

/// Whether another job has the terminal.
pub(super) fn is_in_background() -> bool {
    tcgetpgrp(io::stderr()).is_ok_and(|group| group != getpgrp())
}

/// Returns whether it changed the mode. Only the job in the foreground may: the kernel would stop any other.
fn set_echo(is_on: bool) -> bool {
    let Ok(mut modes) = tcgetattr(io::stderr()) else { return false };
    if modes.local_modes.contains(LocalModes::ECHO) == is_on || tcgetpgrp(io::stderr()) != Ok(getpgrp()) {
        return false;
    }
    modes.local_modes.set(LocalModes::ECHO, is_on);
    tcsetattr(io::stderr(), OptionalActions::Now, &modes).is_ok()
}

/// Runs `print` while no progress is on the terminal. The next frame would overwrite a line that is printed otherwise.
pub(super) fn above<T>(print: impl FnOnce() -> T) -> T {
    let Some(terminal) = terminal() else { return print() };
    let mut terminal = terminal.lock();
    terminal.erase();
    let printed = print();
    terminal.draw();
    printed
}

/// Gives the terminal back for good.
pub(crate) fn close() {
    redraw_after(|terminal| terminal.is_closed = true);
}

/// Calls [`close`] when it is dropped. After a panic, indicatif draws nothing more, not even an empty frame.
#[derive(Debug)]
pub(crate) struct CloseOnDrop;

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        close();
    }
}

/// Standard error, above the progress.
#[derive(Debug)]
pub(crate) struct Stderr;

impl io::Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        above(|| io::stderr().write_all(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The signals by which a terminal and its shell talk to a job.
struct Signals {
    resized: unix::Signal,
    continued: unix::Signal,
    /// `None` if no shell could continue us. The kernel then ignores Ctrl-Z, as under `ssh -t` or `docker run -it`.
    suspend: Option<unix::Signal>,
}

impl Signals {
    fn catch() -> io::Result<Self> {
        let catch = |signal: Signal| unix::signal(SignalKind::from_raw(signal.as_raw()));
        let is_job = getsid(None).is_ok_and(|session| session != getpgrp());
        Ok(Self {
            resized: catch(Signal::WINCH)?,
            continued: catch(Signal::CONT)?,
            suspend: if is_job { Some(catch(Signal::TSTP)?) } else { None },
        })
    }

    async fn follow(mut self) {
        loop {
            tokio::select! {
                biased;
                _ = self.continued.recv() => redraw_after(|terminal| terminal.is_suspended = false),
                Some(()) = async { self.suspend.as_mut()?.recv().await } => {
                    redraw_after(|terminal| terminal.is_suspended = true);
                    let _ = kill_process(getpid(), Signal::STOP);
                }
                _ = self.resized.recv() => redraw_after(|_| {}),
            }
        }
    }
}

/// Returns whether it began. A signal stays caught for the life of the process, so the thread lives as long. On the
/// command's runtime, Ctrl-Z would do nothing while that is busy or gone.
fn follow_signals() -> bool {
    let (began, has_begun) = mpsc::channel();
    let follow = move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
        runtime.block_on(async {
            if let Ok(signals) = Signals::catch() {
                let _ = began.send(());
                signals.follow().await;
            }
        });
    };
    std::thread::Builder::new().name("terminal".to_owned()).spawn(follow).is_ok() && has_begun.recv().is_ok()
}

/// What indicatif draws on. It collects the lines of a frame, and ignores how indicatif would move the cursor.
#[derive(Debug, Default)]
pub(super) struct Frames {
    next: Mutex<String>,
}

impl Frames {
    /// `None` if the signals cannot be caught. The caller must catch those that end the process.
    pub(super) fn open() -> Option<Self> {
        let terminal = TERMINAL.get_or_init(|| if follow_signals() { Some(Mutex::default()) } else { None });
        if terminal.is_some() { Some(Self::default()) } else { None }
    }
}

impl TermLike for Frames {
    fn width(&self) -> u16 {
        FRAME_WIDTH
    }

    fn height(&self) -> u16 {
        u16::MAX
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn write_line(&self, line: &str) -> io::Result<()> {
        let _ = writeln!(self.next.lock(), "{line}");
        Ok(())
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        // indicatif also ends a line by filling it with spaces.
        let is_filler = text.len() > usize::from(FRAME_WIDTH / 2) && text.bytes().all(|byte| byte == b' ');
        self.next.lock().push_str(if is_filler { "\n" } else { text });
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let frame = std::mem::take(&mut *self.next.lock());
        redraw_after(|terminal| terminal.lines = frame.lines().map(str::to_owned).collect());
        Ok(())
    }
}
