//! The list of the backends that a user's program adds through `Harness::with` or `LoadTest::with`.
//!
//! The list is global, because the parsers of flags and profiles that read backend names take no context. A trial's
//! process runs the same program and so has the same list. A backend has one entry for each module that needs to know
//! something of it, and the type of an entry tells whose it is.
//!
//! Several load tests check their values at once, and each may have a backend of the same name. So each has a [`Scope`].

use std::any::{Any, TypeId};
use std::cell::Cell;
use std::marker::PhantomData;
use std::thread::{self, ThreadId};

use parking_lot::Mutex;

static ENTRIES: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

thread_local! {
    /// This thread, while it has a scope.
    static SCOPE: Cell<Option<ThreadId>> = const { Cell::new(None) };
}

struct Entry {
    name: &'static str,
    /// The type of the backend's client.
    client: TypeId,
    value: Box<dyn Any + Send>,
    /// `None` for a backend of the whole program.
    scope: Option<ThreadId>,
    /// Whether the threads without a scope see it, as those of a trial must.
    is_shared: bool,
}

impl Entry {
    fn clashes_with(&self, other: &Self) -> bool {
        self.name == other.name && self.client != other.client
    }

    /// Whether the current thread sees it.
    fn is_visible(&self) -> bool {
        match SCOPE.get() {
            Some(own) => self.scope.is_none_or(|scope| scope == own),
            None => self.is_shared,
        }
    }
}

/// Owns the backends that this thread adds while it exists. The thread sees those of no other scope.
#[derive(Debug)]
pub struct Scope {
    /// It must end on its own thread.
    _not_send: PhantomData<*const ()>,
}

impl Scope {
    /// A thread has one at a time.
    pub fn begin() -> Self {
        SCOPE.set(Some(thread::current().id()));
        Self { _not_send: PhantomData }
    }

    /// Shows its backends to the threads of its trials. Returns false while another scope shares another client
    /// of the same name.
    pub fn try_share(&self) -> bool {
        let mut entries = ENTRIES.lock();
        let (own, others): (Vec<_>, Vec<_>) =
            entries.iter_mut().partition(|entry| entry.scope == SCOPE.get());
        for entry in &own {
            if others.iter().any(|other| other.is_shared && other.clashes_with(entry)) {
                return false;
            }
        }
        for entry in own {
            entry.is_shared = true;
        }
        true
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some(own) = SCOPE.take() {
            ENTRIES.lock().retain(|entry| entry.scope != Some(own));
        }
    }
}

/// Adds an entry for the backend `name`, to this thread's scope if it has one.
pub fn add<T: Any + Send>(name: &'static str, client: TypeId, value: T) {
    let scope = SCOPE.get();
    ENTRIES.lock().push(Entry { name, client, value: Box::new(value), scope, is_shared: scope.is_none() });
}

/// Whether this thread sees a backend of this name.
pub fn has(name: &str) -> bool {
    ENTRIES.lock().iter().any(|entry| entry.is_visible() && entry.name == name)
}

/// The entries of this type, in the order in which they were added.
pub fn entries<T: Any + Copy>() -> Vec<T> {
    let entries = ENTRIES.lock();
    entries
        .iter()
        .filter(|entry| entry.is_visible())
        .filter_map(|entry| entry.value.downcast_ref().copied())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq)]
    struct Mark(u8);

    fn on_another_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
        thread::scope(|threads| threads.spawn(work).join().unwrap())
    }

    #[test]
    fn two_scopes_may_have_one_name_and_share_it_only_for_one_client() {
        let first = Scope::begin();
        add("twice", TypeId::of::<u8>(), Mark(1));
        assert_eq!(on_another_thread(entries::<Mark>), []);
        assert!(first.try_share());
        assert_eq!(on_another_thread(entries::<Mark>), [Mark(1)]);

        on_another_thread(|| {
            let second = Scope::begin();
            assert!(!has("twice"));
            add("twice", TypeId::of::<u16>(), Mark(2));
            assert_eq!(entries::<Mark>(), [Mark(2)]);
            assert!(!second.try_share());
        });
        on_another_thread(|| {
            let with_the_same_client = Scope::begin();
            add("twice", TypeId::of::<u8>(), Mark(1));
            assert!(with_the_same_client.try_share());
        });
        assert_eq!(entries::<Mark>(), [Mark(1)]);

        drop(first);
        assert!(!has("twice"));
    }
}
