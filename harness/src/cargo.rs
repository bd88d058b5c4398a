//! The cargo command that builds this program with our servers, without compiling a dependency again.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::bail;

const FEATURES: [(&str, bool); 2] =
    [("journeys", cfg!(feature = "journeys")), ("kafka-tls", cfg!(feature = "kafka-tls"))];

/// Builds the program at `own` with the feature `servers`. Profile, other features and target directory stay.
pub(crate) fn build_full(own: &Path) -> anyhow::Result<Command> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR"));
    let is_built_here =
        |directory: &&Path| directory.join("deps").is_dir() && source.join("../system").is_dir();
    // A program with another name is a user's own, and may have backends that ours lacks.
    let directory = own.parent().filter(is_built_here).filter(|_| own.ends_with("queuebench"));
    let Some((target, profile)) =
        directory.and_then(|directory| directory.parent().zip(directory.file_name()))
    else {
        bail!(
            "this program was built without our store, cluster and pipeline, and is not in the target directory of a \
             clone: build or install it with the feature `servers`, which is on by default"
        );
    };
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "-p", "queuebench", "--bin", "queuebench", "--target-dir"]).arg(target);
    cargo.arg("--profile").arg(if profile == "debug" { OsStr::new("dev") } else { profile });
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

/// Makes `to` a hard link to `from`. Another run that starts `to` meanwhile finds the old file or the new one.
pub(crate) fn link(from: &Path, to: &Path) -> std::io::Result<()> {
    let temporary = to.with_extension(std::process::id().to_string());
    std::fs::hard_link(from, &temporary)?;
    let renamed = std::fs::rename(&temporary, to);
    // Renaming does nothing if both names are the same file already.
    let _ = std::fs::remove_file(&temporary);
    renamed
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{build_full, link};

    #[test]
    fn the_link_outlives_the_next_build_and_leaves_no_other_file() {
        let directory = tempfile::tempdir().unwrap();
        let (built, full) = (directory.path().join("built"), directory.path().join("full"));
        for content in ["first", "second"] {
            fs::write(&built, content).unwrap();
            link(&built, &full).unwrap();
            link(&built, &full).unwrap();
            fs::remove_file(&built).unwrap();
            assert_eq!(fs::read_to_string(&full).unwrap(), content);
            assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn servers_are_built_with_the_profile_and_target_directory_of_the_program() {
        let target = tempfile::tempdir().unwrap();
        for (directory, profile) in [("debug", "dev"), ("release", "release"), ("profiling", "profiling")] {
            let directory = target.path().join(directory);
            fs::create_dir_all(directory.join("deps")).unwrap();
            let cargo = build_full(&directory.join("queuebench")).unwrap();
            let words: Vec<_> = cargo.get_args().map(|word| word.to_str().unwrap()).collect();
            let wanted = format!("--target-dir {} --profile {profile}", target.path().display());
            assert!(words.join(" ").contains(&wanted), "{words:?}");
            assert!(build_full(&directory.join("my-own")).is_err());
            assert!(cargo.get_envs().any(|removed| removed == ("CARGO_MANIFEST_DIR".as_ref(), None)));
        }
    }

    #[test]
    fn an_installed_program_names_the_feature_that_it_lacks() {
        let bin = tempfile::tempdir().unwrap();
        let error = build_full(&bin.path().join("queuebench")).unwrap_err().to_string();
        assert!(error.contains("without our store") && error.contains("feature `servers`"), "{error}");
    }
}
