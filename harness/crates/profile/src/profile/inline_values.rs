//! The values of messages and results that stand in a profile file itself: a service's key, headers, `expect` and `url`.
//!
//! A run's files have `***` in their place. An `[[input]]` names the profile file that *gives* them, so a repeated run reads
//! them from there. A value that the user typed in the command is given by no file, and stays.

use std::path::Path;

use indexmap::IndexMap;

use super::{InputFile, Profile, ProfileError, RunnerFiles, hide_in_url, placeholder_in, text};

/// What a run's files have in place of a value or a credential.
pub const HIDDEN: &str = "***";

/// The key of a service's table that has values of results.
pub const EXPECT: &str = "expect";

struct InlineValue<'a> {
    /// Like `workload.message.headers.tenant`.
    name: String,
    text: &'a mut String,
    hide: fn(&str) -> String,
}

/// Hides the value of an expectation like `body.status=SUCCESS`, and keeps its place.
pub fn hide_expectation(expectation: &str) -> String {
    match expectation.split_once('=') {
        Some((place, _value)) => format!("{place}={HIDDEN}"),
        None => HIDDEN.to_owned(),
    }
}

/// Hides the text of a key or a header. Its placeholders stay, since they tell how the messages differ.
pub(super) fn hide_template(template: &str) -> String {
    let mut hidden = String::new();
    let mut rest = template;
    while let Some(placeholder) = placeholder_in(rest) {
        let (before, after) = rest.split_once(placeholder).unwrap_or_default();
        if !before.is_empty() {
            hidden.push_str(HIDDEN);
        }
        hidden.push_str(placeholder);
        rest = after;
    }
    if !rest.is_empty() {
        hidden.push_str(HIDDEN);
    }
    hidden
}

/// Adds the one or several `expectations` of a subject to `values`.
fn add_expectations<'a>(subject: &str, expectations: &'a mut toml::Value, values: &mut Vec<InlineValue<'a>>) {
    let expectations = match expectations {
        toml::Value::Array(several) => several.as_mut_slice(),
        one => std::slice::from_mut(one),
    };
    for (number, expectation) in (1_usize..).zip(expectations) {
        if let toml::Value::String(text) = expectation {
            let name = format!("subjects.{subject}.{EXPECT}.{number}");
            values.push(InlineValue { name, text, hide: hide_expectation });
        }
    }
}

impl InlineValue<'_> {
    /// Whether hiding would take nothing away.
    fn is_shown_whole(&self) -> bool {
        (self.hide)(self.text.as_str()) == *self.text
    }

    fn is_hidden(&self) -> bool {
        self.is_shown_whole() && self.text.contains(HIDDEN)
    }
}

impl InputFile {
    /// Reads the profile that this input names, without checking its load.
    ///
    /// # Errors
    /// When the file is gone or has changed.
    pub fn read_profile(&self) -> Result<Profile, ProfileError> {
        // To open a pipe again would wait for a writer.
        if !RunnerFiles::locate(&self.path).is_file() {
            return Err(self.refuse("is missing"));
        }
        let text =
            text::read(&self.path).map_err(|error| self.refuse(&format!("cannot be read: {error}")))?;
        if Self::from_profile_text(&self.path, &text, Vec::new()).sha256 != self.sha256 {
            return Err(self.refuse("has changed"));
        }
        toml::from_str(&text).map_err(|_| self.refuse("is no profile"))
    }
}

