//! Reads a team's configuration file and those that it includes. An error names a line and never quotes it, because
//! the line may hold a password.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use queuebench_os::text;

use super::dialect::{Dialect, Item, Setting};

const BYTES_MAX: u64 = 1 << 20;
/// Also ends a file that includes itself.
const FILES_MAX: usize = 100;

/// A file's settings in the order in which the server would read them.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) settings: Vec<Setting>,
    /// Includes that this machine does not have.
    pub(crate) unreadable: Vec<String>,
    /// A file beside the main one that was read too.
    pub(crate) companion: Option<PathBuf>,
    files: usize,
}

impl Contents {
    pub(crate) fn read(dialect: &dyn Dialect, path: &Path) -> Result<Self, String> {
        let text = read_text(path).map_err(|error| format!("{path:?} cannot be read: {error}"))?;
        let mut contents = Self::default();
        contents.add(dialect, path, &text, "")?;
        let companion = dialect.companion().map(|name| path.with_file_name(name));
        if let Some(companion) = companion.filter(|companion| companion != path && companion.exists()) {
            let text =
                read_text(&companion).map_err(|error| format!("{companion:?} cannot be read: {error}"))?;
            contents.add(dialect, &companion, &text, "")?;
            contents.companion = Some(companion);
        }
        Ok(contents)
    }

    /// `block` is the prefix of the keys, for a file that is included inside a block.
    fn add(&mut self, dialect: &dyn Dialect, path: &Path, text: &str, block: &str) -> Result<(), String> {
        self.files += 1;
        if self.files > FILES_MAX {
            return Err(format!("more than {FILES_MAX} files are included; does {path:?} include itself?"));
        }
        let items = dialect.parse(text);
        for item in items.map_err(|line| format!("{path:?}, line {line}: want {}", dialect.syntax()))? {
            match item {
                Item::Setting(it) => self.settings.push(Setting { key: format!("{block}{}", it.key), ..it }),
                Item::Include { pattern, block: inner } => {
                    for included in matching(path.with_file_name("").join(&pattern)) {
                        match read_text(&included) {
                            Ok(text) => self.add(dialect, &included, &text, &format!("{block}{inner}"))?,
                            Err(_) => self.unreadable.push(included.display().to_string()),
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

fn read_text(path: &Path) -> std::io::Result<String> {
    // Opening a pipe would wait for ever.
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX {
        return Err(std::io::Error::other("want a regular file of at most 1 MiB"));
    }
    let mut bytes = Vec::new();
    text::decoding(File::open(path)?, BYTES_MAX).read_to_end(&mut bytes)?;
    if bytes.contains(&0) {
        return Err(std::io::Error::other(
            "want text in UTF-8; this may be UTF-16 without a byte order mark",
        ));
    }
    // With carriage returns alone, the first comment would swallow the whole file.
    Ok(String::from_utf8_lossy(&bytes).replace("\r\n", "\n").replace('\r', "\n"))
}

/// The files that a `*` in the last part of the path stands for, by name. Else the path itself.
fn matching(pattern: PathBuf) -> Vec<PathBuf> {
    let name = pattern.file_name().unwrap_or_default().to_string_lossy();
    if !name.contains('*') {
        return vec![pattern];
    }
    let (Ok(wanted), Ok(entries)) = (glob::Pattern::new(&name), fs::read_dir(pattern.with_file_name(".")))
    else {
        return vec![pattern];
    };
    // As in a shell, a `*` stands for no hidden file.
    let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let matches = names.filter(|name| wanted.matches_with(name, options));
    let mut paths: Vec<_> = matches.map(|name| pattern.with_file_name(name)).collect();
    paths.sort();
    paths
}
