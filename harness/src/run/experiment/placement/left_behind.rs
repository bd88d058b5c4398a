//! Names the credentials that work on the user's own machine, and that `--on` does not send to the other machines.

use std::path::Path;

use indexmap::IndexSet;
use queuebench_harness::subject::SubjectRequest;
use queuebench_testcontainers::{External, Server};

use super::On;

/// The settings of a subject that may name a certificate, a key or a file with a log-in.
const SETTINGS_WITH_FILES: [&str; 3] = ["tls", "auth", "properties"];

/// Returns a warning that names the variables and files with credentials that `--on` does not send, and says how to
/// provide them. Returns `None` if there are none.
pub(crate) fn warning(
    on: &On,
    addresses: &[(Server, String)],
    subjects: &[SubjectRequest],
) -> Option<String> {
    let variables = login_variables(addresses, subjects);
    let files = login_files(&variables, addresses, subjects);
    let mut left_behind: Vec<String> = variables.iter().cloned().collect();
    left_behind.extend(files.iter().map(|path| format!("the file {path}")));
    if left_behind.is_empty() {
        return None;
    }
    let mut advice = Vec::new();
    if !variables.is_empty() {
        advice.push(match on {
            On::Kubernetes => "put the variables into a Secret and give --secret".to_owned(),
            On::Ssh(hosts) => format!(
                "set the variables on {}, for example in a script that --remote-program names",
                hosts.join(", ")
            ),
        });
    }
    if !files.is_empty() {
        advice.push(match on {
            On::Kubernetes => "mount the files with --pod-template".to_owned(),
            On::Ssh(hosts) => format!("copy the files to {}", hosts.join(", ")),
        });
    }
    Some(format!(
        "--on does not send {}. Unless you have done so, {}",
        left_behind.join(", "),
        advice.join(", and ")
    ))
}

/// The names of the variables that hold a log-in for one of the run's servers.
fn login_variables(addresses: &[(Server, String)], subjects: &[SubjectRequest]) -> IndexSet<String> {
    let of_subjects = subjects.iter().flat_map(|subject| subject.backend.server_kinds());
    let servers = addresses.iter().map(|(server, _)| server).chain(of_subjects);
    servers.flat_map(|server| External::login_variables(*server)).collect()
}

/// The files of this machine that the variables, the subjects' settings or the parameters of an address name.
fn login_files(
    variables: &IndexSet<String>,
    addresses: &[(Server, String)],
    subjects: &[SubjectRequest],
) -> IndexSet<String> {
    let mut texts = Vec::new();
    for name in variables {
        if !name.ends_with("PASSWORD")
            && let Ok(value) = std::env::var(name)
        {
            texts.push(value);
        }
    }
    for subject in subjects {
        for key in SETTINGS_WITH_FILES {
            if let Some(toml::Value::Table(table)) = subject.overrides.get(key) {
                texts.extend(table.values().filter_map(toml::Value::as_str).map(str::to_owned));
            }
        }
    }
    for (_, address) in addresses {
        for parameter in address.split(['?', '&', ' ']).skip(1) {
            if let Some((_, value)) = parameter.split_once('=') {
                texts.push(value.to_owned());
            }
        }
    }
    texts.into_iter().filter(|path| Path::new(path).is_file()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_in_an_address_stays_behind() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let said = |address: String| warning(&On::Kubernetes, &[(Server::Kv, address)], &[]);
        assert_eq!(said("h:1/db?sslmode=require".to_owned()), None);
        let said = said(format!("h:1/db?sslmode=require&sslrootcert={}", file.path().display())).unwrap();
        assert!(said.contains(file.path().to_str().unwrap()) && said.ends_with("--pod-template"), "{said}");
    }
}
