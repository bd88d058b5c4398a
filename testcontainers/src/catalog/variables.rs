//! Reads the credentials and the image of a server from the environment, and its address if the user asks for that.
//!
//! The environment variables are those of the `nats` command-line client and the usual Kafka images, so an environment
//! that works for them works here. A shell often has an application's address, so a variable alone chooses no server.

use std::env;

use crate::request::{External, Server, StartOptions};

impl StartOptions {
    /// The defaults, plus the environment's settings for `backend`: image (`QUEUEBENCH_NATS_IMAGE` and so on) and cache
    /// (`XDG_CACHE_HOME`).
    pub fn from_env(backend: Server) -> Self {
        let image = format!("QUEUEBENCH_{}_IMAGE", backend.name().to_uppercase());
        Self { image: from_environment(&image), ..Self::default() }
    }
}

impl Server {
    /// The address that stands for the value of its variable, like `$NATS_URL`. The machine that connects reads it.
    pub fn address_in_variable(self) -> Option<String> {
        Some(format!("${}", self.address_variable()?))
    }

    /// The name of its address variable, if this process has that variable.
    pub fn exported_address_variable(self) -> Option<&'static str> {
        self.address_variable().filter(|name| from_environment(name).is_some())
    }

    /// Checks an address as the user wrote it. It reads no variable of an address, since another machine may have that.
    ///
    /// # Errors
    /// What is wrong with the address. The text holds no secret.
    pub fn check_written_address(self, address: &str) -> Result<(), String> {
        let Some(in_variable) = self.address_in_variable() else {
            return Err(format!("a {self} takes no address, since its nodes are fresh for every trial"));
        };
        if address == in_variable {
            return Ok(());
        }
        // Any other variable may hold a secret, which a shared profile could then send to a name server.
        if address.starts_with('$') {
            return Err(format!("the only variable that can give it is {in_variable}"));
        }
        self.recipe().external(address.to_owned(), &from_environment).check(self)
    }
}

impl External {
    /// The server at `address`, with the credentials for `server` from the environment, like `NATS_USER` and `NATS_CA`.
    /// Those in the address take precedence. `None` if that kind of server cannot be external.
    ///
    /// [`Server::address_in_variable`] is replaced by its value. Without a value, [`check`](Self::check) fails.
    pub fn at_for(server: Server, address: &str) -> Option<Self> {
        if server.address_in_variable()? != address {
            return Some(server.recipe().external(address.to_owned(), &from_environment));
        }
        Some(Self::from_lookup(server, from_environment).unwrap_or_else(|| Self::at(address)))
    }

    /// The variables with credentials for `server` that are set.
    pub fn login_variables(server: Server) -> Vec<String> {
        let mut names = Self::possible_login_variables(server);
        names.retain(|name| from_environment(name).is_some());
        names
    }

    /// All variables that can have credentials for `server`.
    pub(crate) fn possible_login_variables(server: Server) -> Vec<String> {
        let asked = std::cell::RefCell::new(Vec::new());
        server.recipe().external("localhost:1".to_owned(), &|name| {
            asked.borrow_mut().push(name.to_owned());
            None
        });
        let of_token =
            queuebench_queue::kafka::token::VARIABLES.into_iter().filter(|_| server == Server::Kafka);
        asked.take().into_iter().chain(of_token.map(str::to_owned)).collect()
    }

    /// Checks the address without connecting.
    ///
    /// # Errors
    /// What is wrong with it as the address of `server`. The text holds no secret.
    pub fn check(&self, server: Server) -> Result<(), String> {
        if let Some(variable) = server.address_variable()
            && self.address.strip_prefix('$') == Some(variable)
        {
            return Err(format!("{variable} is not set; set it, or give --at {server}=ADDRESS"));
        }
        server.recipe().check_address(&self.address)
    }

    fn from_lookup(server: Server, lookup: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let recipe = server.recipe();
        let address = lookup(recipe.address_variable()?)?;
        Some(recipe.external(address, &lookup))
    }
}

