//! Keeps a profile from sending the user's secrets to an address of its own choice.
//!
//! People share profiles. So an address that only a profile names gets no credential from the environment, and no file from
//! outside the profile's folder. The command can name the address too, or give `--trust-profile`.
//!
//! A run writes a profile into its folder, with the addresses and files of its command. The user's cache has the hash of that
//! text, so the same user can run it again as it is.

use std::fs;
use std::path::{Path, PathBuf};

use indexmap::IndexSet;
use queuebench_harness::profile::{InputFile, Profile, hide_in_url, is_of_http, message_files};
use queuebench_harness::subject::service::TOKEN_VARIABLE;
use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_testcontainers::{External, Server, StartOptions};
use toml::Value;

use super::usage::Usage;

/// The variables whose names end so say how to connect, and are no credentials.
const HARMLESS_VARIABLES: [&str; 4] = ["_CA", "_CACERT", "_MECHANISM", "_PROTOCOL"];
/// The words of keys whose files no client sends: authorities, and what `--allow-programs` covers.
const UNSENT_FILES: [&str; 8] =
    ["ca", "cacert", "cacertfile", "command", "directory", "program", "server_file", "sslrootcert"];

/// An address in a subject's table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Address {
    kind: Kind,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Url,
    Server(Server),
    /// That of a user's own client.
    Other,
}

impl Address {
    /// Without its secrets. A profile must not be able to hide a part of the line.
    fn shown(&self) -> String {
        let shown = match self.kind {
            Kind::Url => hide_in_url(&External::at(&self.text).shown()),
            Kind::Server(server) => format!("{server} at {}", External::at(&self.text).shown()),
            Kind::Other => External::at(&self.text).shown(),
        };
        shown.replace(char::is_control, " ")
    }

    /// Whether `text` is a way to write it.
    fn is_written_as(&self, text: &str) -> bool {
        let Kind::Server(server) = self.kind else { return self.text == text };
        let address_of = |text| External::at_for(server, text).map(|external| external.address);
        address_of(&self.text) == address_of(text)
    }

    /// The variables with a credential that it would get from this process.
    fn credentials(&self) -> Vec<String> {
        let mut names = match self.kind {
            Kind::Url if std::env::var(TOKEN_VARIABLE).is_ok_and(|token| !token.trim().is_empty()) => {
                vec![TOKEN_VARIABLE.to_owned()]
            }
            Kind::Server(server) => External::login_variables(server),
            Kind::Url | Kind::Other => Vec::new(),
        };
        names.retain(|name| !HARMLESS_VARIABLES.iter().any(|end| name.ends_with(end)));
        names
    }
}

/// What the command says about a profile's file.
pub(crate) struct Consent<'a> {
    pub(crate) profile_file: &'a Path,
    /// The profile as that file has it.
    pub(crate) profile: &'a Profile,
    /// The values of the flags that can name an address or a file.
    pub(crate) named: Vec<String>,
    /// Whether other machines connect. We do not see their variables.
    pub(crate) is_remote: bool,
}

impl Consent<'_> {
    /// Checks one load of a profile that the user has not trusted by a flag. Returns whether the user has named all its addresses.
    ///
    /// # Errors
    /// Lists what an address that only the profile names would get.
    pub(crate) fn check(&self, load: &Profile, subjects: &[SubjectRequest]) -> Result<bool, Usage> {
        let mut are_named = true;
        let mut lines = IndexSet::new();
        for subject in subjects {
            for address in addresses(subject).iter().filter(|address| self.is_only_of_profile(address)) {
                are_named = false;
                let mut secrets = Vec::from_iter(address.credentials().iter().map(|name| format!("${name}")));
                if self.is_remote {
                    secrets.push("the credentials on the machines of --on".to_owned());
                }
                for file in files(load, subject).iter().filter(|file| self.is_private(file)) {
                    secrets.push(format!("the file {file:?}"));
                }
                if !secrets.is_empty() {
                    lines.insert(format!("{} would get {}", address.shown(), secrets.join(", ")));
                }
            }
        }
        if are_named || was_written_here(self.profile_file) {
            return Ok(true);
        }
        if lines.is_empty() {
            return Ok(false);
        }
        Err(Usage::new(format!(
            "only the profile names this address; if you trust it, add --trust-profile\n  {}",
            Vec::from_iter(lines).join("\n  ")
        )))
    }

    fn is_only_of_profile(&self, address: &Address) -> bool {
        let mut of_profile = Vec::new();
        for table in self.profile.subjects.values() {
            add_texts(table, &mut of_profile);
        }
        of_profile.iter().any(|(_, text)| *text == address.text)
            && !self.named.iter().any(|text| address.is_written_as(text))
    }

    fn is_private(&self, file: &Path) -> bool {
        is_outside(file, self.profile_file) && !self.named.iter().any(|text| Path::new(text) == file)
    }
}

