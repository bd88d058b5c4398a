//! How etcd changes its release. The steps that its members take together are among the recipe's `Members`.

use serde_json::json;

use crate::machine::ask;
use crate::recipe::Endpoint;
use crate::recipe::upgrade::{Rule, UpgradeRules, Verdict, line};

const GUIDE_3_6: &str = "https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/";
const GUIDE_3_7: &str = "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/";

pub(super) const RULES: UpgradeRules = UpgradeRules {
    rules: &[
        Rule {
            applies: |change| {
                line(change.from).0 != line(change.to).0
                    || line(change.from).1.abs_diff(line(change.to).1) > 1
            },
            verdict: Verdict::Refused,
            text: "etcd changes by one minor version at a time",
            source: GUIDE_3_7,
        },
        Rule {
            applies: |change| line(change.to) == (3, 6) && change.from < &[3, 5, 26][..],
            verdict: Verdict::Refused,
            text: "etcd must be at 3.5.26 or later before an upgrade to 3.6",
            source: GUIDE_3_6,
        },
        Rule {
            applies: |change| line(change.from) == (3, 5) && line(change.to) == (3, 4),
            verdict: Verdict::Refused,
            text: "a downgrade of etcd to 3.4 needs steps by hand",
            source: "https://etcd.io/docs/v3.5/downgrades/downgrade_3_5/",
        },
        Rule {
            applies: |change| line(change.to) == (3, 6) && change.from < &[3, 5, 32][..],
            verdict: Verdict::Discouraged,
            text: "go to 3.5.32 before 3.6",
            source: GUIDE_3_6,
        },
        Rule {
            applies: |change| line(change.to) == (3, 7) && change.from < &[3, 6, 11][..],
            verdict: Verdict::Discouraged,
            text: "go to 3.6.11 before 3.7",
            source: GUIDE_3_7,
        },
    ],
    known_until: Some((&[3, 7], "https://etcd.io/docs/")),
    not_forced: Some("a snapshot of its Raft log"),
    ..UpgradeRules::ANY
};

/// A defragmentation writes the whole database anew. It holds a member up, so they take turns.
pub(super) async fn write_lasting_files(members: &[Endpoint]) -> Result<(), String> {
    for member in members {
        ask(member.address(), "POST", "/v3/maintenance/defragment", &json!({})).await?;
    }
    Ok(())
}
