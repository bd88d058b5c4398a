//! An etcd that runs already: its address, and the variables of `etcdctl` for TLS and a log-in.

use queuebench_http::Request;
use queuebench_queue::address::Address;
use serde_json::Value;
use tokio::net::TcpStream;

use crate::machine::ask;
use crate::recipe::probe::{NotReady, Ready, host};
use crate::request::{External, of_url};

const PORT: u16 = 2379;
const VARIABLES: [&str; 5] =
    ["ETCDCTL_USER", "ETCDCTL_PASSWORD", "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];

/// Why a text is no address of etcd. It quotes nothing, since any part may be secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("{0}")]
    Unreadable(String),
    #[error("the scheme must be http:// or https://")]
    Scheme,
    #[error("want host:port, or several with commas between them")]
    Hosts,
    #[error(
        "it takes no path and no parameters; ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY name the files for TLS"
    )]
    Parameters,
}

pub(super) fn read_address(text: &str) -> Result<Address, AddressError> {
    let mut address = Address::read(text).map_err(AddressError::Unreadable)?;
    address.hosts.retain(|host| !host.is_empty());
    address.complete_hosts(PORT);
    let has_port =
        |host: &String| Address::name_and_port(host).1.is_some_and(|port| port.parse::<u16>().is_ok());
    if !["", "http", "https"].contains(&address.scheme.as_str()) {
        Err(AddressError::Scheme)
    } else if address.path.is_some() || !address.parameters.is_empty() {
        Err(AddressError::Parameters)
    } else if address.hosts.is_empty() || !address.hosts.iter().all(has_port) {
        Err(AddressError::Hosts)
    } else {
        Ok(address)
    }
}

/// Moves a log-in from the address to the credentials. Each member keeps its scheme, which decides on TLS.
pub(super) fn describe(text: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
    let Ok(address) = read_address(&text) else { return External::at(text) };
    let mut credentials = of_url(&address, address.scheme == "https", VARIABLES, lookup).credentials;
    // As with etcdctl, the variable of the user may have the password after a colon.
    if credentials.password.is_none()
        && let Some((user, password)) =
            credentials.user.clone().as_deref().and_then(|user| user.split_once(':'))
    {
        credentials.user = Some(user.to_owned());
        credentials.password = Some(password.to_owned());
    }
    let scheme = if address.scheme.is_empty() { String::new() } else { format!("{}://", address.scheme) };
    let members: Vec<_> = address.hosts.iter().map(|host| format!("{scheme}{host}")).collect();
    External { address: members.join(","), credentials }
}

/// Ready once it takes connections, unless it says that it is unhealthy. A server behind TLS or with only the gRPC API
/// cannot say so here. The run asks it with the client of the load.
pub(super) async fn attempt(address: &str) -> Result<Ready, NotReady> {
    let host = host(address);
    let secured = host.strip_prefix("https://");
    let stream = TcpStream::connect(secured.unwrap_or(host)).await.map_err(|error| error.to_string())?;
    if secured.is_some() {
        return Ok(Ready { version: None });
    }
    let Ok(response) = Request::new("GET", host, "/health").send_over(stream).await else {
        return Ok(Ready { version: None });
    };
    let health: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if health["health"] == "false" {
        return Err(format!("unhealthy: {health}").into());
    }
    let versions = ask(host, "GET", "/version", &Value::Null).await.unwrap_or_default();
    Ok(Ready { version: versions["etcdserver"].as_str().map(str::to_owned) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_stays_in_the_address_and_the_login_leaves_it() {
        let lookup = |name: &str| (name == "ETCDCTL_USER").then(|| "env:a:b".to_owned());
        for (given, address, user, password) in [
            ("https://me:s%40t@a,b:1/", "https://a:2379,https://b:1", "me", "s@t"),
            ("http://[::1]:1,", "http://[::1]:1", "env", "a:b"),
            ("a:1", "a:1", "env", "a:b"),
        ] {
            let External { address: read, credentials } = describe(given.to_owned(), &lookup);
            assert_eq!(read, address);
            assert_eq!([credentials.user.unwrap(), credentials.password.unwrap()], [user, password]);
            assert_eq!(credentials.security_protocol.is_some(), given.starts_with("https"));
        }
    }

    #[test]
    fn an_address_that_cannot_be_honoured_is_refused() {
        for (given, wanted) in [
            ("unix:///run/etcd", "the scheme"),
            ("http://a:1,https://b:1", "the same scheme"),
            ("https://a:1?cacert=ca.pem", "ETCDCTL_CACERT"),
            ("a:99999", "host:port"),
            (",", "host:port"),
        ] {
            let error = read_address(given).unwrap_err().to_string();
            assert!(error.contains(wanted), "{given}: {error}");
        }
    }
}
