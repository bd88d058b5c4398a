//! Reads the keys of `[subjects.NAME]` that choose the version, configuration and limits of a started server.

use queuebench_messages::units::Size;
use queuebench_queue::Durability;
use queuebench_testcontainers::{ServerSettings, ServerSetup, SetupError};
use toml::Value;

use crate::description::overrides::Source;
use crate::description::release::{self, VERSION};
use crate::description::{Backend, Deployment, SettingsError, SubjectRequest};
use crate::profile::subject_table::{SERVER_FILE, SERVER_SETTINGS, flatten};

const CORES: &str = "cores";
const MEMORY: &str = "memory";
const FOR_SERVICE: &str = "(for a service)";

impl Deployment {
    /// The keys behind [`setup`](Self::setup).
    pub const SETUP_KEYS: [&str; 5] = [VERSION, SERVER_SETTINGS, SERVER_FILE, CORES, MEMORY];
    pub const SERVER_SETTINGS: &str = SERVER_SETTINGS;
    /// The key with which a `Broker` marks its server. Its value says whether that is a stock one.
    pub const FOR_SERVICE: &str = FOR_SERVICE;

    /// Whether a subject of this backend may have that one of the [`SETUP_KEYS`](Self::SETUP_KEYS).
    pub fn takes(backend: Backend, key: &str) -> bool {
        if backend.is_composite() || backend.server_kinds().len() != 1 {
            return false;
        }
        // Our own store is part of this program, so it has no version or configuration to choose.
        backend != Backend::Kv || key == CORES || key == MEMORY
    }
}

impl SubjectRequest {
    /// What its server gets of `server_file` and `server_settings`; `None` if it has neither.
    pub fn server_settings(&self) -> Result<Option<ServerSettings>, SetupError> {
        match self.backend.server_kinds().first() {
            Some(&server) => from_request(self).settings_for(server),
            None => Ok(None),
        }
    }

    /// What an acknowledgement of one of its servers survives, if those two keys decide that.
    pub(in crate::description) fn configured_durability(&self) -> Option<Durability> {
        let Ok(Some(settings)) = self.server_settings() else { return None };
        settings.durability(Deployment::from_request(self).durability)
    }
}

/// Whether the harness reads this key. A user's own backend without a server may have a setting called `version`.
pub(in crate::description) fn is_key(backend: Backend, key: &str) -> bool {
    if Deployment::SETUP_KEYS.contains(&key) {
        let is_setting_of_client = backend.is_custom() && backend.server_kinds().is_empty();
        return !is_setting_of_client;
    }
    key == FOR_SERVICE
}

/// The keys of the subject's table that this module reads, with their values.
fn setup_entries(request: &SubjectRequest) -> impl Iterator<Item = (&String, &Value)> {
    request.overrides.iter().filter(|(key, _)| is_key(request.backend, key))
}

/// The setup of the subject's server. It ignores the values that [`check`] refuses.
pub(super) fn from_request(request: &SubjectRequest) -> ServerSetup {
    let mut setup = ServerSetup { fork: release::fork(request), ..ServerSetup::default() };
    for (key, value) in setup_entries(request) {
        let _ = read(key, value, &mut setup);
    }
    setup
}

/// Checks the keys that set up the subject's server. `is_given` says that this server runs already.
pub(in crate::description) fn check(source: Source<'_>, is_given: bool) -> Result<(), SettingsError> {
    let backend = source.request.backend;
    for (key, value) in setup_entries(source.request) {
        if !Deployment::takes(backend, key) {
            let reason = format!("needs a system with one broker or etcd, which {backend} is not");
            return Err(source.refuse_key(&[key], reason));
        }
        if is_given {
            let reason = "is for a server that the run starts, but `at` or --at gives its address";
            return Err(source.refuse_key(&[key], reason));
        }
        read(key, value, &mut ServerSetup::default()).map_err(|reason| source.refuse_key(&[key], reason))?;
    }
    release::check(source, is_given)?;
    check_server_settings(source)
}

/// Checks what `server_file` and `server_settings` make together, and holds that against the subject's durability.
fn check_server_settings(source: Source<'_>) -> Result<(), SettingsError> {
    let settings = match source.request.server_settings() {
        Ok(Some(settings)) => settings,
        Ok(None) => return Ok(()),
        Err(SetupError::File(reason)) => return Err(source.refuse_key(&[SERVER_FILE], reason)),
        Err(SetupError::Setting { key, reason }) => {
            return Err(source.refuse_key(&[SERVER_SETTINGS, &key.escape_debug().to_string()], reason));
        }
    };
    let deployed = Deployment::from_request(source.request).durability;
    if deployed == Durability::Volatile
        && let Some(key) = settings.undone_by_volatile_client()
    {
        let reason = "has no effect with the class volatile; leave `durability` out";
        return Err(source.refuse_key(&[SERVER_SETTINGS, key], reason));
    }
    check_durability(source, settings.durability(deployed))
}

