//! Our own nodes run as subcommands of this program. So a run measures exactly what was built, and needs no other
//! binary.

use queuebench_testcontainers::{Server, StartOptions};

/// Makes `options` start this program, if `backend` is one of our nodes and no other program was given.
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
        // Without our own path, the provisioner searches for the program as usual.
        _ => options,
    }
}

/// This program's path. A build may replace the file during a run; the kernel then still has the old one.
pub(crate) fn program() -> std::io::Result<std::path::PathBuf> {
    let path = std::env::current_exe()?;
    Ok(if path.exists() { path } else { format!("/proc/{}/exe", std::process::id()).into() })
}
