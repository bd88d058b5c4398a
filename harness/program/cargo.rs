//! The cargo command that builds more programs of this workspace without compiling anything again.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::bail;

const FEATURES: [(&str, bool); 2] =
    [("journeys", cfg!(feature = "journeys")), ("kafka-tls", cfg!(feature = "kafka-tls"))];

/// Builds the programs `names` with the profile, features and target directory of the program at `own`.
pub(crate) fn build_beside(own: &Path, names: &[&str]) -> anyhow::Result<Command> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR"));
    let is_built_here =
        |directory: &&Path| directory.join("deps").is_dir() && source.join("../system").is_dir();
    let directory = own.parent().filter(is_built_here);
    let Some((target, profile)) =
        directory.and_then(|directory| directory.parent().zip(directory.file_name()))
    else {
        bail!(
            "this program was built without {}, and is not in the target directory of a clone: build or install it \
             with the feature `servers`, which is on by default",
            names.join(", ")
        );
    };
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With both packages, shared dependencies get the features that they were already built with.
    cargo.args(["build", "-p", "queuebench", "-p", "queuebench-system", "--target-dir"]).arg(target);
    cargo.arg("--profile").arg(if profile == "debug" { OsStr::new("dev") } else { profile });
    cargo.args(names.iter().flat_map(|name| ["--bin", name]));
    cargo.args(
        FEATURES.iter().filter(|(_, is_on)| *is_on).map(|(name, _)| format!("--features=queuebench/{name}")),
    );
    // `cargo run` sets these for us. Some build scripts watch them, and would run again.
    for (name, _) in std::env::vars_os() {
        let has_prefix = |prefix: &str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].into_iter().any(has_prefix) {
            cargo.env_remove(&name);
        }
    }
    // Standard output is for results.
    cargo.current_dir(source).stdin(Stdio::null()).stdout(std::io::stderr());
    Ok(cargo)
}

#[cfg(test)]
mod tests {
    use super::build_beside;

    #[test]
    fn servers_are_built_with_the_profile_and_target_directory_of_the_program() {
        let target = tempfile::tempdir().unwrap();
        for (directory, profile) in [("debug", "dev"), ("release", "release"), ("profiling", "profiling")] {
            let directory = target.path().join(directory);
            std::fs::create_dir_all(directory.join("deps")).unwrap();
            let cargo = build_beside(&directory.join("queuebench"), &["ingest", "processor"]).unwrap();
            let words: Vec<_> = cargo.get_args().map(|word| word.to_str().unwrap()).collect();
            let wanted = format!(
                "--target-dir {} --profile {profile} --bin ingest --bin processor",
                target.path().display()
            );
            assert!(words.join(" ").contains(&wanted), "{words:?}");
            assert!(cargo.get_envs().any(|removed| removed == ("CARGO_MANIFEST_DIR".as_ref(), None)));
        }
    }

    #[test]
    fn an_installed_program_names_the_feature_that_it_lacks() {
        let bin = tempfile::tempdir().unwrap();
        let error = build_beside(&bin.path().join("queuebench"), &["kvnode"]).unwrap_err().to_string();
        assert!(error.contains("without kvnode") && error.contains("feature `servers`"), "{error}");
    }
}
