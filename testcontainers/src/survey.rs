//! Reports which servers could be started here, with which provisioner and version, or why not. Starts, pulls and
//! builds nothing.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use serde::Serialize;

use crate::docker::{Choice, Engine, choose};
use crate::native::Program;
use crate::options::StartOptions;
use crate::provisioner::Provisioner;
use crate::server::Server;
use crate::start::connect;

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

/// Whether a provisioner is available.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum Availability {
    /// Everything needed is present.
    Available {
        /// The version, where it is known without starting the server.
        version: Option<String>,
        /// The program, image or address.
        what: String,
    },
    /// A start would build or pull the server first, which takes a while.
    Obtainable {
        /// The version.
        version: Option<String>,
        /// What would be built or pulled, and with which tool.
        how: String,
    },
    /// Not available.
    Closed {
        /// Why not, and how to fix it.
        reason: String,
    },
}

impl Availability {
    /// Whether a start with this provisioner can be expected to succeed.
    pub fn is_open(&self) -> bool {
        !matches!(self, Self::Closed { .. })
    }
}

/// The three ways of starting `server` with these options, in the order in which
/// [`Via::Auto`](crate::Via::Auto) tries them.
pub fn survey(server: Server, options: &StartOptions) -> LocalBoxFuture<'_, [ProvisionerStatus; 3]> {
    Box::pin(async move {
        let (external, docker, native) =
            tokio::join!(external(server, options), docker(server, options), native(server, options));
        [(Provisioner::External, external), (Provisioner::Docker, docker), (Provisioner::Native, native)].map(
            |(provisioner, availability)| ProvisionerStatus { backend: server, provisioner, availability },
        )
    })
}

async fn external(server: Server, options: &StartOptions) -> Availability {
    let Some(external) = options.external.clone() else {
        let Some(variable) = server.address_variable() else {
            return Availability::Closed { reason: "its nodes are fresh for every trial".to_owned() };
        };
        return Availability::Closed { reason: format!("no address was given ({variable} is not set)") };
    };
    let what = external.shown();
    match connect(server, external, EXTERNAL_LIMIT.min(options.time_limit)).await {
        Ok(running) => Availability::Available { version: stated(running.version()), what },
        Err(error) => Availability::Closed { reason: error.to_string() },
    }
}

async fn docker(server: Server, options: &StartOptions) -> Availability {
    let engine = match Engine::connect().await {
        Ok(engine) => engine,
        Err(error) => return Availability::Closed { reason: error.to_string() },
    };
    match choose(&engine, server, options).await {
        Ok(Choice::Present(image)) => Availability::Available {
            version: tag(&image),
            what: format!("image {image} on engine {}", engine.version),
        },
        Ok(Choice::Mounted(program)) => Availability::Available {
            version: server.recipe().version_of(&program).await,
            what: format!("{} in an empty image on engine {}", program.location().display(), engine.version),
        },
        Ok(Choice::Pull(image)) => {
            Availability::Obtainable { version: tag(&image), how: format!("pulls {image}") }
        }
        Err(error) => Availability::Closed { reason: error.to_string() },
    }
}

async fn native(server: Server, options: &StartOptions) -> Availability {
    match Program::find(server, options).await {
        Ok(Some(program)) => Availability::Available {
            version: server.recipe().version_of(&program).await,
            what: program.location().display().to_string(),
        },
        Ok(None) => match server.recipe().installer().tool(options) {
            Ok(tool) => Availability::Obtainable {
                version: Some(server.recipe().installer().version().to_owned()),
                how: format!("installs it with {} into {}", tool.display(), options.cache_dir.display()),
            },
            Err(error) => Availability::Closed { reason: error.to_string() },
        },
        Err(error) => Availability::Closed { reason: error.to_string() },
    }
}

fn stated(version: &str) -> Option<String> {
    (!version.is_empty()).then(|| version.to_owned())
}

/// A tag that looks like a version.
fn tag(image: &str) -> Option<String> {
    let (_, tag) = image.rsplit_once(':')?;
    tag.starts_with(|first: char| first.is_ascii_digit()).then(|| tag.to_owned())
}
