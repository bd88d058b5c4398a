//! criterion's flags, for benches that do not use criterion. `cargo bench` passes the same words to all.

use clap::{Arg, ArgAction, CommandFactory as _, FromArgMatches as _, Parser};
use regex::Regex;

/// The flags that only criterion's own loops follow.
const OTHER_SWITCHES: [&str; 6] =
    ["verbose", "quiet", "noplot", "nocapture", "show-output", "include-ignored"];
const OTHER_VALUES: [&str; 10] = [
    "color",
    "format",
    "sample-size",
    "warm-up-time",
    "measurement-time",
    "nresamples",
    "noise-threshold",
    "confidence-level",
    "significance-level",
    "plotting-backend",
];

/// Runs benches.
#[derive(Debug, Parser)]
pub struct BenchFlags {
    /// Run only the benches whose names match this regular expression
    filter: Option<Regex>,
    /// The filter is a whole name
    #[arg(long)]
    exact: bool,
    /// Print the names, and run nothing
    #[arg(long)]
    list: bool,
    /// Compare with the baseline of this name if there is one, and then replace it
    #[arg(short, long, value_name = "NAME", default_value = "base", group = "baselines")]
    save_baseline: String,
    /// Compare with this baseline, which must exist, and keep it
    #[arg(short, long, value_name = "NAME", group = "baselines")]
    pub baseline: Option<String>,
    /// The same, for a baseline that may lack some benches
    #[arg(long, value_name = "NAME", group = "baselines")]
    baseline_lenient: Option<String>,
    /// Save no baseline
    #[arg(long, group = "baselines")]
    discard_baseline: bool,
    /// Take the figures from this baseline instead of measuring them
    #[arg(long, value_name = "NAME")]
    pub load_baseline: Option<String>,
    /// Use fewer trials
    #[arg(long)]
    pub quick: bool,
    /// With `bencher`, print each p95 as Rust's own benches print their time
    #[arg(long, value_name = "FORMAT", value_parser = ["criterion", "bencher"])]
    output_format: Option<String>,
    /// Only check that the benches run
    #[arg(long)]
    test: bool,
    #[arg(long, hide = true)]
    profile_time: Option<f64>,
    #[arg(long, hide = true)]
    bench: bool,
    #[arg(long, hide = true)]
    ignored: bool,
}

impl BenchFlags {
    /// Reads the process's arguments, and exits if one is wrong.
    pub fn read() -> Self {
        Self::from_words(std::env::args())
    }

    fn from_words(words: impl IntoIterator<Item = String>) -> Self {
        let switches = OTHER_SWITCHES.map(|name| ignored_flag(name).action(ArgAction::SetTrue));
        let matches =
            Self::command().args(switches).args(OTHER_VALUES.map(ignored_flag)).get_matches_from(words);
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }

    /// Whether the filter takes the bench `name`.
    pub fn matches(&self, name: &str) -> bool {
        let matches =
            |filter: &Regex| if self.exact { filter.as_str() == name } else { filter.is_match(name) };
        !self.ignored && self.filter.as_ref().is_none_or(matches)
    }

    /// Whether the bench `name` runs, so that its servers are needed.
    pub fn runs(&self, name: &str) -> bool {
        self.matches(name) && !self.list
    }

    /// As [`runs`](Self::runs), and prints the name for `--list`.
    #[expect(clippy::print_stdout, reason = "the list is the result")]
    pub fn select(&self, name: &str) -> bool {
        if self.list && self.matches(name) {
            println!("{name}: benchmark");
        }
        self.runs(name)
    }

    /// Whether figures are wanted. `cargo test --benches` only checks that the benches run.
    pub fn measures(&self) -> bool {
        self.bench && !self.test && !self.list && self.profile_time.is_none()
    }

    /// Whether standard output gets only lines like `test NAME ... bench: 5 ns/iter (+/- 1)`.
    pub fn is_bencher(&self) -> bool {
        self.output_format.as_deref() == Some("bencher")
    }

    /// The baseline to compare with.
    pub fn compared(&self) -> &str {
        self.baseline.as_ref().or(self.baseline_lenient.as_ref()).unwrap_or(&self.save_baseline)
    }

    /// Whether the results replace that baseline.
    pub fn saves(&self) -> bool {
        self.measures()
            && self.baseline.is_none()
            && self.baseline_lenient.is_none()
            && !self.discard_baseline
    }
}

/// A flag of criterion that is accepted, and has no effect.
fn ignored_flag(name: &'static str) -> Arg {
    let has_short_form = ["verbose", "noplot", "color"].contains(&name);
    let short = if has_short_form { name.chars().next() } else { None };
    Arg::new(name).long(name).short(short).hide(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(words: &str) -> BenchFlags {
        BenchFlags::from_words(format!("bench {words} --bench").split_whitespace().map(str::to_owned))
    }

    #[test]
    fn the_value_of_a_flag_is_no_filter() {
        assert!(flags("--save-baseline before --sample-size 10 -n").runs("merge"));
        let filtered = flags("--baseline before queues/(nats|kafka)");
        assert!(filtered.runs("load/queues/nats") && !filtered.runs("load/pipeline/nats"));
        assert!(!flags("--exact nats").runs("load/queues/nats") && !flags("--list").runs("merge"));
    }

    #[test]
    fn a_baseline_that_is_only_compared_is_kept() {
        for (words, compared, saves) in [
            ("", "base", true),
            ("-s before", "before", true),
            ("-b before", "before", false),
            ("--test", "base", false),
        ] {
            assert_eq!((flags(words).compared(), flags(words).saves()), (compared, saves), "{words}");
        }
    }
}
