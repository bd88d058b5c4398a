//! The rule for a server whose room we cannot see: we count what a run sends to it, and keep that within a *budget*.
//!
//! The budget is 100 MB, or [`FILL_PERCENT`] of the room that the user states with `--room`.

use serde::{Deserialize, Serialize};

use super::limits::{FILL_PERCENT, room};

/// What a run may store on a server without knowing its room.
const UNASKED_BYTES: u64 = 100_000_000;

/// What a run knows about the room on a subject's servers, beside what they show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Room {
    /// The user's word for the free bytes of each server.
    pub stated: Option<u64>,
    /// What the run's earlier loads have taken of a budget there.
    pub taken_before: u64,
}

/// How a server stores the messages of a load.
#[derive(Clone, Copy, Debug)]
pub struct Storing {
    /// How often it may write each byte.
    pub copies: u64,
    /// Whether a message takes no room once it is consumed. Only the backlog counts then.
    pub frees_consumed: bool,
    /// Whether each consumer group has its own copy of a message.
    pub is_for_each_group: bool,
}

impl Storing {
    /// For a server of which we do not know what it frees, or when.
    pub const KEEPS_ALL: Self = Self { copies: 1, frees_consumed: false, is_for_each_group: false };
}

/// The bytes of messages that a load may have on one server.
#[derive(Clone, Debug)]
pub struct Budget {
    server: String,
    room: Room,
    storing: Storing,
    /// How many copies of a message it keeps for the groups.
    groups: u64,
}

impl Budget {
    pub fn new(server: &str, room: Room, storing: Storing) -> Self {
        Self { server: server.to_owned(), room, storing, groups: 1 }
    }

    /// The same budget for a load with so many consumer `groups`.
    #[must_use]
    pub fn for_groups(self, groups: u64) -> Self {
        Self { groups: if self.storing.is_for_each_group { groups.max(1) } else { 1 }, ..self }
    }

    /// What so many `bytes` of messages take of it.
    pub fn taken_by(&self, bytes: u64) -> u64 {
        bytes.saturating_mul(self.groups)
    }

    pub fn frees_consumed(&self) -> bool {
        self.storing.frees_consumed
    }

    /// Of the whole run.
    fn bytes(&self) -> u64 {
        self.room.stated.map_or(UNASKED_BYTES, |stated| room(stated, 0) / self.storing.copies)
    }

    /// The bytes of messages for which the earlier loads of the run have left room.
    pub fn bytes_left(&self) -> u64 {
        let taken = if self.frees_consumed() { 0 } else { self.room.taken_before };
        self.bytes().saturating_sub(taken) / self.groups
    }

    /// Returns why a run with so many `bytes` of messages is refused, or `None` if they fit.
    pub fn hazard(&self, bytes: u64) -> Option<String> {
        let bytes = self.taken_by(bytes);
        if bytes <= self.bytes() {
            return None;
        }
        Some(format!("the load would store {} on {}, and {}", decimal_size(bytes), self.server, self.bound()))
    }

    /// Says that a load was stopped at the end of this budget.
    pub fn stopped_short(&self) -> String {
        format!("the load was stopped before it could fill {}, since {}", self.server, self.bound())
    }

    /// Says what the budget is, and how to get a larger one.
    fn bound(&self) -> String {
        let Some(stated) = self.room.stated else {
            return format!(
                "a run stores at most {} where the free room cannot be read: say how much there is, like --room 20GB",
                decimal_size(UNASKED_BYTES)
            );
        };
        let copies = match self.storing.copies {
            1 => String::new(),
            copies => format!(", since the server may write each byte {copies} times"),
        };
        format!(
            "{FILL_PERCENT}% of the {} of --room hold {} of messages{copies}: lower the rate, the payload, the duration \
             or the trials",
            decimal_size(stated),
            decimal_size(self.bytes())
        )
    }
}

/// In the units of `--room 20GB`.
fn decimal_size(bytes: u64) -> String {
    match bytes as f64 / 1e6 {
        megabytes @ ..10.0 => format!("{megabytes:.1} MB"),
        megabytes @ ..10_000.0 => format!("{megabytes:.0} MB"),
        megabytes => format!("{:.0} GB", megabytes / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_stores_little_unless_the_room_is_stated_and_then_leaves_a_quarter() {
        let unasked = Budget::new("kafka", Room::default(), Storing::KEEPS_ALL);
        assert_eq!(unasked.hazard(100_000_000), None);
        assert!(unasked.hazard(100_000_001).unwrap().contains("like --room 20GB"));

        let room = Room { stated: Some(1_200_000_000), taken_before: 100_000_000 };
        let stated = Budget::new(
            "postgres",
            room,
            Storing { copies: 3, is_for_each_group: true, ..Storing::KEEPS_ALL },
        );
        assert_eq!(stated.bytes_left(), 200_000_000);
        assert!(stated.hazard(301_000_000).unwrap().contains("75% of the 1200 MB of --room hold 300 MB"));
        let of_groups = stated.for_groups(4);
        assert_eq!(of_groups.bytes_left(), 50_000_000);
        assert!(of_groups.hazard(80_000_000).unwrap().contains("would store 320 MB"));
        let freeing =
            Budget::new("redis", room, Storing { frees_consumed: true, ..Storing::KEEPS_ALL }).for_groups(4);
        assert_eq!(freeing.bytes_left(), 900_000_000);
    }
}
