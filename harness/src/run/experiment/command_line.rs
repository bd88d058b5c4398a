//! The words of a command that repeats a run.

use std::collections::BTreeMap;

use queuebench_reports::sweep::Axis;

/// Flags by their long name, without the dashes. Each has its values in order, and a switch has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flags(BTreeMap<String, Vec<String>>);

impl Flags {
    /// Appends `values` to the flag `name`. A flag that gets no values is kept as a switch.
    pub(crate) fn add(&mut self, name: &str, values: impl IntoIterator<Item = String>) {
        self.0.entry(name.to_owned()).or_default().extend(values);
    }

    /// Replaces the values of the flag `name`. If `values` is empty, the flag is removed.
    pub(super) fn replace(&mut self, name: &str, values: impl IntoIterator<Item = impl ToString>) {
        self.remove(name);
        for value in values {
            self.add(name, [value.to_string()]);
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn values(&self, name: &str) -> &[String] {
        self.0.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Formats the flags that `names` lists and that are present, in the order of `names`. Each has a space in front.
    pub(super) fn words(&self, names: &[&str]) -> String {
        let mut words = String::new();
        for name in names {
            let Some(values) = self.0.get(*name) else { continue };
            if values.is_empty() {
                words += &format!(" --{name}");
            }
            for value in values {
                words += &flag(name, value);
            }
        }
        words
    }
}

/// Formats a flag and its quoted value, with a space in front.
pub(super) fn flag(name: &str, value: &str) -> String {
    format!(" --{name} {}", quoted(value))
}

/// Formats one `--sweep KEY=VALUES` for each axis (swept key). `lists` has the values of each axis.
pub(super) fn sweep_flags(axes: &[Axis], lists: &[String]) -> String {
    axes.iter().zip(lists).map(|(axis, list)| flag("sweep", &format!("{}={list}", axis.key))).collect()
}

/// Quotes `text` as one shell word.
pub(crate) fn quoted(text: &str) -> String {
    // shlex would quote even `consumers=1,2` and `10%`, although an argument needs no quotes for `=` or `%`.
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./,:=@%+".contains(c)) {
        return text.to_owned();
    }
    let word = shlex::Quoter::new().allow_nul(true).quote(text);
    word.expect("only a NUL can be refused, and it is allowed").into_owned()
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn arguments_of_the_repeat_command_are_quoted_where_needed() {
        assert_eq!(quoted("reports/runs/latest"), "reports/runs/latest");
        assert_eq!(quoted("consumers=1,2"), "consumers=1,2");
        assert_eq!(quoted("my load.toml"), "'my load.toml'");
        assert_eq!(quoted("*.delivery.lost == 0"), "'*.delivery.lost == 0'");
        assert_eq!(quoted("it's"), r#""it's""#);
        assert_eq!(quoted(""), "''");
    }

    #[test]
    fn a_shell_reads_a_quoted_word_as_it_was() {
        for word in ["it's $HOME", r"a\b", "\"'`!", "{{id}}", "two\nlines"] {
            assert_eq!(shlex::split(&quoted(word)).unwrap(), [word]);
        }
    }
}
