//! Credentials inside an address, as in `nats://user:password@host:4222` or `nats://token@host:4222`.
//!
//! Errors and logs show addresses, so the credentials are removed first.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{NatsAuth, Secret};
use crate::address::{Pieces, decoded, split, split_scheme};

/// Splits comma-separated addresses and removes their credentials. Also returns the first credentials found, which all
/// servers of a cluster share.
pub fn take_login(urls: &str) -> (Vec<String>, Option<NatsAuth>) {
    let mut auth = None;
    let mut servers = Vec::new();
    for url in split(urls) {
        let Pieces { scheme, login, place } = Pieces::cut(url);
        if auth.is_none() {
            auth = login.and_then(read);
        }
        servers.push(format!("{scheme}{place}"));
    }
    (servers, auth)
}

/// Adds credentials to the addresses, for a program that reads them only from there. Adds nothing for a credentials
/// file or an nkey, which an address cannot carry.
pub fn with_login(urls: &str, auth: &NatsAuth) -> String {
    let login = match auth {
        NatsAuth::UserPassword { user, password } => {
            format!("{}:{}@", encoded(user), encoded(password.reveal()))
        }
        NatsAuth::Token(token) => format!("{}@", encoded(token.reveal())),
        NatsAuth::NkeySeed(_) | NatsAuth::CredentialsFile(_) => String::new(),
    };
    let urls = urls.split(',').map(|url| {
        let (scheme, rest) = split_scheme(url.trim());
        format!("{scheme}{login}{rest}")
    });
    urls.collect::<Vec<_>>().join(",")
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn read(login: &str) -> Option<NatsAuth> {
    match login.split_once(':') {
        Some((user, password)) => {
            Some(NatsAuth::UserPassword { user: decoded(user), password: Secret::new(decoded(password)) })
        }
        None if login.is_empty() => None,
        None => Some(NatsAuth::Token(Secret::new(decoded(login)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_go_into_the_settings_and_not_the_address() {
        let user = |password: &str| NatsAuth::UserPassword {
            user: "me".to_owned(),
            password: Secret::new(password),
        };
        for (urls, servers, auth) in [
            ("nats://n:4222", &["nats://n:4222"][..], None),
            ("nats://me:secret@n:4222", &["nats://n:4222"], Some(user("secret"))),
            ("me:p%40ss:1@n", &["n"], Some(user("p@ss:1"))),
            (
                "tls://t0ken@n:1, tls://t0ken@m:1",
                &["tls://n:1", "tls://m:1"],
                Some(NatsAuth::Token(Secret::new("t0ken"))),
            ),
            ("nats://n:1,nats://me:x@m:1/", &["nats://n:1", "nats://m:1/"], Some(user("x"))),
            ("nats://@n:1", &["nats://n:1"], None),
            ("nats://me:one,two/3@n:1,m:2", &["nats://n:1", "m:2"], Some(user("one,two/3"))),
        ] {
            let (found, login) = take_login(urls);
            assert_eq!(
                (&found[..], login),
                (&servers.iter().map(|&s| s.to_owned()).collect::<Vec<_>>()[..], auth)
            );
        }
    }

    #[test]
    fn credentials_round_trip_through_an_address() {
        let auth = NatsAuth::UserPassword { user: "m:e".to_owned(), password: Secret::new("p@s/s,1") };
        for auth in [auth, NatsAuth::Token(Secret::new("t:0@ken"))] {
            let urls = with_login("nats://n:1,m:2", &auth);
            assert_eq!(take_login(&urls), (vec!["nats://n:1".to_owned(), "m:2".to_owned()], Some(auth)));
        }
    }
}
