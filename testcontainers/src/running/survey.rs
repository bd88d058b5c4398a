//! Reports which servers could be started here, with which provisioner and version, or why not. Starts, pulls and
//! builds nothing.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use serde::Serialize;

use crate::install::{Availability, Program};
use crate::request::{Provisioner, Server, ServerSetup, StartError, StartOptions};
use crate::running::start::connect;
use crate::ways::docker::{Choice, Engine, choose};

/// How long an external server may take to answer.
const EXTERNAL_LIMIT: Duration = Duration::from_secs(5);

/// The availability of one provisioner for one backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ProvisionerStatus {
    /// Which server.
    pub backend: Server,
    /// Which provisioner.
    pub provisioner: Provisioner,
    /// Whether it is available.
    #[serde(flatten)]
    pub availability: Availability,
}

/// The three ways of starting `server` with these options, in the order in which
/// [`Via::Auto`](crate::Via::Auto) tries them.
pub fn survey(server: Server, options: &StartOptions) -> LocalBoxFuture<'_, [ProvisionerStatus; 3]> {
    Box::pin(async move {
        let (external, docker, native) =
            tokio::join!(external(server, options), docker(server, options), native(server, options));
        [(Provisioner::External, external), (Provisioner::Docker, docker), (Provisioner::Native, native)].map(
            |(provisioner, found)| {
                let availability =
                    found.unwrap_or_else(|error| Availability::Closed { reason: error.to_string() });
                ProvisionerStatus { backend: server, provisioner, availability }
            },
        )
    })
}

async fn external(server: Server, options: &StartOptions) -> Result<Availability, StartError> {
    let Some(external) = options.external.clone() else {
        let reason = match server.address_variable() {
            Some(variable) => format!("no address was given; `--at {server}` takes the one in {variable}"),
            None => "its nodes are fresh for every trial".to_owned(),
        };
        return Ok(Availability::Closed { reason });
    };
    let what = external.shown();
    let running = connect(server, external, EXTERNAL_LIMIT.min(options.time_limit), None).await?;
    let version = Some(running.version().to_owned()).filter(|version| !version.is_empty());
    Ok(Availability::Available { version, what })
}

async fn docker(server: Server, options: &StartOptions) -> Result<Availability, StartError> {
    let engine = Engine::connect().await?;
    Ok(match choose(&engine, server, options, &ServerSetup::default()).await? {
        Choice::Present(image) => Availability::Available {
            version: tag(&image),
            what: format!("image {image} on engine {}", engine.version),
        },
        Choice::Mounted(program) => Availability::Available {
            version: server.recipe().version_of(&program).await,
            what: format!("{} in an empty image on engine {}", program.location().display(), engine.version),
        },
        Choice::Pull(image) => {
            Availability::Obtainable { version: tag(&image), how: format!("a run would pull {image}") }
        }
    })
}

async fn native(server: Server, options: &StartOptions) -> Result<Availability, StartError> {
    if let Some(program) = Program::find(server, options).await? {
        let version = server.recipe().version_of(&program).await;
        return Ok(Availability::Available { version, what: program.location().display().to_string() });
    }
    let installer = server.recipe().installer();
    let tool = installer.tool(options)?;
    let how = format!("a run would install it with {} into {}", tool.display(), options.cache_dir.display());
    Ok(Availability::Obtainable { version: Some(installer.version().to_owned()), how })
}

/// A tag that looks like a version.
fn tag(image: &str) -> Option<String> {
    let (_, tag) = image.rsplit_once(':')?;
    tag.starts_with(|first: char| first.is_ascii_digit()).then(|| tag.to_owned())
}
