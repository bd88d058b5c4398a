//! The calls of a load test's methods. They are kept in their order, and fill a request when the test runs.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

use queuebench_harness::subject::Backend;
use queuebench_harness::subject::custom::Scope;
use toml::Value;

use super::own_subjects::{self, NAME_CHARS_MAX};
use super::{Error, LoadTest};
use crate::cli::flags;
use crate::run::experiment::assignment::{Assignment, Origin};
use crate::run::experiment::caller::Caller;
use crate::run::experiment::key_flags::KeyFlag;
use crate::run::experiment::servers::data_dir_of_environment;
use crate::run::experiment::{Kind, Request};

/// Writes a method's value into a request, or says what is wrong with the value.
type Change = Box<dyn Fn(&mut Request) -> Result<(), String> + Send + Sync>;

pub(super) enum Call {
    Method(&'static str, Change),
    Flags(Vec<OsString>),
}

impl LoadTest {
    /// Adds the call of a method. Its `change` is made when the test runs.
    pub(super) fn call(
        mut self,
        method: &'static str,
        change: impl Fn(&mut Request) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.calls.push(Call::Method(method, Box::new(change)));
        self
    }

    /// Adds a call that sets a key of the profile. `value` has what is wrong with the method's argument, if anything.
    pub(super) fn key(self, method: &'static str, key: &'static str, value: Result<Value, String>) -> Self {
        self.call(method, move |request| {
            request.load.assign(Assignment::new(key, value.clone()?, Origin::Method(method)));
            Ok(())
        })
    }

    /// Adds a call that does what the flag of the method's name does with `text`.
    pub(super) fn key_flag(self, method: &'static str, text: &str) -> Self {
        let flag = KeyFlag::named(method).expect("the method has the name of a flag that sets a key");
        self.key(method, flag.key, (flag.read)(text))
    }

    /// Adds a call that cannot fail.
    pub(super) fn set(
        self,
        method: &'static str,
        set: impl Fn(&mut Request) + Send + Sync + 'static,
    ) -> Self {
        self.call(method, move |request| {
            set(request);
            Ok(())
        })
    }

    /// Adds a call that parses `text`, and gives the result to `set`.
    pub(super) fn parse<T>(self, method: &'static str, text: &str, set: fn(&mut Request, T)) -> Self
    where
        T: FromStr<Err: Display> + 'static,
    {
        let text = text.to_owned();
        self.call(method, move |request| {
            set(request, text.parse::<T>().map_err(|error| error.to_string())?);
            Ok(())
        })
    }

    /// The name as a profile and a folder can have it.
    pub(super) fn plain_name(&self) -> String {
        let start = self.name.chars().take(50);
        let name: String = start.map(|c| if c.is_alphanumeric() || c == '_' { c } else { '-' }).collect();
        if name.is_empty() { "load-test".to_owned() } else { name }
    }

    /// Makes its own clients backends of this thread, until the scope is dropped.
    pub(super) fn add_clients(&self) -> Result<Scope, Error> {
        let scope = Scope::begin();
        for client in &self.clients {
            client.register().map_err(|reason| Error::of_method("with", &reason))?;
        }
        Ok(scope)
    }

    /// Fills a request with the calls. Its runs go below `root`.
    pub(super) fn request(&self, root: &Path) -> Result<Request, Error> {
        let mut request = Request { out: root.join(self.plain_name()), ..Request::default() };
        caller(&mut request).name = self.plain_name();
        let names_profile = self.calls.iter().any(|call| matches!(call, Call::Method("profile", _)));
        for call in &self.calls {
            match call {
                Call::Method(method, change) => {
                    change(&mut request).map_err(|reason| Error::of_method(method, &reason))?;
                }
                Call::Flags(words) => flags::read_into(&mut request, words)
                    .map_err(|reason| Error::of_method("flags", &reason.to_string()))?,
            }
        }
        own_subjects::add_to(&mut request, self)?;
        if request.require.is_empty() {
            request.require.push("all".to_owned());
        }
        if request.servers.data_dir.is_none() {
            request.servers.data_dir =
                data_dir_of_environment().map_err(|error| Error::from_cause(error.into()))?;
        }
        if request.kind != Kind::Capacity {
            request.kind = kind_of(&request, names_profile);
        }
        Ok(request)
    }
}

/// The part of a request that only a load test has.
pub(super) fn caller(request: &mut Request) -> &mut Caller {
    request.caller.get_or_insert_default()
}

/// What a request compares, as its backends tell.
fn kind_of(request: &Request, names_profile: bool) -> Kind {
    let backends: Vec<Backend> = request.backends.iter().map(|name| name.backend).collect();
    if backends.is_empty() {
        if names_profile { Kind::Profile } else { Kind::Queues }
    } else if backends.iter().any(|backend| backend.traits().is_test_code) {
        Kind::Functions
    } else if backends.iter().all(|backend| backend.is_store()) {
        Kind::Stores
    } else if backends.iter().all(|backend| backend.queue_of_pipeline().is_some()) {
        Kind::Pipeline
    } else {
        Kind::Queues
    }
}

/// Does what `--NAME=VALUE` does, so that the command in the report has that flag too.
pub(super) fn add_flag(request: &mut Request, name: &str, value: impl AsRef<OsStr>) -> Result<(), String> {
    let mut word = OsString::from(format!("--{name}="));
    word.push(value);
    flags::read_into(request, &[word]).map_err(|error| error.to_string())
}

pub(super) fn check_name_of_fault(name: &str) -> Result<(), String> {
    let is_printable = !name.trim().is_empty() && !name.contains(char::is_control);
    if !is_printable || name.chars().count() > NAME_CHARS_MAX {
        return Err(format!("{name:?} is no name; want 1 to {NAME_CHARS_MAX} characters on one line"));
    }
    Ok(())
}

/// The key of `KEY=VALUES`.
pub(super) fn swept_key(sweep: &str) -> &str {
    sweep.split('=').next().unwrap_or_default().trim()
}
