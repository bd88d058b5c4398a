//! Our servers as subcommands. They behave like the standalone programs of the same names.

#[cfg(not(feature = "servers"))]
pub(crate) mod absent;
#[cfg(feature = "pipeline")]
mod pipeline;

#[cfg(not(feature = "servers"))]
pub(crate) use absent::{Unread as ClusterArgs, Unread as KvArgs, refuse as clusternode, refuse as kvnode};
#[cfg(not(feature = "pipeline"))]
pub(crate) use absent::{Unread as Serve, refuse as serve};
#[cfg(feature = "pipeline")]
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
        let is_built = match backend {
            _ if backend.queue_of_pipeline().is_some() => cfg!(feature = "pipeline"),
            Backend::Kv | Backend::Cluster => cfg!(feature = "servers"),
            _ => true,
        };
        anyhow::ensure!(is_built, "{backend}: {NOT_BUILT}");
    }
    Ok(())
}
