//! The flags of `queuebench load`.

use std::num::{NonZeroU16, NonZeroU32};
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use queuebench_harness::profile::MessageSource;
use queuebench_harness::subject::service::{Expectation, IdPlace, Then};
use queuebench_harness::units::Span;
use toml::Value;

use crate::run::experiment::assignment::{Assignment, Origin};
use crate::run::experiment::service::ServiceOptions;

/// The messages of a service, where they go, and what shows that it is done with them.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("seen").args(["group", "results", "url"]).required(true).multiple(true)))]
#[command(group(ArgGroup::new("awaited").args(["results", "dead_letters", "url"]).multiple(true)))]
pub(crate) struct ServiceFlags {
    /// The topic, subject, stream, queue or exchange that the service reads. It must exist. With --url, only --group needs it
    #[arg(long, value_name = "NAME", required_unless_present = "url")]
    to: Option<String>,
    /// Send each message as an HTTP request to this URL, which may have placeholders. A token comes from
    /// QUEUEBENCH_HTTP_TOKEN
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The method of each request [default: POST]
    #[arg(long, value_name = "METHOD", requires = "url")]
    method: Option<String>,
    /// Where a response has the id that the service has made: `body.FIELD`, `body` or `header.NAME`. --match then looks for
    /// that id
    #[arg(long, value_name = "PLACE", requires_all = ["url", "results"])]
    id_from: Option<IdPlace>,
    /// Speak only HTTP/1.1, also with TLS
    #[arg(long, requires = "url", conflicts_with = "http2")]
    http1: bool,
    /// Speak only HTTP/2, also without TLS [default: HTTP/1.1, or with TLS what the server prefers]
    #[arg(long, requires = "url")]
    http2: bool,
    /// The most connections to the URL [default: 2000]
    #[arg(long, value_name = "N", requires = "url")]
    connections: Option<NonZeroU16>,
    /// The header that has the token as it is [default: Authorization, as a bearer token]
    #[arg(long, value_name = "NAME", requires = "url")]
    auth_header: Option<String>,
    /// A template, a file of JSON lines, a dump of `kcat -J`, or a folder of binary files. Text may have {{id}}, {{uuid}},
    /// {{now}} and {{now_ms}}. Without it, a request has no body
    #[arg(long, value_name = "PATH", required_unless_present = "url")]
    message: Option<PathBuf>,
    /// Also fill the placeholders in a binary file, and in the files of a folder
    #[arg(long, requires = "message")]
    fill_binary: bool,
    /// The key of each message, or its routing key; it may have placeholders, and a field like {{body.customer_id}}
    #[arg(long, visible_alias = "routing-key", value_name = "TEXT")]
    key: Option<String>,
    /// A header of each message; it may have the same placeholders, and may be given more than once
    #[arg(long, value_name = "NAME=TEXT", value_parser = header)]
    header: Vec<(String, String)>,
    /// The field of a stream's entry that has the body [default: payload]
    #[arg(long, value_name = "NAME")]
    field: Option<String>,
    /// The service's consumer group, durable consumer or queue. queuebench only asks the broker how far it has come
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// A further stage that the service hands messages on to, and its group if that is another. It may be given more than
    /// once; `none` says that there is none
    #[arg(long, value_name = "NAME[@GROUP]")]
    then: Vec<Then>,
    /// Where the service puts the messages that have failed; `none` says that there is no such place
    #[arg(long, value_name = "NAME")]
    dead_letters: Option<String>,
    /// Where the service publishes a result for each message
    #[arg(long, value_name = "NAME", requires = "id_place")]
    results: Option<String>,
    /// Where a result has the {{id}} or {{uuid}}: `key`, `header.NAME` or `body.FIELD`; `body` is anywhere in it
    #[arg(long = "match", value_name = "PLACE", requires = "results")]
    id_place: Option<IdPlace>,
    /// Only a result with this value counts, like body.status=SUCCESS. The places are those of --match; it may be given more
    /// than once
    #[arg(long, value_name = "PLACE=VALUE", requires = "results")]
    expect: Vec<Expectation>,
    /// A message is done at so many results [default: 1]
    #[arg(long, value_name = "N", requires = "results", value_parser = at_least_one)]
    results_per_message: Option<NonZeroU32>,
    /// The routing key of the results, if they go to an exchange [default: all of a fanout or topic exchange]
    #[arg(long, value_name = "KEY", requires = "results")]
    results_key: Option<String>,
    /// A request without a response by then is given up. A result that takes longer is late. After so long without any, the remaining ones are missing. Dead letters are
    /// read for so long after the last message [default: 10s]
    #[arg(long, value_name = "SPAN", requires = "awaited")]
    timeout: Option<Span>,
    /// How long the service may take to catch up after the load [default: the profile's; without one, 45s, or 75s for a group on Kafka]
    #[arg(long, value_name = "SPAN")]
    drain_deadline: Option<Span>,
}

impl ServiceFlags {
    pub(crate) fn into_options(self) -> ServiceOptions {
        let message = MessageSource {
            path: self.message,
            key: self.key,
            fill_binary: self.fill_binary,
            ..MessageSource::default()
        };
        let settings = [
            text("to", self.to),
            text("url", self.url),
            text("method", self.method),
            text("id_from", self.id_from),
            switch("http1", self.http1),
            switch("http2", self.http2),
            count("connections", self.connections.map(NonZeroU32::from)),
            text("auth_header", self.auth_header),
            text("field", self.field),
            text("group", self.group),
            text("dead_letters", self.dead_letters),
            text("results", self.results),
            text("results_key", self.results_key),
            text("match", self.id_place),
            text("timeout", self.timeout),
            list("then", &self.then),
            list("expect", &self.expect),
            count("results_per_message", self.results_per_message),
        ];
        ServiceOptions {
            settings: settings.into_iter().flatten().collect(),
            message,
            headers: self.header,
            drain_deadline: text("drain_deadline", self.drain_deadline),
        }
    }
}

/// The assignment of a flag whose key takes a string, or `None` if the flag was not given.
fn text(key: &str, given: Option<impl ToString>) -> Option<Assignment> {
    given.map(|value| Assignment::new(key, value.to_string().into(), Origin::Flag))
}

/// The same for a key that takes a list of strings.
fn list(key: &str, given: &[impl ToString]) -> Option<Assignment> {
    if given.is_empty() {
        return None;
    }
    let items = given.iter().map(|item| item.to_string().into()).collect();
    Some(Assignment::new(key, Value::Array(items), Origin::Flag))
}

/// The same for a key that is on or off.
fn switch(key: &str, is_given: bool) -> Option<Assignment> {
    if is_given { Some(Assignment::new(key, true.into(), Origin::Flag)) } else { None }
}

/// The same for a key that takes a number.
fn count(key: &str, given: Option<NonZeroU32>) -> Option<Assignment> {
    given.map(|count| Assignment::new(key, count.get().into(), Origin::Flag))
}

fn at_least_one(text: &str) -> Result<NonZeroU32, &'static str> {
    text.parse().map_err(|_| "want a whole number of at least 1, and below four billion")
}

/// kcat writes `NAME=TEXT`, and curl `NAME: TEXT`.
fn header(text: &str) -> Result<(String, String), &'static str> {
    let at = text.find(['=', ':']).filter(|at| *at > 0).ok_or("want NAME=TEXT, like trace-id={{uuid}}")?;
    let value = &text[at + 1..];
    let value = if text[at..].starts_with(':') { value.trim_start() } else { value };
    Ok((text[..at].to_owned(), value.to_owned()))
}
