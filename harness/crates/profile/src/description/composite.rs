//! A composite subject: its children, each a subject with settings and servers of its own.
//!
//! The word `redis+kafka` and a table `children` name them; a plain `composite` has NATS and Kafka. The key `children`
//! of the request holds them in one form, so that a run's folder can repeat the subject.

use queuebench_queue::composite::MAX_CHILDREN;
use queuebench_queue::{CompositeConfig, QueueConfig};
use queuebench_testcontainers::Server;
use serde_json::json;
use toml::{Table, Value};

use super::overrides::Source;
use super::{Backend, BackendName, Deployment, Endpoints, Kind, SettingsError, SubjectRequest};

const CHILDREN: &str = "children";
const BACKEND: &str = "backend";

/// The server of each child that has one. A [`Backend`] is `Copy`, so the list has a fixed size.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ChildServers {
    servers: [Server; MAX_CHILDREN],
    count: usize,
}

impl ChildServers {
    pub(super) fn as_slice(&self) -> &[Server] {
        &self.servers[..self.count]
    }
}

impl Backend {
    /// Whether it writes to several queues, be they the usual two or others.
    pub fn is_composite(self) -> bool {
        self.family() == super::Family::Composite
    }

    /// The composite of these children. It leaves out the servers that the list has no room for; [`configure`] refuses
    /// so many children.
    pub(super) fn composite_of(children: impl Iterator<Item = Self>) -> Self {
        let mut list = ChildServers { servers: [Server::Nats; MAX_CHILDREN], count: 0 };
        for server in children.flat_map(Self::fixed_servers).take(MAX_CHILDREN) {
            list.servers[list.count] = *server;
            list.count += 1;
        }
        Self(Kind::Composite(list))
    }

    /// Only a single queue of ours can be a child.
    pub(super) fn check_as_child(self) -> Result<(), String> {
        if QueueConfig::SINGLE.contains(&self.name()) {
            return Ok(());
        }
        Err(format!(
            "{self} cannot be the child of a composite; want one of {}",
            QueueConfig::SINGLE.join(", ")
        ))
    }
}

impl SubjectRequest {
    /// The children of a composite, in order; none for another subject. [`configure_at`](super::configure_at) reports a
    /// child that cannot be read.
    pub fn children(&self) -> Vec<Self> {
        self.read_children().unwrap_or_default()
    }

