//! How NATS changes its release.

use rustix::process::Signal;

use crate::recipe::upgrade::{Rule, UpgradeRules, Verdict, line};

const GUIDE_2_15: &str = "https://docs.nats.io/release-notes/upgrade-to-2.15";

/// A member leaves in lame duck mode, in which it gives up what it leads and lets its clients go one by one. It writes
/// the index of each stream when it stops. No request makes it begin a new block.
pub(super) const RULES: UpgradeRules = UpgradeRules {
    rules: &[
        Rule {
            applies: |change| line(change.from) >= (2, 10) && change.to < &[2, 9, 22][..],
            verdict: Verdict::Refused,
            text: "NATS 2.10 changed the format of its files; want 2.9.22 or newer",
            source: "https://docs.nats.io/release-notes/whats_new/whats_new_210",
        },
        Rule {
            applies: |change| line(change.from) >= (2, 12) && change.to < &[2, 11, 9][..],
            verdict: Verdict::Discouraged,
            text: "from 2.12 or later, go back only as far as 2.11.9",
            source: "https://docs.nats.io/release-notes/whats_new/whats_new_212",
        },
        Rule {
            applies: |change| line(change.from) >= (2, 15) && change.to < &[2, 14, 7][..],
            verdict: Verdict::Discouraged,
            text: "from 2.15 or later, go back only as far as 2.14.7",
            source: GUIDE_2_15,
        },
        Rule {
            applies: |change| line(change.to) >= (2, 15) && change.from < &[2, 14, 7][..],
            verdict: Verdict::Discouraged,
            text: "go to 2.14.7 before 2.15",
            source: GUIDE_2_15,
        },
    ],
    known_until: Some((&[2, 15], "https://docs.nats.io/release-notes")),
    delays_since: &[2, 12],
    not_forced: Some("a new block of messages"),
    hand_over_signal: Some(Signal::USR2),
    ..UpgradeRules::ANY
};
