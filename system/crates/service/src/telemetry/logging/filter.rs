//! Parses `RUST_LOG` and catches likely typos.
//!
//! The filter reads a bare word that is not a level as a module name and hides everything else, so `inof` would silence
//! a program. In that case `info` stays the default for all other modules.

use tracing_subscriber::EnvFilter;

/// The default filter.
const DEFAULT: &str = "info";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// The modules of `queuebench_system`, and the targets under which they log now that they are crates.
const MOVED: [(&str, &str); 6] = [
    ("::queue", "queuebench_queue"),
    ("::telemetry", "queuebench_service::telemetry"),
    ("::raft", "queuebench_raft"),
    ("::kv", "queuebench_kv"),
    ("::cluster", "queuebench_cluster"),
    ("::pipeline", "queuebench_pipeline"),
];

/// A filter for the log.
#[derive(Debug, PartialEq, Eq)]
pub struct Asked {
    /// Valid filter directives.
    pub filter: String,
    /// A warning if the requested filter was invalid or looks mistyped.
    pub complaint: Option<String>,
}

impl Asked {
    /// Interprets `text`. `name` is the variable or flag that it came from, for the warning.
    pub fn from_text(name: &str, text: &str) -> Self {
        if text.trim().is_empty() {
            return Self { filter: DEFAULT.to_owned(), complaint: None };
        }
        if let Err(error) = EnvFilter::try_new(text) {
            let complaint = format!("{name} is `{text}`: {error}; using `{DEFAULT}`");
            return Self { filter: DEFAULT.to_owned(), complaint: Some(complaint) };
        }
        let directives = text.split(',').map(str::trim).filter(|directive| !directive.is_empty());
        let is_word =
            |word: &&str| word.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        let (levels, modules): (Vec<_>, Vec<_>) = directives.filter(is_word).partition(|word| is_level(word));
        match modules.first() {
            Some(module) if levels.is_empty() => {
                let complaint = format!(
                    "{name}: `{module}` is not a level ({}), so it is read as a module; others use `{DEFAULT}`",
                    LEVELS.join(", ")
                );
                Self { filter: format!("{DEFAULT},{}", with_moved(text)), complaint: Some(complaint) }
            }
            _ => Self { filter: with_moved(text), complaint: None },
        }
    }
}

/// Repeats each directive about a path in `queuebench_system` for the target under which that path logs.
fn with_moved(text: &str) -> String {
    let mut filter = text.to_owned();
    for path in text.split(',').filter_map(|directive| directive.trim().strip_prefix("queuebench_system")) {
        for (module, target) in MOVED {
            let rest = if path.starts_with("::") { path.strip_prefix(module) } else { Some(path) };
            filter.extend(rest.map(|rest| format!(",{target}{rest}")));
        }
    }
    filter
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
        || matches!(word, "0" | "1" | "2" | "3" | "4" | "5")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_paths_of_the_modules_select_their_crates() {
        let filter = |text| Asked::from_text("RUST_LOG", text).filter;
        assert_eq!(
            filter("warn,queuebench_system::kv::http=debug"),
            "warn,queuebench_system::kv::http=debug,queuebench_kv::http=debug"
        );
        let all = filter("queuebench_system=off");
        assert!(all.contains(",queuebench_raft=off") && all.contains(",queuebench_pipeline=off"), "{all}");
    }

    #[test]
    fn a_mistyped_filter_is_reported_and_silences_nothing() {
        for (text, filter, complains) in [
            ("", "info", false),
            ("debug", "debug", false),
            ("WARN", "WARN", false),
            ("off", "off", false),
            ("queuebench_kv=debug", "queuebench_kv=debug", false),
            ("warn,openraft", "warn,openraft", false),
            ("inof", "info,inof", true),
            ("queuebench_kv", "info,queuebench_kv", true),
            ("queuebench_kv=inof", "info", true),
        ] {
            let asked = Asked::from_text("RUST_LOG", text);
            assert_eq!((asked.filter.as_str(), asked.complaint.is_some()), (filter, complains), "{text}");
        }
    }
}
