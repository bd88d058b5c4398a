//! The profiles that come with the program. Each is a file a user can print and change.

const ALL: [(&str, &str); 32] = [
    ("smoke", include_str!("../../profiles/smoke.toml")),
    ("standard", include_str!("../../profiles/standard.toml")),
    ("long", include_str!("../../profiles/long.toml")),
    ("steady", include_str!("../../profiles/steady.toml")),
    ("ramp", include_str!("../../profiles/ramp.toml")),
    ("spike", include_str!("../../profiles/spike.toml")),
    ("soak", include_str!("../../profiles/soak.toml")),
    ("backlog", include_str!("../../profiles/backlog.toml")),
    ("fanout", include_str!("../../profiles/fanout.toml")),
    ("jobs", include_str!("../../profiles/jobs.toml")),
    ("retries", include_str!("../../profiles/retries.toml")),
    ("rebalance", include_str!("../../profiles/rebalance.toml")),
    ("failover", include_str!("../../profiles/failover.toml")),
    ("leader-kills", include_str!("../../profiles/leader-kills.toml")),
    ("power-cut", include_str!("../../profiles/power-cut.toml")),
    ("vacuum", include_str!("../../profiles/vacuum.toml")),
    ("pipeline", include_str!("../../profiles/pipeline.toml")),
    ("pipeline-scaling", include_str!("../../profiles/pipeline-scaling.toml")),
    ("pipeline-smoke", include_str!("../../profiles/pipeline-smoke.toml")),
    ("pipeline-steady", include_str!("../../profiles/pipeline-steady.toml")),
    ("pipeline-soak", include_str!("../../profiles/pipeline-soak.toml")),
    ("journey-smoke", include_str!("../../profiles/journey-smoke.toml")),
    ("journey-load", include_str!("../../profiles/journey-load.toml")),
    ("journey-spike", include_str!("../../profiles/journey-spike.toml")),
    ("journey-scaled", include_str!("../../profiles/journey-scaled.toml")),
    ("journey-soak", include_str!("../../profiles/journey-soak.toml")),
    ("kv-smoke", include_str!("../../profiles/kv-smoke.toml")),
    ("kv", include_str!("../../profiles/kv.toml")),
    ("kv-steady", include_str!("../../profiles/kv-steady.toml")),
    ("kv-mixed", include_str!("../../profiles/kv-mixed.toml")),
    ("cluster-smoke", include_str!("../../profiles/cluster-smoke.toml")),
    ("cluster", include_str!("../../profiles/cluster.toml")),
];

/// Returns the names of the built-in profiles, in the order in which they are listed to the user.
pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.into_iter().map(|(name, _)| name)
}

/// Returns the TOML text of a built-in profile, or `None` if there is none of this name.
pub fn text(name: &str) -> Option<&'static str> {
    ALL.into_iter().find(|(known, _)| *known == name).map(|(_, text)| text)
}
