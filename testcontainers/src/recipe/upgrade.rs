//! How the makers of a server want it upgraded.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use rustix::process::Signal;

/// How long a member may take to hand over its work and end. A lame duck of NATS takes two minutes at most.
pub(crate) const HAND_OVER_LIMIT: Duration = Duration::from_secs(150);

/// How the makers of a server want it upgraded.
pub(crate) struct UpgradeRules {
    pub(crate) rules: &'static [Rule],
    /// The newest release series whose guide the rules follow, and the page of the current guide. The makers may allow
    /// more for a newer one, so no rule refuses that.
    pub(crate) known_until: Option<(&'static [u32], &'static str)>,
    /// The first release that delivers delayed messages. Empty if all do, or none.
    pub(crate) delays_since: &'static [u32],
    /// Their command that makes a member write its lasting files, where no request does.
    pub(crate) write_files: Option<Tool>,
    /// What the server writes in a longer life, and cannot be made to write now.
    pub(crate) not_forced: Option<&'static str>,
    /// Makes a member hand over its work before it ends, if its usual stop does not.
    pub(crate) hand_over_signal: Option<Signal>,
    /// Their command that enables the features of the running release. It runs before and after an upgrade.
    pub(crate) enable_features: Option<Tool>,
    /// Waits after the last member until those features are safe to enable.
    pub(crate) await_features: Option<Tool>,
    /// Their command that waits until the cluster can do without the member that it runs on.
    pub(crate) await_spare: Option<Tool>,
}

/// What the makers say of some changes.
pub(crate) struct Rule {
    pub(crate) applies: fn(&Change<'_>) -> bool,
    pub(crate) verdict: Verdict,
    pub(crate) text: &'static str,
    /// The page on which they say it.
    pub(crate) source: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The change cannot work, or needs steps by hand.
    Refused,
    /// They advise against it. The run warns, and tries it.
    Discouraged,
}

/// One attempt at a step around an upgrade.
pub(crate) type Attempt<'a> = LocalBoxFuture<'a, Result<(), String>>;

/// A program that comes with the server, and its arguments.
pub(crate) type Tool = (&'static str, &'static [&'static str]);

impl UpgradeRules {
    /// Any change is tried, and the new release says itself whether it takes the data.
    pub(crate) const ANY: Self = Self {
        rules: &[],
        known_until: None,
        delays_since: &[],
        write_files: None,
        not_forced: None,
        hand_over_signal: None,
        enable_features: None,
        await_features: None,
        await_spare: None,
    };
}

/// The numbers of the versions in one upgrade or rollback. A version may lack its last ones, as `7.2` does.
pub(crate) struct Change<'a> {
    /// The release that created the data.
    pub(crate) first: &'a [u32],
    pub(crate) from: &'a [u32],
    pub(crate) to: &'a [u32],
}

/// The major and the minor version.
pub(crate) fn line(version: &[u32]) -> (u32, u32) {
    let part = |index: usize| version.get(index).copied().unwrap_or(0);
    (part(0), part(1))
}