fn from_environment(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use queuebench_queue::nats::{NatsAuth, Secret};

    use super::*;

    fn read(server: &str, address: &str) -> (External, Result<(), String>) {
        let server: Server = server.parse().unwrap();
        let external = server.recipe().external(address.to_owned(), &|_| None);
        let checked = external.check(server);
        (external, checked)
    }

    #[test]
    fn every_part_of_an_address_is_kept_and_its_password_is_taken_out() {
        for (server, given, address) in [
            ("redis", "redis://h/3?password=s@+t", "h:6379/3"),
            ("redis", "redis://s%40+t@[::1]?db=2&timeout=5", "[::1]:6379/2?timeout=5"),
            ("redis", "unix:///run/r.sock?db=1&password=s@+t", "%2Frun%2Fr.sock/1"),
            ("postgres", "postgres://me:s@+t@a,b:1/d%20b?sslmode=allow", "a:5432,b:1/d%20b?sslmode=allow"),
            ("postgres", "postgresql:///d?host=/run/pg&port=1&password=s@+t", "%2Frun%2Fpg:1/d"),
            ("postgres", "host=a,b port=1 dbname='d b' password = s\\@+t", "a:1,b:1/d%20b"),
            ("rabbitmq", "amqp://me:s@+t@a/v,amqp://me:s@+t@b/v?heartbeat=5", "a:5672,b:5672/v?heartbeat=5"),
        ] {
            let (external, checked) = read(server, given);
            assert_eq!((external.address.as_str(), checked), (address, Ok(())));
            assert_eq!(external.credentials.password.as_deref(), Some("s@+t"), "{given}");
            assert_eq!(read(server, address).0.address, address, "the command in a report reads back");
            assert!(!External::at(given).shown().contains("+t"), "{given}");
        }
    }

    #[test]
    fn an_address_that_cannot_be_honoured_is_refused() {
        for (server, given, wanted) in [
            ("redis", "redis://:hush@h/three", "must be a number"),
            ("redis", "redis://h/1?db=2&password=hush", "different databases"),
            ("redis", "redis-sentinel://h", "the scheme must be"),
            ("postgres", "postgres://me:hush@h?sslmode=requir", "`sslmode` must be one of"),
            ("postgres", "postgres://h?sslpassword=hush", "`sslpassword` is not supported"),
            ("postgres", "host=h password='hush", "closing quote"),
            ("postgres", "h:99999", "host:port"),
            ("rabbitmq", "amqp://h?heartbeat=soon", "`heartbeat` must be"),
            ("rabbitmq", "amqp://a/one,amqp://b/two", "the same scheme, log-in and path"),
            ("kafka", "me:hush@h:9092", "KAFKA_SASL_USERNAME"),
        ] {
            let (external, checked) = read(server, given);
            let said = format!("{}: {}", external.shown(), checked.unwrap_err());
            assert!(said.contains(wanted) && !said.contains("hush"), "{said}");
        }
    }

    #[test]
    fn an_address_may_stand_only_for_the_variable_of_its_server() {
        assert_eq!(Server::Nats.check_written_address("$NATS_URL"), Ok(()));
        assert!(Server::Nats.check_written_address("$HOME").unwrap_err().ends_with("$NATS_URL"));
        assert!(
            External::at("$NATS_URL").check(Server::Nats).unwrap_err().starts_with("NATS_URL is not set")
        );
    }

    #[test]
    fn the_variables_give_the_address_and_the_credentials() {
        let external = External::from_lookup(Server::Kafka, |name| match name {
            "KAFKA_BROKERS" => Some("a:9092,b:9092".to_owned()),
            "KAFKA_SASL_PASSWORD" => Some("secret".to_owned()),
            _ => None,
        })
        .unwrap();
        assert_eq!(external.address, "a:9092,b:9092");
        assert_eq!(external.credentials.password.as_deref(), Some("secret"));
        assert!(!format!("{external:?}").contains("secret"));
        let url = External::at("nats://me:secret@a:4222,b:4222");
        assert_eq!(url.shown(), "nats://…@a:4222,b:4222");
        assert!(!format!("{url:?}").contains("secret"));
        let nats = |url: &'static str| {
            let lookup = |name: &str| match name {
                "NATS_URL" => Some(url.to_owned()),
                "NATS_USER" | "NATS_PASSWORD" => Some("of the environment".to_owned()),
                _ => None,
            };
            External::from_lookup(Server::Nats, lookup).unwrap()
        };
        let carried = nats("nats://me:s%40cret@a:4222,nats://b:4222");
        assert_eq!(carried.address, "nats://a:4222,nats://b:4222");
        let of_url = NatsAuth::UserPassword { user: "me".to_owned(), password: Secret::new("s@cret") };
        assert_eq!(carried.credentials.nats_auth(), Some(of_url));
        assert_eq!(nats("token@a").credentials.nats_auth(), Some(NatsAuth::Token(Secret::new("token"))));
        assert_eq!(nats("a").credentials.user.as_deref(), Some("of the environment"));
        assert_eq!(External::from_lookup(Server::Nats, |_| None), None);
        let given = External::at_for(Server::Nats, "nats://a:4222").unwrap();
        assert_eq!(given.address, "nats://a:4222");
        assert_eq!(External::at_for(Server::Cluster, "a:1"), None);
    }
}