    /// The table within a composite's `settings` whose keys win for this child. It is added if there is none.
    pub fn settings_of_child<'t>(settings: &'t mut Table, child: &str) -> &'t mut Table {
        let entry = settings.entry(child).or_insert(Table::new().into());
        if !entry.is_table() {
            *entry = Table::new().into();
        }
        entry.as_table_mut().expect("it was just made a table")
    }

    /// A remark for each empty table that is named after a backend and not after a child. Stored profiles have such
    /// tables, so only one with settings is an error.
    pub fn tables_without_effect(&self) -> Vec<String> {
        let children = self.children();
        let mut remarks = Vec::new();
        for (key, value) in &self.overrides {
            if self.is_table_of_stranger(key, &children) && value.as_table().is_some_and(Table::is_empty) {
                remarks.push(format!("`subjects.{}.{key}` {}", self.name, has_no_effect(&children)));
            }
        }
        remarks
    }

    /// Whether a key of a composite's table is about children, and no setting of the composite itself.
    pub(super) fn is_key_of_children(&self, key: &str) -> bool {
        if !self.backend.is_composite() || !self.overrides.get(key).is_some_and(Value::is_table) {
            return false;
        }
        key == CHILDREN || self.declared().contains_key(key) || key.parse::<BackendName>().is_ok()
    }

    /// The keys that lead from the subject's table to that of a child.
    pub(super) fn path_of_child<'a>(&self, child: &'a str) -> Vec<&'a str> {
        if self.overrides.contains_key(child) { vec![child] } else { vec![CHILDREN, child] }
    }

    /// Writes the children of `word` into the settings, checks all children, and notes their servers in the backend.
    /// An error has the keys that lead to its cause.
    pub(super) fn declare_children(&mut self, word: &BackendName) -> Result<(), ChildError> {
        if word.backend != Backend::Composite {
            let declared = children_of_word(word);
            if self.overrides.insert(CHILDREN.to_owned(), declared.into()).is_some() {
                let reason =
                    format!("`{}` names the children already; want `backend = \"composite\"`", word.name);
                return Err(ChildError { keys: vec![CHILDREN.to_owned()], reason });
            }
        }
        let Some(Value::Table(declared)) = self.overrides.get_mut(CHILDREN) else { return Ok(()) };
        let mut backends = Vec::new();
        for (name, table) in declared.iter_mut() {
            let child = read_child(name, table)?;
            let mut settings = child.overrides;
            settings.insert(BACKEND.to_owned(), child.backend.name().into());
            *table = settings.into();
            backends.push(child.backend);
        }
        self.backend = Backend::composite_of(backends.into_iter());
        Ok(())
    }

    /// The table of each child by its name: the key `children`, or else an empty one for NATS and for Kafka.
    fn declared(&self) -> Table {
        match self.overrides.get(CHILDREN) {
            Some(Value::Table(declared)) => declared.clone(),
            _ => {
                Server::QUEUES.iter().map(|server| (server.name().to_owned(), Table::new().into())).collect()
            }
        }
    }

    /// Each child as a subject of its own, with the settings that it gets from the composite.
    fn read_children(&self) -> Result<Vec<Self>, ChildError> {
        if !self.backend.is_composite() {
            return Ok(Vec::new());
        }
        let mut children = Vec::new();
        for (name, mut table) in self.declared() {
            // A table with the child's name beside `children` wins over the one within it.
            if let Value::Table(settings) = &mut table
                && let Some(Value::Table(more)) = self.overrides.get(&name)
            {
                settings.extend(more.clone());
            }
            let mut child = read_child(&name, &table)?;
            child.durability = self.durability;
            if child.backend.takes_replicas() {
                self.hand_down("replicas", &mut child);
            }
            self.hand_down(Deployment::ALLOW_HARM, &mut child);
            children.push(child);
        }
        Ok(children)
    }

    /// Gives a child the composite's value of `key`, unless it has its own.
    fn hand_down(&self, key: &str, child: &mut Self) {
        if let Some(value) = self.overrides.get(key) {
            child.overrides.entry(key).or_insert(value.clone());
        }
    }

    /// Whether the key has a table that is named after a backend, but after none of the `children`.
    fn is_table_of_stranger(&self, key: &str, children: &[Self]) -> bool {
        key != CHILDREN && self.is_key_of_children(key) && children.iter().all(|child| child.name != key)
    }
}

/// Why a child cannot be read.
#[derive(Debug)]
pub(super) struct ChildError {
    /// The keys below the subject's table.
    pub(super) keys: Vec<String>,
    pub(super) reason: String,
}

impl ChildError {
    pub(super) fn keys(&self) -> Vec<&str> {
        self.keys.iter().map(String::as_str).collect()
    }
}

/// The table `children` for a word like `kafka@3.9.1+kafka`. A second child of the same word is numbered.
fn children_of_word(word: &BackendName) -> Table {
    let mut children = Table::new();
    for part in word.name.split('+') {
        let mut name = part.to_owned();
        let mut number = 1;
        while children.contains_key(&name) {
            number += 1;
            name = format!("{part}-{number}");
        }
        children.insert(name, Table::from_iter([(BACKEND.to_owned(), part.into())]).into());
    }
    children
}

/// Reads one entry of the table `children`.
fn read_child(name: &str, table: &Value) -> Result<SubjectRequest, ChildError> {
    child_request(name, table)
        .map_err(|reason| ChildError { keys: vec![CHILDREN.to_owned(), name.to_owned()], reason })
}

fn child_request(name: &str, table: &Value) -> Result<SubjectRequest, String> {
    let Some(mut overrides) = table.as_table().cloned() else {
        return Err("want a table, like { backend = \"redis\" }".to_owned());
    };
    let word: BackendName = match overrides.remove(BACKEND) {
        Some(Value::String(word)) => word.parse()?,
        Some(other) => return Err(format!("its `backend` must be a word, not {other}")),
        None => name.parse().map_err(|unknown| format!("{unknown}; or give it a `backend`"))?,
    };
    word.backend.check_as_child()?;
    word.add_settings(&mut overrides).map_err(|reason| format!("its `version` {reason}"))?;
    Ok(SubjectRequest { name: name.to_owned(), backend: word.backend, durability: None, overrides })
}

