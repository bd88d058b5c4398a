//! Gives each server that a run starts a log of its own, named after what sets it apart.

use std::cell::RefCell;
use std::collections::BTreeSet;

use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_reports::sweep::Axis;
use queuebench_testcontainers::Server;

use crate::run::experiment::Point;

/// The most characters of a swept value in a name, which must also fit into the names of a folder and a container.
const VALUE_CHARS: usize = 40;

#[derive(Default)]
pub(crate) struct LogNames {
    labels: Vec<Label>,
    taken: RefCell<BTreeSet<String>>,
}

/// Sets the servers that a subject has at some points of a sweep apart from those at other points.
struct Label {
    subject: String,
    deployment: Deployment,
    /// The swept values that choose these servers, like `hz-20`.
    text: String,
}

impl LogNames {
    /// Finds, for each subject of a sweep, the swept values that give it different servers at different points.
    pub(crate) fn of_sweep(axes: &[Axis], points: &[Point]) -> Self {
        let mut labels = Vec::new();
        for point in points {
            for subject in &point.subjects {
                let sharing: Vec<&Point> =
                    points.iter().filter(|other| has_servers_of(other, subject)).collect();
                // A value chooses these servers if all points that share them have it.
                let mut parts = Vec::new();
                for (index, (axis, value)) in axes.iter().zip(&point.values).enumerate() {
                    if axis.values.len() > 1 && sharing.iter().all(|other| other.values[index] == *value) {
                        parts.push(fit_for_file_name(&format!("{}-{value}", setting_of(&axis.key))));
                    }
                }
                if !parts.is_empty() {
                    let deployment = Deployment::from_request(subject);
                    labels.push(Label { subject: subject.name.clone(), deployment, text: parts.join(".") });
                }
            }
        }
        Self { labels, taken: RefCell::default() }
    }

    /// Returns a name that no other server of the run has had: one with the swept values that set this server apart, or
    /// else the `usual` one. If that name is taken, as after a restart, it gets a number.
    pub(super) fn take(&self, usual: String, server: Server, request: &SubjectRequest) -> String {
        let deployment = Deployment::from_request(request);
        let label =
            self.labels.iter().find(|label| label.subject == request.name && label.deployment == deployment);
        let wanted = match label {
            Some(label) if request.name == server.name() => format!("{server}.{}", label.text),
            Some(label) => format!("{server}.{}.{}", request.plain_name(), label.text),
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
}

/// Whether the point has this subject, on the same servers.
fn has_servers_of(point: &Point, subject: &SubjectRequest) -> bool {
    let deployment = Deployment::from_request(subject);
    point
        .subjects
        .iter()
        .any(|other| other.name == subject.name && Deployment::from_request(other) == deployment)
}

/// Returns a swept key without the names of the tables that it is in. A server's setting keeps any dots of its own.
fn setting_of(key: &str) -> &str {
    let of_server = key.split_once(&format!("{}.", Deployment::SERVER_SETTINGS));
    of_server.or_else(|| key.rsplit_once('.')).map_or(key, |(_, setting)| setting)
}

fn fit_for_file_name(text: &str) -> String {
    let chars = text.chars().take(VALUE_CHARS);
    chars.map(|c| if c.is_ascii_alphanumeric() || "._".contains(c) { c } else { '-' }).collect()
}

#[cfg(test)]
mod tests {
    use queuebench_harness::profile::Profile;

    use super::*;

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
}
