//! Transactions: everything is validated against the prior state, then all steps run or none does.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{RevisionError, Store, Version};
use crate::command::{
    Branch, CommandResult, Compare, Delete, Operation, OperationResult, Put, Range, Refusal, Relation, Step,
    Target, Txn,
};

impl Store {
    pub(super) fn txn(&mut self, txn: &Txn) -> CommandResult {
        let mut nested = Vec::new();
        let succeeded = match self.evaluate(txn, &mut nested) {
            Ok(succeeded) => succeeded,
            Err(refusal) => return self.refused(refusal),
        };
        let revision = self.revision + 1;
        let outcomes = self.execute_branch(txn, succeeded, &mut nested.into_iter(), revision);
        if outcomes.iter().any(changed) {
            self.revision = revision;
        }
        CommandResult { revision: self.revision, succeeded, outcomes, ..CommandResult::default() }
    }

    /// Evaluates the compares and validates the chosen branch. Appends the results of nested transactions' compares to
    /// `nested`, in the order in which they run.
    fn evaluate(&self, txn: &Txn, nested: &mut Vec<bool>) -> Result<bool, Refusal> {
        let succeeded = txn.compares.iter().all(|compare| self.holds(compare));
        for operation in steps(txn, succeeded) {
            match &operation.step {
                Some(Step::Put(put)) => self.check_put(put)?,
                Some(Step::Delete(delete)) if !delete.key.is_empty() => {}
                Some(Step::Range(range)) if !range.key.is_empty() => {
                    self.readable(range.revision).map_err(|error| match error {
                        RevisionError::Compacted(_) => Refusal::Compacted,
                        RevisionError::Future(_) => Refusal::Future,
                    })?;
                }
                Some(Step::Txn(txn)) => {
                    let place = nested.len();
                    nested.push(false);
                    nested[place] = self.evaluate(txn, nested)?;
                }
                _ => return Err(Refusal::Malformed),
            }
        }
        Ok(succeeded)
    }

    fn check_put(&self, put: &Put) -> Result<(), Refusal> {
        let kept = put.ignore_value || put.ignore_lease;
        let contradicts = (put.ignore_value && !put.value.is_empty()) || (put.ignore_lease && put.lease != 0);
        let rules = [
            (self.no_space, Refusal::NoSpace),
            (put.key.is_empty() || contradicts, Refusal::Malformed),
            (put.lease != 0 && !self.leases.contains_key(&put.lease), Refusal::LeaseNotFound),
            (kept && self.newest(&put.key).is_none(), Refusal::KeyNotFound),
        ];
        rules.into_iter().find(|(broken, _)| *broken).map_or(Ok(()), |(_, refusal)| Err(refusal))
    }

    /// The key's version now, if it has a value.
    fn newest(&self, key: &Bytes) -> Option<&Version> {
        self.keys.get(key).map(|history| history.newest()).filter(|version| version.value.is_some())
    }

    fn holds(&self, compare: &Compare) -> bool {
        if compare.end.is_empty() {
            return satisfies(compare, self.newest(&compare.key));
        }
        let mut found = self.alive(&compare.key, &compare.end, i64::MAX).peekable();
        if found.peek().is_none() {
            return satisfies(compare, None);
        }
        found.all(|(_, version)| satisfies(compare, Some(version)))
    }

    fn execute_branch(
        &mut self,
        txn: &Txn,
        succeeded: bool,
        nested: &mut std::vec::IntoIter<bool>,
        revision: i64,
    ) -> Vec<OperationResult> {
        let steps = steps(txn, succeeded).iter();
        let outcomes = steps.map(|operation| match &operation.step {
            Some(Step::Put(put)) => self.put(put, revision),
            Some(Step::Delete(delete)) => self.delete(delete, revision),
            Some(Step::Range(range)) => self.read(range),
            Some(Step::Txn(txn)) => {
                let succeeded = nested.next().unwrap_or_default();
                let outcomes = self.execute_branch(txn, succeeded, nested, revision);
                OperationResult { branch: Some(Branch { succeeded, outcomes }), ..OperationResult::default() }
            }
            None => OperationResult::default(),
        });
        outcomes.collect()
    }

    fn read(&self, range: &Range) -> OperationResult {
        // `evaluate` has checked that the revision is readable.
        let found = self.find(range).unwrap_or_default();
        OperationResult {
            pairs: found.pairs,
            more: found.more,
            count: found.count,
            ..OperationResult::default()
        }
    }

    fn put(&mut self, put: &Put, revision: i64) -> OperationResult {
        let before = self.newest(&put.key);
        let (create_revision, version) =
            before.map_or((revision, 1), |before| (before.create_revision, before.version + 1));
        let lease = if put.ignore_lease { before.map_or(0, |before| before.lease) } else { put.lease };
        let kept = before.filter(|_| put.ignore_value).and_then(|before| before.value.clone());
        let pairs = before.filter(|_| put.prev_kv).and_then(|before| before.pair(&put.key));
        let pairs = pairs.into_iter().collect();
        // Not a copy: the command holds little else.
        let value = Some(kept.unwrap_or_else(|| put.value.clone()));
        self.push(&put.key, Version { mod_revision: revision, create_revision, version, lease, value });
        OperationResult { version, pairs, ..OperationResult::default() }
    }

    fn delete(&mut self, delete: &Delete, revision: i64) -> OperationResult {
        let found = self.alive(&delete.key, &delete.end, i64::MAX);
        let pairs =
            |(key, version): (&Bytes, &Version)| (key.clone(), version.pair(key).filter(|_| delete.prev_kv));
        let (keys, pairs): (Vec<_>, Vec<_>) = found.map(pairs).unzip();
        let deleted = self.remove(&keys, revision);
        OperationResult {
            deleted,
            pairs: pairs.into_iter().flatten().collect(),
            ..OperationResult::default()
        }
    }
}

fn steps(txn: &Txn, succeeded: bool) -> &[Operation] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn changed(outcome: &OperationResult) -> bool {
    let within = |branch: &Branch| branch.outcomes.iter().any(changed);
    outcome.version > 0 || outcome.deleted > 0 || outcome.branch.as_ref().is_some_and(within)
}

/// Whether the stored version satisfies the compare.
fn satisfies(compare: &Compare, stored: Option<&Version>) -> bool {
    let number = |field: fn(&Version) -> i64| stored.map_or(0, field).cmp(&compare.number);
    let ordering = match compare.target() {
        Target::Value => match stored.and_then(|stored| stored.value.as_ref()) {
            Some(value) => value.cmp(&compare.value),
            None => return false,
        },
        Target::Version => number(|stored| stored.version),
        Target::Create => number(|stored| stored.create_revision),
        Target::Mod => number(|stored| stored.mod_revision),
        Target::Lease => number(|stored| stored.lease),
    };
    match compare.relation() {
        Relation::Equal => ordering == Ordering::Equal,
        Relation::Greater => ordering == Ordering::Greater,
        Relation::Less => ordering == Ordering::Less,
        Relation::NotEqual => ordering != Ordering::Equal,
    }
}
