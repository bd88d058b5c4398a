//! Runs the real store and the real cluster on simulated time and a simulated network, so that no test of a fault depends
//! on the speed of the machine.
//!
//! [`simulate`] runs a test on the machine [`TESTER`]. The nodes that it starts itself run there too. A [`Process`] runs on
//! another machine, and can be killed and paused. Each machine is a runtime with a paused clock, and they take turns on one
//! thread. So work takes no time, and a message to another machine or a flush of a log takes up to one turn of 5 ms.
//!
//! Files and the wall clock are real. The members' random timeouts follow no seed. There is no TLS, and a port has no limits
//! on its connections. A disk or a hook that blocks stops the whole simulation.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use tracing::{Dispatch, subscriber::NoSubscriber};

use machine::Machine;
use network::SimulatedNetwork;
use process::Processes;
use sockets::Sockets;

mod machine;
pub mod network;
mod process;
pub mod sockets;
#[cfg(test)]
mod tests;

pub use process::Process;

/// The number of the machine on which the test itself runs.
pub const TESTER: usize = 0;

struct World {
    sockets: Arc<Sockets>,
    processes: Processes,
}

thread_local! {
    static WORLD: RefCell<Option<Rc<World>>> = const { RefCell::new(None) };
}

fn world() -> Rc<World> {
    WORLD.with_borrow(Option::clone).expect("the test runs within `simulate`")
}

/// Runs a test to its end on simulated time.
pub fn simulate(test: impl Future<Output = ()>) {
    // With a single dispatcher alive, tracing would let any thread decide for all whether an event is logged.
    let log = Dispatch::new(NoSubscriber::new());
    let runtime = machine::paused_runtime(&log);
    let sockets = Sockets::new(runtime.handle().clone());
    let tester = Machine::new(TESTER, runtime, sockets.clone(), log);
    let world = Rc::new(World { sockets, processes: Processes::default() });
    WORLD.set(Some(world.clone()));
    let _leave = Leave;
    let mut test = Box::pin(test);
    while !tester.take_turn(test.as_mut()) {
        world.processes.take_turns();
    }
}

/// Ends a simulation, also if its test fails: the thread may run another test afterwards.
struct Leave;

impl Drop for Leave {
    fn drop(&mut self) {
        WORLD.set(None);
        queuebench_raft::host::set(None);
    }
}

/// Whether the caller runs within [`simulate`].
pub fn is_running() -> bool {
    WORLD.with_borrow(Option::is_some)
}

/// The network of the running simulation. Its members are the machines.
pub fn network() -> Arc<SimulatedNetwork> {
    world().sockets.network.clone()
}
