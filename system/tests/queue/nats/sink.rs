//! Collects outcomes by token.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use queuebench_queue::{Completions, Outcome, Token};
use queuebench_waiting::block_until;

#[derive(Default)]
pub(crate) struct Sink {
    outcomes: Mutex<BTreeMap<u64, Outcome>>,
}

impl Completions for Sink {
    fn complete(&self, token: Token, outcome: Outcome) {
        let before = self.outcomes.lock().unwrap().insert(token.0, outcome);
        assert_eq!(before, None, "token {} completed twice", token.0);
    }
}

impl Sink {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    pub(crate) fn all(&self) -> BTreeMap<u64, Outcome> {
        self.outcomes.lock().unwrap().clone()
    }

    /// Blocks until `count` tokens have their outcome.
    pub(crate) fn wait(&self, count: usize) -> BTreeMap<u64, Outcome> {
        block_until(&format!("{count} tokens have an outcome"), || {
            self.outcomes.lock().unwrap().len() >= count
        });
        self.all()
    }
}
