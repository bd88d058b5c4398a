//! The flags of Rust's test harness, for a test with `harness = false`. Cargo and nextest pass them to every test.

use std::ffi::OsString;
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
///
/// Plain words alone may be filters or the program's own arguments. A test that is skipped by mistake passes in silence,
/// so they are filters only if the command of the `parent` process shows that.
pub(crate) fn wanted(program: &Path, arguments: &[OsString], parent: &[String]) -> Wanted {
    let Some(name) = test_name(program) else { return Wanted::Run };
    let Ok(flags) = TestFlags::try_parse_from(arguments) else { return Wanted::Run };
    let has_only_words = flags.filters.len() == arguments.len();
    if has_only_words && !flags.filters.first().is_some_and(|word| is_filter_of_cargo(word, parent)) {
        return Wanted::Run;
    }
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

/// The words of the command that started this process; none if they cannot be read.
pub(crate) fn parent_command() -> Vec<String> {
    queuebench_os::process::command(std::os::unix::process::parent_id().cast_signed())
}

/// Whether `command` is like `cargo test WORD`, which gives the word to every test. Nobody names a single test with
/// `--test` only to filter it out.
fn is_filter_of_cargo(word: &str, command: &[String]) -> bool {
    let Some((program, words)) = command.split_first() else { return false };
    let of_cargo: Vec<&str> = words.iter().map(String::as_str).take_while(|word| *word != "--").collect();
    let count = |flags: &[&str]| {
        of_cargo
            .iter()
            .filter(|word| word.split('=').next().is_some_and(|flag| flags.contains(&flag)))
            .count()
    };
    let names_one_test = count(&["--test", "--bench"]) == 1
        && count(&["--lib", "--bin", "--bins", "--tests", "--all-targets"]) == 0;
    Path::new(program).ends_with("cargo") && of_cargo.contains(&word) && !names_one_test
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
            assert_eq!(wanted_by(arguments, "sh"), expected, "{arguments}");
        }
        assert_eq!(wanted(Path::new("target/debug/load-tool"), &["--list".into()], &[]), Wanted::Run);
    }

    #[test]
    fn a_plain_word_is_a_filter_only_if_cargo_gives_it_to_all_tests() {
        for (parent, expected) in [
            ("/bin/cargo test orders", Wanted::Nothing),
            ("cargo test --test store_load --test other orders", Wanted::Nothing),
            ("cargo test --lib --test=store_load orders", Wanted::Nothing),
            ("cargo test --test store_load orders", Wanted::Run),
            ("cargo test --test store_load -- orders", Wanted::Run),
            ("cargo test -- orders", Wanted::Run),
            ("sh load.sh orders", Wanted::Run),
            ("", Wanted::Run),
        ] {
            assert_eq!(wanted_by("orders", parent), expected, "{parent}");
        }
        assert_eq!(wanted_by("store", "cargo test store"), Wanted::Run);
    }

    fn wanted_by(arguments: &str, parent: &str) -> Wanted {
        let arguments: Vec<_> = arguments.split_whitespace().map(OsString::from).collect();
        let parent: Vec<_> = parent.split_whitespace().map(str::to_owned).collect();
        wanted(Path::new("out/store_load-0123456789abcdef"), &arguments, &parent)
    }
}
