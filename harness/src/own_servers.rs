//! Our servers as subcommands. They behave like the standalone programs of the same names.

#[cfg(not(feature = "servers"))]
pub(crate) mod absent;
#[cfg(feature = "servers")]
mod pipeline;

#[cfg(not(feature = "servers"))]
pub(crate) use absent::{
    Unread as ClusterArgs, Unread as KvArgs, Unread as Serve, refuse as clusternode, refuse as kvnode,
    refuse as serve,
};
#[cfg(feature = "servers")]
pub(crate) use pipeline::{Serve, serve};
#[cfg(feature = "servers")]
pub(crate) use queuebench_cluster::program::{Args as ClusterArgs, run as clusternode};
#[cfg(feature = "servers")]
pub(crate) use queuebench_kv::program::{Args as KvArgs, run as kvnode};

use queuebench_harness::subject::Backend;

/// What a slim build answers when it is asked for more.
pub(crate) const NOT_BUILT: &str = "this program was built without the feature `servers`: use `cargo queuebench`, or \
                                    install it without `--no-default-features`";

/// Fails if this build lacks the servers of one of `backends`.
pub(crate) fn require(backends: impl IntoIterator<Item = Backend>) -> anyhow::Result<()> {
    for backend in backends {
        let is_ours =
            backend.queue_of_pipeline().is_some() || matches!(backend, Backend::Kv | Backend::Cluster);
        anyhow::ensure!(cfg!(feature = "servers") || !is_ours, "{backend}: {NOT_BUILT}");
    }
    Ok(())
}
