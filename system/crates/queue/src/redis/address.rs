//! Addresses as `redis-cli` reads them, with the parameters that client libraries add.

use crate::address::Address;
use crate::wire::trust::Verify;

/// The parameters that name the authorities, the client's certificate and its key.
pub(super) const TLS_FILES: [&str; 3] = ["ssl_ca_certs", "ssl_certfile", "ssl_keyfile"];
pub(super) const VERIFY: &str = "ssl_cert_reqs";

/// Reads a URL or a socket's path, and moves database and log-in out of the parameters. The scheme becomes `redis` or
/// `rediss`.
pub fn read_address(text: &str) -> Result<Address, String> {
    let mut address = Address::read(text)?;
    let is_encrypted = match address.scheme.as_str() {
        "rediss" | "valkeys" | "tls" => true,
        "" | "redis" | "valkey" | "tcp" | "unix" | "redis+unix" => {
            address.word("ssl", &["true", "false"])? == Some("true")
        }
        _ => return Err("the scheme must be redis, rediss, valkey, valkeys or unix".to_owned()),
    };
    address.parameters.remove("ssl");
    address.scheme = if is_encrypted { "rediss" } else { "redis" }.to_owned();
    address.take_login("username", "password");
    address.take_login("user", "pass");
    if let Some(database) = address.parameters.remove("db")
        && *address.path.get_or_insert_with(|| database.clone()) != database
    {
        return Err("the path and `db` name different databases".to_owned());
    }
    if address.path.as_ref().is_some_and(|database| database.parse::<u32>().is_err()) {
        return Err("the database must be a number, as in redis://host/3".to_owned());
    }
    address.complete_hosts(6379);
    from_setting(&Address::without_path(&address.to_string()).0)?;
    Ok(address)
}

/// Reads the setting `address`, and how strictly it wants a certificate checked.
pub(super) fn from_setting(text: &str) -> Result<(Address, Verify), String> {
    let address = Address::from_setting(text)?;
    let verify =
        match address.word(VERIFY, &["none", "optional", "required", "cert_none", "cert_required"])? {
            Some("none" | "cert_none") => Verify::Nothing,
            _ => Verify::Host,
        };
    Ok((address, verify))
}
