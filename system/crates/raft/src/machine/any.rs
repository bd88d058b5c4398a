//! Hides the type of an application's machine from openraft, so that openraft is compiled once for all applications.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use bytes::Bytes;

use super::Machine;

/// Writes the state that was frozen.
type Frozen = Box<dyn Fn(&mut dyn Write) -> io::Result<()> + Send + Sync>;

/// [`Machine`], as a trait that can be an object.
trait DynMachine: Send + Sync {
    fn apply(&self, index: u64, command: Bytes) -> Bytes;
    fn failure(&self) -> Option<String>;
    fn freeze(&self) -> Frozen;
    fn restore(&self, input: &mut dyn Read) -> io::Result<()>;
}

impl<M: Machine> DynMachine for M {
    fn apply(&self, index: u64, command: Bytes) -> Bytes {
        Machine::apply(self, index, command)
    }

    fn failure(&self) -> Option<String> {
        Machine::failure(self)
    }

    fn freeze(&self) -> Frozen {
        let frozen = Machine::freeze(self);
        Box::new(move |out| M::write(&frozen, out))
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        Machine::restore(self, input)
    }
}

/// A machine of any type.
pub(crate) struct AnyMachine(Arc<dyn DynMachine>);

impl AnyMachine {
    pub(crate) fn new(machine: Arc<impl Machine>) -> Self {
        Self(machine)
    }
}

impl Machine for AnyMachine {
    type Frozen = Frozen;

    fn apply(&self, index: u64, command: Bytes) -> Bytes {
        self.0.apply(index, command)
    }

    fn failure(&self) -> Option<String> {
        self.0.failure()
    }

    fn freeze(&self) -> Frozen {
        self.0.freeze()
    }

    fn write(frozen: &Frozen, out: &mut dyn Write) -> io::Result<()> {
        frozen(out)
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        self.0.restore(input)
    }
}