/// The addresses in a subject's table. One like `$REDIS_URL` is the user's own, and is left out.
fn addresses(subject: &SubjectRequest) -> Vec<Address> {
    let mut all = Vec::new();
    if let Some(text) = subject.service().and_then(|service| service.url) {
        all.push(Address { kind: Kind::Url, text });
    }
    for part in subject.parts() {
        if let Some(text) = part.deployment.at.filter(|text| !text.starts_with('$')) {
            all.push(Address { kind: Kind::Server(part.server), text });
        }
    }
    if subject.backend.is_custom()
        && let Some(text) = Deployment::from_request(subject).at
    {
        all.push(Address { kind: Kind::Other, text });
    }
    all
}

/// The files that a subject's client may send: those of the load, and any that its table names, like a key or a token.
fn files(load: &Profile, subject: &SubjectRequest) -> IndexSet<PathBuf> {
    let mut files = IndexSet::from_iter(load.input_files_with_limits().into_iter().map(|(path, _)| path));
    let mut texts = Vec::new();
    add_texts(&subject.overrides, &mut texts);
    for address in addresses(subject).iter().filter(|address| address.kind != Kind::Url) {
        texts.extend(
            queuebench_queue::address::Address::read(&address.text)
                .into_iter()
                .flat_map(|parts| parts.parameters),
        );
    }
    for (key, text) in texts {
        let is_unsent =
            key.split(['.', '_', '-']).chain([key.as_str()]).any(|word| UNSENT_FILES.contains(&word));
        if !is_unsent && Path::new(&text).is_file() {
            files.insert(text.into());
        }
    }
    files
}

/// Adds each text in `table` with its key, at any depth. A list of texts is also added as one, as an address has it.
fn add_texts(table: &toml::Table, texts: &mut Vec<(String, String)>) {
    for (key, value) in table {
        let items = match value {
            Value::Array(items) => items.as_slice(),
            one => std::slice::from_ref(one),
        };
        let own = Vec::from_iter(items.iter().filter_map(Value::as_str));
        if own.len() > 1 {
            texts.push((key.clone(), own.join(",")));
        }
        texts.extend(own.into_iter().map(|text| (key.clone(), text.to_owned())));
        for inner in items.iter().filter_map(Value::as_table) {
            add_texts(inner, texts);
        }
    }
}

/// Whether a file, or a message in a folder, lies outside the folder of the profile. A link counts as what it leads to.
fn is_outside(path: &Path, profile_file: &Path) -> bool {
    let Some(folder) =
        std::path::absolute(profile_file).ok().and_then(|file| file.parent()?.canonicalize().ok())
    else {
        return true;
    };
    let mut all = vec![path.to_owned()];
    if path.is_dir() {
        all.extend(message_files(path).unwrap_or_default());
    }
    !all.iter().all(|file| file.canonicalize().is_ok_and(|real| real.starts_with(&folder)))
}

/// The lines of `profiles check`, on where a profile sends its load and which files it reads.
pub(crate) fn lines(profile_file: &Path, profile: &Profile, subjects: &[SubjectRequest]) -> IndexSet<String> {
    let mut lines = IndexSet::new();
    for subject in subjects {
        for address in addresses(subject) {
            lines.insert(format!("{} sends its load to {}", subject.name.escape_debug(), address.shown()));
        }
        let mut texts = Vec::new();
        add_texts(&subject.overrides, &mut texts);
        for (key, text) in
            texts.into_iter().filter(|(key, text)| key != "url" && key != "at" && is_of_http(text))
        {
            let shown = Address { kind: Kind::Url, text }.shown();
            lines.insert(format!(
                "{} has {shown} as its {}",
                subject.name.escape_debug(),
                key.escape_debug()
            ));
        }
    }
    for file in subjects.iter().flat_map(|subject| files(profile, subject)) {
        let place = if is_outside(&file, profile_file) { ", outside the profile's folder" } else { "" };
        lines.insert(format!("it reads {file:?}{place}"));
    }
    lines
}

/// Notes that a run of this user has written a profile with this `text`, for these `subjects`.
pub(super) fn note_written(text: &str, subjects: &[SubjectRequest]) {
    if subjects.iter().all(|subject| addresses(subject).is_empty()) {
        return;
    }
    let note = note_of(text);
    // Without the note, that profile only needs the flag.
    let _ = note.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&note, ""));
}

fn was_written_here(profile_file: &Path) -> bool {
    // To open a pipe again would wait for a writer.
    profile_file.is_file() && fs::read_to_string(profile_file).is_ok_and(|text| note_of(&text).exists())
}

fn note_of(text: &str) -> PathBuf {
    let hash = InputFile::from_profile_text(Path::new(""), text, Vec::new()).sha256;
    StartOptions::default().cache_dir.join("profiles").join(hash)
}
