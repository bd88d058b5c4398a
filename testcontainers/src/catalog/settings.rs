//! Applies a user's file and settings in the dialect of one server.

use crate::recipe::setup::dialect::{Dialect, Item, Setting};
use crate::recipe::setup::rules::{Reason, is_listed, is_plain};
use crate::recipe::setup::settings::{Settings, SetupError};
use crate::request::{Server, ServerSetup, StartError};

#[cfg(test)]
mod tests;

impl Server {
    /// Those lines of its log in which the server refuses a setting.
    pub fn complaints_in(self, lines: &[String]) -> impl Iterator<Item = &String> {
        lines.iter().filter(move |line| !complaints(self, line).is_empty())
    }
}

impl ServerSetup {
    /// Whether it has a file or settings, or leaves out our tuning.
    pub fn configures(&self) -> bool {
        self.file.is_some() || !self.settings.is_empty() || self.is_stock
    }

    /// Reads the file, and lays the settings over it. `None` if there are neither.
    pub fn settings_for(&self, server: Server) -> Result<Option<Settings>, SetupError> {
        let Some(dialect) = server.recipe().dialect().filter(|_| self.configures()) else { return Ok(None) };
        Settings::read(dialect, self).map(Some)
    }

    /// The settings that could make a server run something.
    pub fn settings_that_need_consent(&self, server: Server) -> impl Iterator<Item = (&String, &String)> {
        // `yes` and `true` are commands too.
        let is_command = move |key: &str| {
            server
                .recipe()
                .dialect()
                .is_some_and(|it| it.objection(&it.canonical(key), "yes") == Some(Reason::Program))
        };
        self.settings.iter().filter(move |(key, value)| !is_plain(value) || is_command(key))
    }

    /// Rewrites `text`, which is our own main configuration file.
    pub(crate) fn apply(&self, server: Server, text: &mut String) -> Result<(), StartError> {
        let invalid = |reason| StartError::Option { option: "setup", reason };
        let Some(users) = self.settings_for(server).map_err(|error| invalid(error.to_string()))? else {
            return Ok(());
        };
        let mut all = parse(users.dialect, text).ok_or_else(|| {
            invalid("the data folder's path cannot be written into the server's configuration file; choose another with --data-dir".to_owned())
        })?;
        let replaced = if users.has_file { users.dialect.our_tuning() } else { &[] };
        all.retain(|ours| !users.taken.contains_key(&ours.key) && !replaced.contains(&ours.key.as_str()));
        text.clear();
        if self.is_stock {
            all.retain(|ours| !is_listed(users.dialect.not_stock(), &ours.key));
            text.push_str(&users.dialect.stock_preamble(&all));
        }
        all.extend(users.taken.into_values());
        text.push_str(&users.dialect.write(&all));
        Ok(())
    }

    /// Replaces the arguments of a server that checks its flags, but not its file.
    pub(crate) fn fit_arguments(
        &self,
        server: Server,
        files: &[(String, String)],
        arguments: &mut Vec<String>,
    ) {
        let dialect = server.recipe().dialect().filter(|_| self.configures());
        if let Some(flags) = dialect.and_then(|it| it.arguments(&parse(it, &files.first()?.1)?)) {
            *arguments = flags;
        }
    }
}

/// Reads a file that we wrote, which includes no other.
fn parse(dialect: &dyn Dialect, text: &str) -> Option<Vec<Setting>> {
    let setting = |item| if let Item::Setting(setting) = item { Some(setting) } else { None };
    dialect.parse(text).ok()?.into_iter().map(setting).collect()
}

/// The lines of a log that are about a wrong setting.
pub(crate) fn complaints(server: Server, log: &str) -> String {
    let words = server.recipe().dialect().map(Dialect::complaints).unwrap_or_default();
    log.split_inclusive('\n').filter(|line| words.iter().any(|it| line.contains(it))).collect()
}

/// The keys and values in a configuration file that we wrote.
pub(crate) fn settings_in(server: Server, text: &str) -> Vec<(String, String)> {
    let items = server.recipe().dialect().and_then(|dialect| dialect.parse(text).ok()).unwrap_or_default();
    let pair = |item| match item {
        Item::Setting(setting) => Some((setting.key, setting.value)),
        Item::Include { .. } => None,
    };
    items.into_iter().filter_map(pair).collect()
}
