//! Where a server's program comes from: the caller, `PATH`, the cache, or a build into the cache.

use crate::install::Program;
use crate::request::{Server, StartError, StartOptions};

impl Program {
    /// Finds the program, or builds it into the cache.
    pub(crate) async fn obtain(server: Server, options: &StartOptions) -> Result<Self, StartError> {
        match super::release::install(server, options).await? {
            Some(asked) => Ok(asked),
            None => Self::obtain_usual(server, options).await,
        }
    }

    /// The same for a caller who asks for no release.
    pub(crate) async fn obtain_usual(server: Server, options: &StartOptions) -> Result<Self, StartError> {
        let installer = server.recipe().installer();
        match Self::find(server, options).await? {
            Some(found) => Ok(found),
            None => installer.install(installer.version(), options).await,
        }
    }

    /// Finds it without building; `None` if it would have to be built.
    pub(crate) async fn find(server: Server, options: &StartOptions) -> Result<Option<Self>, StartError> {
        match &options.program {
            Some(program) => server.recipe().given(program, options).map(Some),
            None => server.recipe().find(options).await,
        }
    }
}
