//! One simulated machine: a runtime with a paused clock, which runs only during its turn.

use std::{
    cell::{Cell, RefCell},
    io,
    pin::Pin,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use queuebench_raft::host::{self, Connecting, Host, Port, Storage};
use tokio::runtime::{Builder, Runtime};
use tracing::{Dispatch, dispatcher};

use crate::sockets::Sockets;

/// The simulated time of one turn. Shorter turns cost more work while the machines are idle.
const TURN: Duration = Duration::from_millis(5);

/// It has no driver for sockets, so a real one fails the test.
pub(crate) fn paused_runtime(log: &Dispatch) -> Runtime {
    let log = log.clone();
    // Hooks run on threads of their own, which log in this way until they end.
    let keep_log = move || std::mem::forget(dispatcher::set_default(&log));
    let runtime =
        Builder::new_current_thread().enable_time().start_paused(true).on_thread_start(keep_log).build();
    runtime.expect("a runtime without threads and sockets")
}

/// The machine as its nodes see it.
struct Devices {
    machine: usize,
    sockets: Arc<Sockets>,
    storages: RefCell<Vec<Storage>>,
}

impl Host for Devices {
    fn listen(&self, port: u16) -> io::Result<Box<dyn Port>> {
        Ok(Box::new(self.sockets.listen(self.machine, port)?))
    }

    fn connect(&self, port: u16) -> Connecting {
        self.sockets.connect(self.machine, port)
    }

    fn attach(&self, storage: Storage) {
        self.storages.borrow_mut().push(storage);
    }
}

pub(crate) struct Machine {
    runtime: Runtime,
    devices: Rc<Devices>,
    log: Dispatch,
    /// How far its clock is behind, because it has missed turns.
    missed: Cell<Duration>,
}

impl Machine {
    pub(crate) fn new(number: usize, runtime: Runtime, sockets: Arc<Sockets>, log: Dispatch) -> Self {
        let devices = Rc::new(Devices { machine: number, sockets, storages: RefCell::default() });
        Self { runtime, devices, log, missed: Cell::default() }
    }

    /// Runs `main` and all tasks for one turn, and returns whether `main` has ended.
    pub(crate) fn take_turn(&self, main: Pin<&mut dyn Future<Output = ()>>) -> bool {
        let _log = dispatcher::set_default(&self.log);
        host::set(Some(self.devices.clone()));
        let missed = self.missed.take();
        let has_ended = self.runtime.block_on(async {
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tokio::time::timeout(TURN, main).await.is_ok()
        });
        // The clock would not wait for the threads that write the logs.
        for storage in self.devices.storages.borrow().iter() {
            storage.flush();
        }
        has_ended
    }

    pub(crate) fn miss_turn(&self) {
        self.missed.set(self.missed.get() + TURN);
    }

    /// Ends `main` and all tasks where they are. Their connections close, and their data directories are free.
    pub(crate) fn halt<T>(self, main: T) {
        {
            let _context = self.runtime.enter();
            drop(main);
        }
        // Dropping a runtime waits for its blocking tasks, which the caller's own runtime forbids on this thread.
        let runtime = self.runtime;
        std::thread::spawn(move || drop(runtime)).join().expect("the tasks are dropped");
        for storage in self.devices.storages.take() {
            storage.release();
        }
    }
}
