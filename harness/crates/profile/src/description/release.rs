//! The release of a subject's server: a version, as in `nats@2.11.3`, or a fork, as in `valkey`.

use queuebench_testcontainers::{Server, ServerSetup};
use toml::Table;

use super::deployment::address;
use super::overrides::Source;
use super::{Backend, BackendName, Deployment, SettingsError, SubjectRequest, name};
use crate::profile::Profile;

pub(super) const VERSION: &str = "version";
/// The key that names a fork. A program names any server with it.
const SERVER: &str = "server";

/// The fork of the backend's server that `word` names, like Valkey for Redis.
fn fork_called(backend: Backend, word: &str) -> Option<&'static str> {
    backend.server_kinds().first()?.fork(word)
}

/// Whether this key chooses a fork, and is no setting of the client.
pub(super) fn is_key(backend: Backend, key: &str) -> bool {
    key == SERVER
        && Backend::ALL.contains(&backend)
        && backend.server_kinds().iter().any(|server| server.forks().count() > 0)
}

/// The fork that the run starts for the subject. With `at`, it starts none.
pub(super) fn fork(request: &SubjectRequest) -> Option<&'static str> {
    if address::from_request(request).is_some() {
        return None;
    }
    fork_called(request.backend, request.text_setting(SERVER)?)
}

impl BackendName {
    /// The release that the word asks for.
    pub fn setup(&self) -> ServerSetup {
        let fork = fork_called(self.backend, &self.without_version().name);
        ServerSetup { version: self.version().map(str::to_owned), fork, ..ServerSetup::default() }
    }
}

/// Drops the `v` of a version like `v2.11.3`, as tags and release pages write it.
pub(super) fn without_v(version: &str) -> &str {
    match version.strip_prefix(['v', 'V']) {
        Some(number) if number.starts_with(|c: char| c.is_ascii_digit()) => number,
        _ => version,
    }
}

/// Checks the version in a word of `--backends`.
pub(super) fn check_version(name: &BackendName, version: &str) -> Result<(), String> {
    if !Deployment::takes(name.backend, VERSION) {
        return Err(format!("a version needs a system with one broker or etcd, which {} is not", name.name));
    }
    ServerSetup { version: Some(version.to_owned()), ..name.setup() }
        .check_release(name.backend.server_kinds()[0])
}

/// Checks the fork and the version of the subject's server. `is_given` says that this server runs already.
pub(super) fn check(source: Source<'_>, is_given: bool) -> Result<(), SettingsError> {
    let request = source.request;
    let &[server] = request.backend.server_kinds() else { return Ok(()) };
    if is_key(request.backend, SERVER) && request.overrides.contains_key(SERVER) {
        check_fork(source, server, is_given)?;
    }
    let setup = Deployment::from_request(request).setup;
    if let Ok(word) = request.name.parse::<BackendName>()
        && let Some(named) = word.version()
        && let Some(version) = &setup.version
    {
        // `--processors` adds an ending such as `-x2` to the name.
        let agrees = named == version || named.starts_with(&format!("{version}-"));
        if !agrees {
            return Err(
                source.refuse_key(&[VERSION], format!("is {version}, but the system's name says {named}"))
            );
        }
    }
    setup.check_release(server).map_err(|reason| source.refuse_key(&[VERSION], reason))
}

/// Checks the key `server`, which must name `server` itself or one of its forks.
fn check_fork(source: Source<'_>, server: Server, is_given: bool) -> Result<(), SettingsError> {
    let request = source.request;
    let mut known = vec![server.name().to_lowercase()];
    known.extend(server.forks().map(str::to_lowercase));
    let word = request.text_setting(SERVER).unwrap_or_default().to_lowercase();
    if !known.contains(&word) {
        return Err(source.refuse_key(&[SERVER], format!("want {}", known.join(" or "))));
    }
    if is_given && let Some(fork) = fork(request) {
        let name = &request.name;
        return Err(source.refuse(format!(
            "it needs {fork}, but --at gives the address of a {server}; give it its own, with --at {name}=ADDRESS"
        )));
    }
    Ok(())
}

/// The table of a release that has none of its own: `nats@2.11.3` gets that of `nats`, and `valkey` that of `redis`. So
/// the clients of compared releases are alike. The keys that chose the other server stay behind.
pub(super) fn inherited_table(word: &str, profile: &Profile) -> Option<Table> {
    let plain = word.parse::<BackendName>().ok()?.without_version();
    let mut parents = Vec::new();
    if word.contains('@') {
        parents.push(plain.name.as_str());
    }
    if fork_called(plain.backend, &plain.name).is_some() {
        parents.push(plain.backend.name());
    }
    for parent in parents {
        let Some(table) = name::table_of(parent, profile) else { continue };
        // A table of that name may describe another backend.
        if table.get("backend").is_none_or(|backend| backend.as_str() == Some(parent)) {
            let mut inherited = table.clone();
            inherited.retain(|key, _| !["backend", "at", "image", "program", VERSION, SERVER].contains(&key));
            if let Some(key) = address::setting_of_client(plain.backend) {
                inherited.remove(key);
            }
            return Some(inherited);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::{Endpoints, configure_at};

    fn subject(name: &str, subjects: &str) -> Result<SubjectRequest, String> {
        let mut profile = Profile::load("steady", |_| ()).unwrap();
        profile.subjects = toml::from_str(subjects).unwrap();
        let request = SubjectRequest::new(name, &profile, None)?;
        configure_at(&request, &profile, &Endpoints::default(), "q").map_err(|it| it.to_string())?;
        Ok(request)
    }

    #[test]
    fn a_word_or_a_key_chooses_the_release() {
        for (name, subjects, fork, version) in [
            ("nats@2.11.1", "nats.version = '2.12.0'", None, Some("2.11.1")),
            ("nats@v2.11.3", "", None, Some("2.11.3")),
            ("old", "old.backend = 'pgmq@16'", None, Some("16")),
            ("valkey", "redis.version = '7.2'", Some("Valkey"), None),
            ("valkey@9.0.3", "", Some("Valkey"), Some("9.0.3")),
            ("valkey", "valkey.at = '127.0.0.1:1'", None, None),
            ("w", "w = { backend = 'program', command = ['w'], server = 'valkey' }", Some("Valkey"), None),
            ("nats@home", "'nats@home'.backend = 'nats'", None, None),
        ] {
            let setup = Deployment::from_request(&subject(name, subjects).unwrap()).setup;
            assert_eq!((setup.fork, setup.version.as_deref()), (fork, version), "{name}");
        }
    }

    #[test]
    fn a_release_has_the_client_of_its_backend_and_a_server_of_its_own() {
        let old = subject("nats@2.11.1", "nats = { max_deliver = 7, image = 'mine' }").unwrap();
        assert!(old.overrides.contains_key("max_deliver") && !old.overrides.contains_key("image"));
        let covers = |word: &str| word.parse::<BackendName>().unwrap().covers(&old);
        assert_eq!(["nats", "NATS@2.11.1", "nats@2.11.3"].map(covers), [true, true, false]);
    }

    #[test]
    fn a_wrong_release_is_refused_with_what_is_right() {
        for (name, subjects, wanted) in [
            ("memory@1.0.0", "", "one broker or etcd"),
            ("nats@", "", "want one like"),
            ("redis", "redis.version = '6.2.6'", "want 7.0 or newer"),
            ("redis", "redis.server = 'keydb'", "want redis or valkey"),
            ("nats@2.11.1", "'nats@2.11.1'.version = '2.11.3'", "says 2.11.1"),
        ] {
            let error = subject(name, subjects).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
