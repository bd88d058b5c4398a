//! A program on a machine of its own, and the signals that it may get.

use std::{
    cell::{Cell, RefCell},
    error::Error,
    fmt,
    fs::File,
    rc::{Rc, Weak},
    sync::Arc,
};

use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio_util::sync::CancellationToken;
use tracing::Dispatch;

use crate::machine::{Machine, paused_runtime};

/// All processes of a simulation.
#[derive(Default)]
pub(crate) struct Processes(RefCell<Vec<Weak<State>>>);

impl Processes {
    pub(crate) fn take_turns(&self) {
        self.0.borrow_mut().retain(|process| process.strong_count() > 0);
        for process in self.0.borrow().iter().filter_map(Weak::upgrade) {
            process.take_turn();
        }
    }
}

struct State {
    running: RefCell<Option<(Machine, LocalBoxFuture<'static, ()>)>>,
    is_paused: Cell<bool>,
}

impl State {
    fn take_turn(&self) {
        let has_ended = match &mut *self.running.borrow_mut() {
            Some((machine, _)) if self.is_paused.get() => {
                machine.miss_turn();
                false
            }
            Some((machine, main)) => machine.take_turn(main.as_mut()),
            None => false,
        };
        if has_ended {
            self.halt();
        }
    }

    fn halt(&self) {
        if let Some((machine, main)) = self.running.take() {
            machine.halt(main);
        }
    }
}

/// A simulated process. Dropping it is SIGKILL, except that its log has written all that was queued.
pub struct Process {
    state: Rc<State>,
    stop: CancellationToken,
    has_succeeded: Rc<Cell<Option<bool>>>,
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").field("has_succeeded", &self.has_succeeded()).finish_non_exhaustive()
    }
}

impl Process {
    /// Starts `program` on a machine other than [`crate::TESTER`]. Its argument ends when the process is asked to stop. It
    /// logs to `log` what `filter` says, in the syntax of `RUST_LOG`.
    pub fn start(
        machine: usize,
        log: File,
        filter: &str,
        program: impl FnOnce(BoxFuture<'static, ()>) -> LocalBoxFuture<'static, Result<(), Box<dyn Error>>>,
    ) -> Self {
        let world = crate::world();
        let log =
            tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(Arc::new(log));
        let log = Dispatch::new(log.finish());
        let machine = Machine::new(machine, paused_runtime(&log), world.sockets.clone(), log);
        let stop = CancellationToken::new();
        let program = program(Box::pin(stop.clone().cancelled_owned()));
        let has_succeeded = Rc::new(Cell::new(None));
        let exit = has_succeeded.clone();
        let main: LocalBoxFuture<'static, ()> = Box::pin(async move {
            let outcome = program.await;
            if let Err(error) = &outcome {
                tracing::error!(error = queuebench_raft::program::reason(&**error), "this node exits");
            }
            exit.set(Some(outcome.is_ok()));
        });
        let state =
            Rc::new(State { running: RefCell::new(Some((machine, main))), is_paused: Cell::new(false) });
        world.processes.0.borrow_mut().push(Rc::downgrade(&state));
        Self { state, stop, has_succeeded }
    }

    /// As SIGTERM.
    pub fn terminate(&self) {
        self.stop.cancel();
    }

    /// As SIGSTOP: its connections stay open, new ones wait, and its clock goes on.
    pub fn pause(&self) {
        self.state.is_paused.set(true);
    }

    /// As SIGCONT.
    pub fn resume(&self) {
        self.state.is_paused.set(false);
    }

    /// Whether its program returned without an error. `None` while it runs.
    pub fn has_succeeded(&self) -> Option<bool> {
        self.has_succeeded.get()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.state.halt();
    }
}
