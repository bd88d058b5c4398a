//! Says at the start of a run what this machine lacks for its servers.

use queuebench_harness::subject::{Deployment, Part, SubjectRequest};
use queuebench_testcontainers::{StartOptions, Via, missing_tools};

use crate::program::with_own_program;
use crate::run::experiment::Experiment;

/// Lines with all that is missing, and one command that gets it. A server with an address or a program needs nothing.
pub(in crate::cli) async fn lines(experiment: &Experiment) -> Vec<String> {
    let mut wanted = Vec::new();
    for point in &experiment.points {
        for Part { server, deployment, .. } in point.subjects.iter().flat_map(SubjectRequest::parts) {
            let Deployment { at, image, program, setup, .. } = deployment;
            let is_given = at.is_some() || program.is_some() || experiment.sources.is_external(server);
            let via = match image {
                Some(_) => Via::Docker,
                None if is_given => continue,
                None if point.profile.breaks_disks() => Via::Native,
                None => experiment.sources.via,
            };
            let is_known =
                wanted.iter().any(|(known, _, known_setup)| *known == server && *known_setup == setup);
            if !is_known {
                wanted.push((
                    server,
                    with_own_program(server, StartOptions { via, ..StartOptions::default() }),
                    setup,
                ));
            }
        }
    }
    missing_tools(&wanted).await
}
