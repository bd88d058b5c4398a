//! What each child of a composite holds after a trial.

use serde::{Deserialize, Serialize};

/// The messages of one child. A child holds a message if it has delivered it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holding {
    pub child: String,
    pub holds: u64,
    /// Of these, the messages that no other child holds.
    pub alone: u64,
    /// The messages that another child holds and this one does not.
    pub lacks: u64,
    /// The messages that it refused, and the most frequent reason.
    pub rejected: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejection: Option<String>,
    /// The messages that it acknowledged and did not deliver. They are lost if it was read to its end.
    pub missing: u64,
    pub is_read_to_end: bool,
    /// The messages of the witness queue that it acknowledged, and no longer had after the faults.
    pub lost_of_witness: u64,
    /// The messages that our consumers forgot before it had delivered its copy, at the bound that `window` sets.
    pub forgotten: u64,
}

impl Holding {
    /// The copies that the children lack. A record before 0.1.5 tells only which messages a child holds alone.
    pub fn lacking_copies(children: &[Self]) -> u64 {
        let sum = |count: fn(&Self) -> u64| children.iter().map(count).sum::<u64>();
        sum(|child| child.lacks).max(sum(|child| child.alone))
    }

    /// Sums those of several trials or shards by child.
    pub fn sums<'h>(all: impl IntoIterator<Item = &'h Self>) -> Vec<Self> {
        let mut sums: Vec<Self> = Vec::new();
        for holding in all {
            let Some(sum) = sums.iter_mut().find(|sum| sum.child == holding.child) else {
                sums.push(holding.clone());
                continue;
            };
            sum.holds += holding.holds;
            sum.alone += holding.alone;
            sum.lacks += holding.lacks;
            sum.rejected += holding.rejected;
            sum.rejection = sum.rejection.take().or_else(|| holding.rejection.clone());
            sum.missing += holding.missing;
            sum.lost_of_witness += holding.lost_of_witness;
            sum.forgotten += holding.forgotten;
            sum.is_read_to_end &= holding.is_read_to_end;
        }
        sums
    }
}
