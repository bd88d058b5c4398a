//! What the key `workload.message` changes in a profile.

use std::sync::Arc;

use queuebench_messages::envelope::Stamp;
use queuebench_messages::message::{MessageOutline, MessageSet, MessageSource};

use super::{Keys, Profile, ProfileError};

impl Profile {
    /// Reads the messages of `source`, which must be this profile's `workload.message`. Also caches their outline for
    /// all clones of the profile, so that `message_outline` need not read the file again.
    pub fn read_messages(&self, source: &MessageSource) -> Result<MessageSet, ProfileError> {
        let messages = source.read()?;
        // If an outline is cached already, that one stays.
        let _ = self.source.messages.set((source.clone(), messages.outline()));
        Ok(messages)
    }

    /// Returns the summary of `workload.message` that the checks before a run need, or `None` if the load is not for a
    /// service. Only the first call reads the file.
    ///
    /// # Errors
    /// When the messages cannot be read or do not fit the profile. The error names the file and the cause.
    pub fn message_outline(&self) -> Result<Option<Arc<MessageOutline>>, ProfileError> {
        let Some(source) = &self.workload.message else { return Ok(None) };
        match self.source.messages.get() {
            Some((read_from, outline)) if read_from == source => Ok(Some(Arc::clone(outline))),
            _ => Ok(Some(self.read_messages(source)?.outline())),
        }
    }

    /// Shares the cached outline of messages with `earlier`, from which this profile was derived, if both name the same
    /// messages. The file is then read only once.
    pub fn share_outline_of(&mut self, earlier: &Self) {
        if self.workload.message == earlier.workload.message {
            self.source.messages = Arc::clone(&earlier.source.messages);
        }
    }

    /// Checks the load against a destination that drops each message whose header `id_header` repeats an earlier value.
    /// Returns the text of an error if the load may repeat one. Returns `None` if it cannot, or the messages cannot be
    /// read.
    ///
    /// Each trial begins with the file's first message again, so a second trial repeats values too. `has_more_trials`
    /// says that further trials follow the profile's own, as in a search for the highest rate or a soak test.
    pub fn repeated_id(&self, id_header: &str, has_more_trials: bool) -> Option<String> {
        // `distinct` is the number of messages that go out before one repeats a value.
        let (name, distinct) = self.message_outline().ok()??.repeating_header(id_header)?;
        let is_one_trial = self.trials == 1 && !has_more_trials && self.warm_up_limit().is_zero();
        let planned: Option<f64> = self.phases.iter().map(|phase| self.planned_messages(phase)).sum();
        if is_one_trial && planned.is_some_and(|planned| planned <= distinct as f64) {
            return None;
        }
        Some(format!(
            "is stored by a stream, which drops each message that repeats a {name}, and this load would repeat one. \
             Give each message its own, as with --header '{name}={{{{uuid}}}}'"
        ))
    }

    /// Puts `mask` in place of the credentials among the headers of `workload.message`.
    pub fn mask_credentials(&mut self, mask: &str) {
        self.workload.message = self.workload.message.as_ref().map(|message| message.masked(mask));
    }

    /// Turns the profile into a load on a service, which sends no generated payload. The caller then sets
    /// `workload.message`.
    pub fn make_room_for_message(&mut self) {
        self.workload.payload = None;
        self.workload.consumers = 1;
        self.workload.stamp = Stamp::Body;
        self.take_defaults_of_services();
    }

    /// Sets the defaults of a load on a service: one trial, since the service acts on every message, and no generated
    /// keys, since messages go out as they were given. What a user's own profile file sets stays, and so do a trace's
    /// keys.
    pub(super) fn take_defaults_of_services(&mut self) {
        let is_built_in = self.source.is_built_in();
        if is_built_in || !self.source.has(&["trials"]) {
            self.trials = 1;
        }
        if self.workload.keys != Keys::Trace && (is_built_in || !self.source.has(&["workload", "keys"])) {
            self.workload.keys = Keys::None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use queuebench_messages::units::Size;

    use super::*;

    fn source(path: &Path) -> MessageSource {
        MessageSource { path: Some(path.to_owned()), ..MessageSource::default() }
    }

    fn dump_line(fields: &str) -> String {
        format!("{{\"topic\":\"t\",\"partition\":0,\"offset\":7,{fields}}}\n")
    }

    #[test]
    fn a_profile_for_services_sends_its_load_once_unless_it_says_otherwise() {
        let phase = "[[phase]]\nname = 'p'\nmodel = 'open'\nrate = '5/s'\nduration = '1s'";
        let parse = |head: &str| Profile::parse(&format!("name = 'a'\n{head}\n{phase}"), "a.toml");
        let once = parse("workload.message = 'order.json'").unwrap();
        assert_eq!(once.trials, 1);
        let thrice = parse("trials = 3\nworkload.message = { path = 'order.json', key = '{{id}}' }").unwrap();
        assert_eq!((thrice.trials, thrice.warm_up_limit()), (3, std::time::Duration::ZERO));
        let written = toml::to_string(&thrice).unwrap();
        assert!(!written.contains("payload"), "{written}");
        assert_eq!(Profile::parse(&written, "b.toml").unwrap(), thrice);

        for (head, words) in [
            ("workload = { message = 'a', payload = '1KiB' }", "either `payload` or `message`"),
            ("workload = { producers = 1 }", "missing field `payload`"),
            ("workload.message = { path = 'a', key = '{{key}}' }", "`{{key}}` is no placeholder"),
        ] {
            let error = parse(head).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }

    /// A profile that sends `count` messages of `source`.
    fn profile_of(source: MessageSource, count: u32) -> Profile {
        let phase = format!("[[phase]]\nname = 'p'\nmodel = 'open'\nrate = '{count}/s'\nduration = '1s'");
        let mut profile =
            Profile::parse(&format!("name = 'a'\nworkload.payload = '1KiB'\n{phase}"), "a").unwrap();
        profile.make_room_for_message();
        profile.workload.message = Some(source);
        profile
    }

    #[test]
    fn the_checks_of_a_profile_read_its_file_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "{{id}}").unwrap();
        let profile = profile_of(source(file.path()), 1);
        assert_eq!(profile.clone().check_files().unwrap(), Size(16));
        file.close().unwrap();
        assert!(profile.message_outline().unwrap().unwrap().has_ids());
    }

    #[test]
    fn an_id_header_may_not_repeat_within_the_load() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let repeats = |ids: &[&str], header: Option<&str>, count: u32, has_more_trials: bool| {
            let line = |id: &&str| dump_line(&format!(r#""payload":"a","headers":["Nats-Msg-Id","{id}"]"#));
            std::fs::write(file.path(), ids.iter().map(line).collect::<String>()).unwrap();
            let mut source = source(file.path());
            source.headers.extend(header.map(|value| ("Nats-Msg-Id".to_owned(), value.to_owned())));
            profile_of(source, count).repeated_id("nats-msg-id", has_more_trials).is_some()
        };
        assert!(!repeats(&["a", "b", "c"], None, 3, false));
        assert!(repeats(&["a", "b", "c"], None, 4, false));
        assert!(repeats(&["a", "b", "c"], None, 3, true));
        assert!(repeats(&["a", "b", "a"], None, 3, false));
        assert!(!repeats(&[""], None, 3, false), "an empty id is none");
        assert!(!repeats(&["a"], Some("order-{{id}}"), 3, true));
        assert!(!repeats(&["a"], Some("order"), 1, false));
        assert!(repeats(&["a", "b"], Some("{{now}}"), 2, false));
    }
}