fn has_no_effect(children: &[SubjectRequest]) -> String {
    let names: Vec<_> = children.iter().map(|child| child.name.as_str()).collect();
    format!(
        "has no effect, because the children are {}; a `backend` like \"redis+kafka\" chooses others",
        names.join(" and ")
    )
}

/// The settings of a composite: those of each child, and then its own.
pub(super) fn configure(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<super::Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    // A list would go to the client as it is, with addresses of servers that the run neither starts nor examines.
    if request.overrides.get(CHILDREN).is_some_and(|children| !children.is_table()) {
        return Err(source.refuse_key(&[CHILDREN], "want a table, like { old = { backend = \"redis\" } }"));
    }
    let children =
        request.read_children().map_err(|error| source.refuse_key(&error.keys(), &error.reason))?;
    for (key, value) in &request.overrides {
        if request.is_table_of_stranger(key, &children) && !value.as_table().is_some_and(Table::is_empty) {
            return Err(source.refuse_key(&[key], has_no_effect(&children)));
        }
    }
    super::ids::refuse_any(source)?;
    let of_children = endpoints_of_children(endpoints, &children);
    check_apart(source, &children, &of_children)?;
    let mut configs = Vec::new();
    for (child, endpoints) in children.iter().zip(&of_children) {
        let source = Source { request: child, profile, parent: Some(request) };
        super::ids::refuse_any(source)?;
        configs.push(super::settings::configure_from(source, endpoints, name)?.json);
    }
    let own = CompositeConfig { max_in_flight: profile.max_in_flight(), ..CompositeConfig::new(configs) };
    let mut value = json!({ "composite": own });
    source.overlay(&mut value)?;
    source.validate(value)
}

/// The servers of each child. Those of one kind are listed child after child.
fn endpoints_of_children<'a>(endpoints: &Endpoints<'a>, children: &[SubjectRequest]) -> Vec<Endpoints<'a>> {
    let mut unassigned = endpoints.running.clone();
    let mut divided = Vec::new();
    for (index, child) in children.iter().enumerate() {
        let kinds = child.backend.server_kinds();
        let deployment = Deployment::from_request(child);
        let is_last_of_kind = children[index + 1..].iter().all(|later| later.backend.server_kinds() != kinds);
        let next_server = unassigned.iter().find(|server| kinds.contains(&server.backend()));
        let count = if is_last_of_kind {
            usize::MAX
        } else if next_server.is_some_and(|server| server.external_access().is_some()) {
            // One address leads to all members of a server that runs already.
            1
        } else {
            usize::from(deployment.replicas)
        };
        let running =
            unassigned.extract_if(.., |server| kinds.contains(&server.backend())).take(count).collect();

        let mut external = kinds.to_vec();
        if deployment.at.is_none() {
            external.retain(|server| endpoints.external.contains(server));
        }
        divided.push(Endpoints { running, external });
    }
    divided
}

