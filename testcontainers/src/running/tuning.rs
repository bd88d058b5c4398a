//! Tells how a server that this crate started differs from one as its maker ships it.

use crate::running::Running;

impl Running {
    /// The settings that can change a figure and are not the maker's defaults, each as `key=value`.
    pub fn changed_defaults(&self) -> Vec<String> {
        let defaults = self.backend().recipe().defaults();
        let lines = self.facts().configuration.iter().flat_map(|(_, text)| text.lines());
        lines.filter_map(|line| changed(line, defaults)).collect()
    }

    /// The limits that the server's configuration raises, and that as shipped would refuse messages of `payload_bytes` or so
    /// many `clients`. Each is its key and the maker's default.
    pub fn raised_limits(&self, payload_bytes: usize, clients: usize) -> Vec<(&'static str, &'static str)> {
        let recipe = self.backend().recipe();
        let changed = self.changed_defaults();
        let is_raised = |&(key, default): &(&str, &str)| {
            let needed = match key {
                _ if Some(key) == recipe.payload_limit() => payload_bytes,
                _ if Some(key) == recipe.connection_limit() => clients,
                _ => return false,
            };
            default.parse().is_ok_and(|most: usize| needed > most)
                && changed.iter().any(|setting| setting.split('=').next() == Some(key))
        };
        recipe.defaults().iter().copied().filter(is_raised).collect()
    }

    /// The memory that the server reserves whatever the load, if that is known.
    pub fn fixed_heap_bytes(&self) -> Option<u64> {
        self.backend()
            .recipe()
            .fixed_heap_bytes(self.memory_limit())
            .filter(|_| self.external_access().is_none())
    }
}

fn changed(line: &str, defaults: &[(&str, &str)]) -> Option<String> {
    const SEPARATORS: [char; 3] = [' ', '=', ':'];
    let (key, value) = line.trim().split_once(SEPARATORS)?;
    let value = value.trim_start_matches(SEPARATORS);
    defaults
        .iter()
        .any(|(known, default)| *known == key && *default != value)
        .then(|| format!("{key}={value}"))
}