impl Profile {
    fn inline_values_mut(&mut self) -> Vec<InlineValue<'_>> {
        let mut values = Vec::new();
        if let Some(message) = &mut self.workload.message {
            if let Some(text) = &mut message.key {
                values.push(InlineValue {
                    name: "workload.message.key".to_owned(),
                    text,
                    hide: hide_template,
                });
            }
            for (header, text) in &mut message.headers {
                let name = format!("workload.message.headers.{header}");
                values.push(InlineValue { name, text, hide: hide_template });
            }
        }
        for (subject, table) in &mut self.subjects {
            for (key, value) in table.iter_mut() {
                if key == EXPECT {
                    add_expectations(subject, value, &mut values);
                } else if key == "url"
                    && let toml::Value::String(text) = value
                {
                    values.push(InlineValue {
                        name: format!("subjects.{subject}.url"),
                        text,
                        hide: hide_in_url,
                    });
                }
            }
        }
        values
    }

    /// The inline values that have something to hide, by the names that `gives` has.
    pub fn inline_values(&self) -> IndexMap<String, String> {
        let mut values = IndexMap::new();
        for value in self.clone().inline_values_mut() {
            if !value.is_shown_whole() {
                values.insert(value.name, value.text.clone());
            }
        }
        values
    }

    /// Completes a profile that was parsed from `text` at `path`. It gets the values that its inputs give, and that file
    /// becomes an input if it has values of its own.
    pub(super) fn take_inline_values(&mut self, path: &Path, text: &str) -> Result<(), ProfileError> {
        let own: Vec<String> = self.inline_values().into_keys().collect();
        let mut inputs = Vec::new();
        for mut input in std::mem::take(&mut self.inputs) {
            if input.is_profile() {
                // The user may have put a value back by hand.
                input.gives.retain(|name| !own.contains(name));
                if input.gives.is_empty() {
                    continue;
                }
                self.take_values_of(&input)?;
            }
            inputs.push(input);
        }
        if !own.is_empty() {
            inputs.push(InputFile::from_profile_text(path, text, own));
        }
        self.inputs = inputs;
        Ok(())
    }

    fn take_values_of(&mut self, input: &InputFile) -> Result<(), ProfileError> {
        let given = input.read_profile()?.inline_values();
        for value in self.inline_values_mut() {
            if value.is_hidden()
                && input.gives.contains(&value.name)
                && let Some(text) = given.get(&value.name)
            {
                value.text.clone_from(text);
            }
        }
        Ok(())
    }

    /// Takes out of each input's `gives` what the command has replaced, so that a repeated run does not get the file's value.
    pub fn forget_replaced_values(&mut self) {
        let present = self.inline_values();
        for mut input in std::mem::take(&mut self.inputs) {
            // If the file cannot be read again, all its values stay hidden.
            if input.is_profile()
                && let Ok(original) = input.read_profile()
            {
                let given = original.inline_values();
                input.gives.retain(|name| present.get(name) == given.get(name));
                if input.gives.is_empty() {
                    continue;
                }
            }
            self.inputs.push(input);
        }
    }

    /// Hides each value that a profile file has given.
    pub fn hide_inline_values(&mut self) {
        let given: Vec<String> = self.inputs.iter().flat_map(|input| input.gives.clone()).collect();
        for value in self.inline_values_mut() {
            if given.contains(&value.name) {
                *value.text = (value.hide)(value.text.as_str());
            }
        }
    }

    /// Fails if the load would send or expect the stars that stand for a value.
    pub(super) fn refuse_hidden_values(&self) -> Result<(), ProfileError> {
        for value in self.clone().inline_values_mut() {
            if value.is_hidden() {
                let message = format!(
                    "`{}` has {HIDDEN}, which stands for a value that a run did not keep; put it back",
                    value.name
                );
                return Err(ProfileError::without_line(&format!("profile {}", self.name), message));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "name = 'own'\nphase = [{ name = 'a', model = 'open', rate = '1/s', duration = '1s' }]\n\
        subjects.shop.expect = ['body.city=Oslo']\n\
        workload.message = { path = 'a.json', key = 'Ada-{{id}}', headers = { tenant = 'acme', trace = '{{uuid}}' } }";

    fn saved_and_loaded(path: &Path, text: &str) -> Result<Profile, ProfileError> {
        std::fs::write(path, text).unwrap();
        Profile::load(path.to_str().unwrap(), |_| ())
    }

    #[test]
    fn hidden_values_come_back_from_their_file_and_a_typed_one_stays() {
        let dir = tempfile::tempdir().unwrap();
        let mut profile = saved_and_loaded(&dir.path().join("own.toml"), OWN).unwrap();
        profile.workload.message.as_mut().unwrap().headers["tenant"] = "typed".to_owned();
        let sent = profile.inline_values();
        profile.forget_replaced_values();
        profile.hide_inline_values();
        let written = toml::to_string(&profile).unwrap();
        for part in ["***{{id}}", "body.city=***", "typed", "{{uuid}}"] {
            assert!(written.contains(part), "{part}: {written}");
        }
        assert!(profile.check_inputs().unwrap_err().to_string().contains("`workload.message.key` has ***"));

        let again = dir.path().join("again.toml");
        assert_eq!(saved_and_loaded(&again, &written).unwrap().inline_values(), sent);
        std::fs::write(dir.path().join("own.toml"), OWN.replace("Ada", "Bob")).unwrap();
        let error = saved_and_loaded(&again, &written).unwrap_err().to_string();
        assert!(error.contains("own.toml: has changed"), "{error}");
    }
}