/// Refuses two children on the same given server. They would share the trial's queue.
fn check_apart(
    source: Source<'_>,
    children: &[SubjectRequest],
    endpoints: &[Endpoints<'_>],
) -> Result<(), SettingsError> {
    let mut given = Vec::new();
    for (child, endpoints) in children.iter().zip(endpoints) {
        if !endpoints.has_given() {
            continue;
        }
        let place = (child.backend.server_kinds(), Deployment::from_request(child).at);
        if given.contains(&place) {
            let server = endpoints.external.first().map_or(child.backend.name(), |server| server.name());
            return Err(
                source.refuse(format!("two children would use the same {server}; give each its own `at`"))
            );
        }
        given.push(place);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::configure_at;
    use crate::profile::Profile;

    fn subject(name: &str, subjects: &str) -> Result<(SubjectRequest, serde_json::Value), String> {
        let mut profile = Profile::load("steady", |_| ()).unwrap();
        profile.subjects = toml::from_str(subjects).unwrap();
        let request = SubjectRequest::new(name, &profile, None)?;
        let config =
            configure_at(&request, &profile, &Endpoints::default(), "q").map(|configured| configured.json);
        Ok((request, config.map_err(|error| error.to_string())?))
    }

    fn names(request: &SubjectRequest) -> Vec<String> {
        request.children().into_iter().map(|child| child.name).collect()
    }

    #[test]
    fn a_word_or_a_table_names_the_children() {
        for (name, subjects, children, servers) in [
            ("composite", "", ["nats", "kafka"], "nats kafka"),
            ("valkey+pgmq", "", ["valkey", "pgmq"], "redis postgres"),
            ("memory+redis", "", ["memory", "redis"], "redis"),
            ("kafka@3.9.1+kafka", "", ["kafka@3.9.1", "kafka"], "kafka kafka"),
            ("m", "m.backend = 'nats+nats'", ["nats", "nats-2"], "nats nats"),
            (
                "m",
                "m = { backend = 'composite', children = { old.backend = 'redis', new.backend = 'nats' } }",
                ["old", "new"],
                "redis nats",
            ),
        ] {
            let (request, _) = subject(name, subjects).unwrap();
            assert_eq!(
                (request.backend.name(), names(&request)),
                ("composite", children.map(String::from).into())
            );
            let kinds: Vec<_> = request.backend.server_kinds().iter().map(|server| server.name()).collect();
            assert_eq!(kinds.join(" "), servers);
        }
    }

    #[test]
    fn each_child_has_its_own_settings_and_its_own_servers() {
        let table = "m = { backend = 'kafka+kafka', strategy = 'best-effort', kafka-2.linger_ms = 7 }";
        let (request, config) = subject("m", table).unwrap();
        let linger_ms = |child: usize| &config["composite"]["children"][child]["kafka"]["linger_ms"];
        assert_eq!([linger_ms(0), linger_ms(1)], [1, 7]);
        assert_eq!(config["composite"]["strategy"], "best-effort");
        let parts = request.parts();
        assert_ne!(parts[0].deployment, parts[1].deployment);
        assert_eq!(parts[0].deployment, Deployment::from_request(&subject("kafka", "").unwrap().0));
    }

    #[test]
    fn replicas_go_to_the_children_that_can_have_them() {
        let (request, _) = subject("m", "m = { backend = 'redis+kafka', replicas = 3 }").unwrap();
        let replicas: Vec<_> = request.parts().iter().map(|part| part.deployment.replicas).collect();
        assert_eq!(replicas, [1, 3]);
    }

    #[test]
    fn a_table_without_effect_is_named() {
        let (request, _) = subject("composite", "composite = { redis = {}, kafka = {} }").unwrap();
        let remarks = request.tables_without_effect();
        assert!(
            matches!(&remarks[..], [only] if only.starts_with("`subjects.composite.redis` has no effect"))
        );
    }

    #[test]
    fn a_wrong_child_is_refused_with_its_place() {
        for (name, subjects, wanted) in [
            ("redis+kafak", "", "did you mean `kafka`"),
            ("redis+", "", "is not a backend"),
            ("redis+kv", "", "kv cannot be the child of a composite"),
            ("composite", "composite.redis.trim = false", "composite.redis`: has no effect"),
            ("m", "m = { backend = 'redis+nats', redis.trim = 3 }", "`subjects.m.redis.trim`"),
            ("m", "m = { backend = 'redis+nats', children = {} }", "names the children already"),
            ("m", "m = { backend = 'redis+nats', version = '8.0' }", "one broker"),
            ("m", "m = { backend = 'redis+nats', nats.message_ids = 'none' }", "has no effect"),
            ("composite", "composite.children.old = {}", "children.old`: `old` is not a backend"),
            ("composite", "composite.children.redis = {}", "a composite has 2 to 16"),
            ("m", "m = { backend = 'nats+nats', nats.at = 'a:1', nats-2.at = 'a:1' }", "the same nats"),
        ] {
            let error = subject(name, subjects).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
