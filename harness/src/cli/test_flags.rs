//! The flags of Rust's test harness, for a test with `harness = false`. Cargo and nextest pass them to every test.

use std::path::Path;

use clap::Parser;

/// The flags that choose tests, and those that only a real test harness follows.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, args_override_self = true)]
struct TestFlags {
    filters: Vec<String>,
    #[arg(long)]
    skip: Vec<String>,
    #[arg(long)]
    exact: bool,
    #[arg(long)]
    list: bool,
    #[arg(long)]
    ignored: bool,
    #[arg(long, aliases = ["nocapture", "no-capture", "show-output", "include-ignored", "test"], short)]
    quiet: bool,
    #[arg(long, aliases = ["color", "test-threads"], short = 'Z')]
    format: Option<String>,
}

/// What a program that is one test should do.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Run,
    /// Print the test's name.
    List(String),
    Nothing,
}

/// A program that cargo did not build as a test, or that gets other flags, reads its arguments itself.
pub(crate) fn wanted(program: &Path, arguments: impl IntoIterator<Item = std::ffi::OsString>) -> Wanted {
    let Some(name) = test_name(program) else { return Wanted::Run };
    let Ok(flags) = TestFlags::try_parse_from(arguments) else { return Wanted::Run };
    let matches = |filter: &String| if flags.exact { name == filter } else { name.contains(filter.as_str()) };
    let is_chosen = flags.filters.is_empty() || flags.filters.iter().any(matches);
    if !is_chosen || flags.ignored || flags.skip.iter().any(matches) {
        Wanted::Nothing
    } else if flags.list {
        Wanted::List(name.to_owned())
    } else {
        Wanted::Run
    }
}

/// Cargo calls a test's program `NAME-HASH`.
fn test_name(program: &Path) -> Option<&str> {
    let (name, hash) = program.file_name()?.to_str()?.rsplit_once('-')?;
    (hash.len() == 16 && hash.chars().all(|digit| digit.is_ascii_hexdigit())).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_listed_and_filtered_by_the_name_of_its_file() {
        let listed = || Wanted::List("store_load".to_owned());
        for (arguments, expected) in [
            ("", Wanted::Run),
            ("--list --format terse", listed()),
            ("--list --format terse --ignored", Wanted::Nothing),
            ("--exact store_load --nocapture", Wanted::Run),
            ("--exact store", Wanted::Nothing),
            ("orders store --test-threads 2 --color never --show-output -q", Wanted::Run),
            ("orders --test-threads=2 --include-ignored --nocapture", Wanted::Nothing),
            ("--skip load", Wanted::Nothing),
            ("--list --bench", Wanted::Run),
            ("--own-flag orders", Wanted::Run),
        ] {
            let program = Path::new("target/debug/deps/store_load-0123456789abcdef");
            assert_eq!(
                wanted(program, arguments.split_whitespace().map(Into::into)),
                expected,
                "{arguments}"
            );
        }
        assert_eq!(wanted(Path::new("target/debug/load-tool"), ["orders".into()]), Wanted::Run);
    }
}