/// Refuses a class that the server's settings contradict.
fn check_durability(source: Source<'_>, configured: Option<Durability>) -> Result<(), SettingsError> {
    use Durability::{NodeLoss, PowerLoss, ProcessCrash, Volatile};
    let asked = source.request.stated_durability().or(source.request.durability);
    let class = match (configured, asked) {
        (Some(Volatile), Some(ProcessCrash | PowerLoss | NodeLoss)) => "volatile",
        (Some(ProcessCrash), Some(PowerLoss)) => "process-crash",
        _ => return Ok(()),
    };
    Err(source.refuse(format!(
        "the server's settings make its class {class}; change them, or leave `durability` out"
    )))
}

/// Reads the value of one key into `setup`. An error says what would be right.
fn read(key: &str, value: &Value, setup: &mut ServerSetup) -> Result<(), String> {
    let text = value.as_str().filter(|text| !text.is_empty());
    match key {
        VERSION => {
            let version = text.ok_or("want a version in quotes, like \"2.11.3\"")?;
            setup.version = Some(release::without_v(version).to_owned());
        }
        FOR_SERVICE => {
            setup.is_for_service = true;
            setup.is_stock = value.as_bool() == Some(true);
        }
        SERVER_FILE => setup.file = Some(text.ok_or("want the path of a file")?.into()),
        SERVER_SETTINGS => {
            let table = value.as_table().ok_or("want a table, like { io-threads = 4 }")?;
            flatten("", table, &mut setup.settings)?;
        }
        CORES => match value.as_integer().map(u16::try_from) {
            Some(Ok(count)) if count > 0 => setup.cores = Some(count),
            _ => return Err("want a whole number of cores, 1 or more".to_owned()),
        },
        MEMORY => match text.and_then(memory_size) {
            Some(Size(bytes)) if bytes > 0 => setup.memory_bytes = Some(bytes),
            _ => return Err("want a size, like \"512MiB\"".to_owned()),
        },
        _ => unreachable!("`{key}` is no key of a server's setup"),
    }
    Ok(())
}

/// Also takes Docker's `512m` and `1G`, which are powers of 1,024.
fn memory_size(text: &str) -> Option<Size> {
    let is_dockers = text.ends_with(['k', 'K', 'm', 'M', 'g', 'G']);
    if is_dockers { format!("{text}iB").parse().ok() } else { text.parse().ok() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::{Endpoints, configure_at};
    use crate::profile::Profile;

    fn configured(backend: &str, keys: &str) -> Result<(ServerSetup, serde_json::Value), String> {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let mut request = SubjectRequest::new(backend, &profile, None).unwrap();
        request.overrides = toml::from_str(keys).unwrap();
        let config =
            configure_at(&request, &profile, &Endpoints::default(), "q").map_err(|it| it.to_string())?.json;
        Ok((Deployment::from_request(&request).setup, config))
    }

    #[test]
    fn a_dotted_key_needs_no_quotes() {
        let keys = "server_settings = { 'num.io.threads' = 2, num.io.threads = 8, log.preallocate = true }";
        let settings = configured("kafka", keys).unwrap().0.settings;
        assert_eq!([&settings["num.io.threads"], &settings["log.preallocate"]], ["2", "true"]);
    }

    #[test]
    fn a_version_and_a_size_may_be_typed_as_for_docker() {
        for (size, bytes) in [("1G", 1 << 30), ("512m", 512 << 20), ("1.5g", 3 << 29), ("1GB", 1_000_000_000)]
        {
            assert_eq!(
                configured("nats", &format!("memory = '{size}'")).unwrap().0.memory_bytes,
                Some(bytes)
            );
        }
        assert_eq!(configured("nats", "version = 'v2.11.3'").unwrap().0.version.unwrap(), "2.11.3");
    }

    #[test]
    fn redis_with_io_threads_is_volatile_unless_it_flushes() {
        let class = |keys: &str| configured("redis", &format!("server_settings.io-threads = 4\n{keys}"));
        assert_eq!(class("").unwrap().1["redis"]["durability"], "volatile");
        assert_eq!(class("durability = 'power-loss'").unwrap().1["redis"]["durability"], "power-loss");
        assert_eq!(class("version = '7.2'").unwrap().1["redis"]["durability"], "process-crash");
        assert!(class("durability = 'process-crash'").unwrap_err().contains("class volatile"));
    }

    #[test]
    fn the_client_does_not_undo_an_asynchronous_commit() {
        let (_, config) = configured("postgres", "server_settings.synchronous_commit = 'off'").unwrap();
        assert_eq!(config["postgres"]["durability"], "volatile");
    }

    #[test]
    fn a_wrong_key_is_named_with_what_is_right() {
        for (backend, keys, wanted) in [
            ("nats", "cores = 0", "1 or more"),
            ("nats", "memory = 'much'", "512MiB"),
            ("nats", "server_settings = 4", "want a table"),
            ("nats", "server_settings.a = [1]", "a number, a switch or a string"),
            ("nats", "at = '127.0.0.1:1'\ncores = 1", "a server that the run starts"),
            ("redis", "server_settings.port = 1", "server_settings.port`: cannot be set"),
            ("redis", "server_file = '.'", "want a regular file"),
            ("postgres", "durability = 'power-loss'\nserver_settings.fsync = false", "class process-crash"),
            (
                "postgres",
                "durability = 'volatile'\nserver_settings.synchronous_commit = 'on'",
                "has no effect",
            ),
            ("composite", "version = '1.0.0'", "one broker"),
        ] {
            let error = configured(backend, keys).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
