//! Nodes of our own are this very program under another name: what is measured is what was built, and nothing
//! has to be found or built beside it.

use queuebench_testcontainers::{Server, StartOptions};

/// `options` to start `backend` with; with this program where that is a node of ours and no other was given.
pub(crate) fn with_own_program(backend: Server, options: StartOptions) -> StartOptions {
    let node = match backend {
        Server::Kv => "kvnode",
        Server::Cluster => "clusternode",
        _ => return options,
    };
    match program() {
        Ok(program) if options.program.is_none() => {
            StartOptions { program: Some(program), program_args: vec![node.to_owned()], ..options }
        }
        // Without it, one is looked for where programs are.
        _ => options,
    }
}

/// This program's path. A build may replace the file during a run; the kernel then still has the old one.
pub(crate) fn program() -> std::io::Result<std::path::PathBuf> {
    let path = std::env::current_exe()?;
    Ok(if path.exists() { path } else { format!("/proc/{}/exe", std::process::id()).into() })
}
