//! The address in a subject's table.
//!
//! The key `at` names a server that runs already. A client has a setting for its address too, like Kafka's `brokers`.
//! That setting counts as `at`, so that no client leaves for a server that the run takes for its own.

use queuebench_testcontainers::Server;
use toml::Value;

use crate::description::overrides::Source;
use crate::description::{Backend, Deployment, Family, SettingsError, SubjectRequest};

impl Deployment {
    /// The setting in which the built-in client of this kind of server has its address.
    pub fn address_setting(server: Server) -> &'static str {
        match server {
            Server::Nats => "servers",
            Server::Kafka => "brokers",
            Server::Etcd | Server::Kv => "endpoints",
            _ => "address",
        }
    }
}

/// The setting in which this backend's client has its address. `None` unless that is a built-in client of one server.
pub(in crate::description) fn setting_of_client(backend: Backend) -> Option<&'static str> {
    match (backend.family(), backend.server_kinds()) {
        (Family::Queue | Family::Service | Family::Store, &[server]) => {
            Some(Deployment::address_setting(server))
        }
        _ => None,
    }
}

/// The address that the subject's table gives, in either way.
pub(in crate::description) fn from_request(request: &SubjectRequest) -> Option<String> {
    if let Some(address) = request.text_setting("at") {
        return Some(address.to_owned());
    }
    read(request.overrides.get(setting_of_client(request.backend)?)?)
}

/// Reads a text, or joins a list of texts with commas. Returns `None` for any other value, and for an empty one.
fn read(value: &Value) -> Option<String> {
    let address = match value {
        Value::Array(items) => items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?.join(","),
        other => other.as_str()?.to_owned(),
    };
    if address.is_empty() { None } else { Some(address) }
}

/// Checks the client's setting for its address, if the subject has it.
pub(super) fn check_setting_of_client(source: Source<'_>) -> Result<(), SettingsError> {
    let SubjectRequest { backend, overrides, .. } = source.request;
    let Some(key) = setting_of_client(*backend) else { return Ok(()) };
    let Some(value) = overrides.get(key) else { return Ok(()) };
    if overrides.contains_key("at") {
        return Err(source.refuse_key(&[key], "`at` gives the address too; keep only one of them"));
    }
    let Some(address) = read(value) else {
        return Err(source.refuse_key(&[key], "want an address, or a list of addresses"));
    };
    backend.server_kinds()[0]
        .check_written_address(&address)
        .map_err(|reason| source.refuse_key(&[key], reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::{Endpoints, configure_at};
    use crate::profile::Profile;

    fn address(backend: &str, keys: &str) -> Result<Option<String>, String> {
        let profile = Profile::load(if backend == "etcd" { "kv-smoke" } else { "smoke" }, |_| ()).unwrap();
        let mut request = SubjectRequest::new(backend, &profile, None).unwrap();
        request.overrides = toml::from_str(keys).unwrap();
        configure_at(&request, &profile, &Endpoints::default(), "q").map_err(|error| error.to_string())?;
        Ok(Deployment::from_request(&request).at)
    }

    #[test]
    fn the_address_of_a_client_names_a_server_that_runs_already() {
        for (backend, keys, wanted) in [
            ("redis", "address = 'a:1'", "a:1"),
            ("postgres", "address = 'a:1'", "a:1"),
            ("rabbitmq", "address = 'a:1'", "a:1"),
            ("kafka", "brokers = 'a:1,b:1'", "a:1,b:1"),
            ("nats", "servers = ['a:1', 'b:1']", "a:1,b:1"),
            ("etcd", "endpoints = ['a:1']", "a:1"),
            ("redis", "at = '$REDIS_URL'", "$REDIS_URL"),
        ] {
            assert_eq!(address(backend, keys), Ok(Some(wanted.to_owned())), "{backend}");
        }
    }

    #[test]
    fn an_address_that_the_run_would_not_know_of_is_refused() {
        for (backend, keys, wanted) in [
            ("redis", "address = 'a:1'\nat = 'b:1'", "only one of them"),
            ("nats", "servers = []", "want an address"),
            ("redis", "address = 'a:1'\ncores = 1", "a server that the run starts"),
            ("redis", "at = '$HOME'", "$REDIS_URL"),
            ("composite", "children = [{ redis = {} }, { nats = {} }]", "want a table"),
        ] {
            let error = address(backend, keys).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
