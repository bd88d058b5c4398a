//! What a subject may need installed into its server.

use futures_util::future::LocalBoxFuture;

use crate::install::Availability;
use crate::request::{Server, StartError, StartOptions};
use crate::running::Running;
use crate::servers::pgmq;

type Install = for<'a> fn(&'a Running, &'a StartOptions) -> LocalBoxFuture<'a, Result<(), StartError>>;

/// An addition to one kind of server.
#[derive(Clone, Copy, Debug)]
pub struct Extension {
    pub name: &'static str,
    pub server: Server,
    install: Install,
    availability: fn(&StartOptions) -> Availability,
}

impl Extension {
    pub const ALL: &[Self] = &[Self {
        name: "pgmq",
        server: Server::named("postgres"),
        install: install_pgmq,
        availability: pgmq::availability,
    }];

    /// Installs those of `names` that belong into `server` and that it lacks. A server that was given by its address is
    /// left as it is.
    pub async fn install_all(
        names: &[&str],
        server: &Running,
        options: &StartOptions,
    ) -> Result<(), StartError> {
        for extension in
            Self::ALL.iter().filter(|it| it.server == server.backend() && names.contains(&it.name))
        {
            (extension.install)(server, options).await?;
        }
        Ok(())
    }

    /// Whether it could be installed here.
    pub fn availability(&self, options: &StartOptions) -> Availability {
        (self.availability)(options)
    }
}

/// Installs pgmq unless the server has it. A server that was given by its address is left as it is.
pub fn install_pgmq<'a>(
    server: &'a Running,
    options: &'a StartOptions,
) -> LocalBoxFuture<'a, Result<(), StartError>> {
    match server.external_access() {
        Some(_) => Box::pin(std::future::ready(Ok(()))),
        None => pgmq::install(server.address(), options),
    }
}
