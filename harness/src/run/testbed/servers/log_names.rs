//! Gives each server that a run starts a log of its own, named after what sets it apart. Up to 0.1.3 a swept
//! server's log had the name that it has without a sweep, so that name leads to it too.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use queuebench_reports::sweep::Axis;
use queuebench_testcontainers::Server;

use crate::run::experiment::Point;
use crate::subject::{Deployment, SubjectRequest};

/// The name is also part of those of a folder and a container.
const VALUE_CHARS: usize = 40;

#[derive(Default)]
pub(crate) struct LogNames {
    /// The swept values that choose these servers of a subject, like `hz-20`.
    labels: Vec<(String, Deployment, String)>,
    taken: RefCell<BTreeSet<String>>,
}

impl LogNames {
    pub(crate) fn of_sweep(axes: &[Axis], points: &[Point]) -> Self {
        let mut labels = Vec::new();
        for point in points {
            for subject in &point.subjects {
                let deployment = Deployment::of(subject);
                let has_same_servers = |other: &&Point| {
                    other
                        .subjects
                        .iter()
                        .any(|its| its.name == subject.name && Deployment::of(its) == deployment)
                };
                let sharing: Vec<_> = points.iter().filter(has_same_servers).collect();
                let mut parts = Vec::new();
                for (index, (axis, value)) in axes.iter().zip(&point.values).enumerate() {
                    if axis.values.len() > 1 && sharing.iter().all(|other| other.values[index] == *value) {
                        parts.push(plain(&format!("{}-{value}", setting_of(&axis.key))));
                    }
                }
                if !parts.is_empty() {
                    labels.push((subject.name.clone(), deployment, parts.join(".")));
                }
            }
        }
        Self { labels, taken: RefCell::default() }
    }

    /// A name that no other server of the run has had. A fresh server in place of an old one gets a number.
    pub(super) fn take(&self, usual: String, server: Server, request: &SubjectRequest) -> String {
        let deployment = Deployment::of(request);
        let label =
            self.labels.iter().find(|(subject, its, _)| *subject == request.name && *its == deployment);
        let wanted = match label {
            Some((.., label)) if request.name == server.name() => format!("{server}.{label}"),
            Some((.., label)) => format!("{server}.{}.{label}", request.plain_name()),
            None => usual,
        };
        let mut name = wanted.clone();
        let mut number = 1;
        while !self.taken.borrow_mut().insert(name.clone()) {
            number += 1;
            name = format!("{wanted}.{number}");
        }
        name
    }

    /// Gives the logs of a server called `name` their `usual` names too, unless another server has those. A link can be
    /// missing where the file system has none, and no run fails for that.
    pub(super) fn link(&self, folder: &Path, name: &str, usual: &str, nodes: usize) {
        if !self.taken.borrow_mut().insert(usual.to_owned()) {
            return;
        }
        let mut endings = vec![".log".to_owned()];
        endings.extend((0..=nodes).map(|node| format!("-{node}.log")));
        for ending in endings {
            // A single server has only the first of these files, and a cluster only the others.
            let _ = std::fs::hard_link(
                folder.join(format!("{name}{ending}")),
                folder.join(format!("{usual}{ending}")),
            );
        }
    }
}

/// A swept key without the tables that it is in. A server's setting may have dots of its own.
fn setting_of(key: &str) -> &str {
    let of_server = key.split_once(&format!("{}.", Deployment::SERVER_SETTINGS));
    of_server.or_else(|| key.rsplit_once('.')).map_or(key, |(_, setting)| setting)
}

fn plain(text: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "._".contains(c) { c } else { '-' };
    text.chars().map(plain).take(VALUE_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::Profile;

    #[test]
    fn a_log_is_named_after_the_values_that_chose_its_server() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let axis = |key: &str, values: [&str; 2]| Axis {
            key: key.to_owned(),
            values: values.map(str::to_owned).into(),
            numbers: None,
        };
        let axes = [axis("redis.server_settings.hz", ["10", "20"]), axis("consumers", ["1", "2"])];
        let points = [["10", "1"], ["10", "2"], ["20", "1"], ["20", "2"]].map(|values| {
            let mut subject = SubjectRequest::new("redis", &profile, None).unwrap();
            subject.overrides = toml::from_str(&format!("server_settings.hz = {}", values[0])).unwrap();
            Point { values: values.map(str::to_owned).into(), ..Point::new(profile.clone(), vec![subject]) }
        });
        let names = LogNames::of_sweep(&axes, &points);
        let redis = "redis".parse().unwrap();
        let taken = [0, 2, 3].map(|point| names.take("redis".to_owned(), redis, &points[point].subjects[0]));
        assert_eq!(taken, ["redis.hz-10", "redis.hz-20", "redis.hz-20.2"]);
    }

    #[test]
    fn the_usual_name_leads_to_the_logs_of_the_first_server() {
        let folder = tempfile::tempdir().unwrap();
        let names = LogNames::default();
        for (name, ending, usual) in
            [("redis.hz-10", "", "redis"), ("redis.hz-20", "", "redis"), ("nats.a", "-2", "nats")]
        {
            let log = folder.path().join(format!("{name}{ending}.log"));
            std::fs::write(&log, "").unwrap();
            names.link(folder.path(), name, usual, 3);
            // The server goes on writing.
            std::fs::write(&log, name).unwrap();
        }
        let read = |file: &str| std::fs::read_to_string(folder.path().join(file)).unwrap();
        assert_eq!([read("redis.log"), read("nats-2.log")], ["redis.hz-10", "nats.a"]);
    }
}
