//! Chooses the image and pulls it if needed.
//!
//! An image that the user named is never substituted. Otherwise the order is: the official image if present, the
//! stand-in from `images/build-local.sh`, then a pull of the official image. Our own nodes run from the host's
//! executable (`own.rs`).

use std::time::Duration;

use queuebench_queue::with_causes;
use testcontainers::GenericImage;
use testcontainers::bollard::errors::Error;
use tokio::time::timeout;

use super::engine::Engine;
use super::{inspect, own, pull};
use crate::install::Program;
use crate::request::{Server, ServerSetup, StartError, StartOptions};

/// How long the registry may take to say whether it has an image, before a pull is tried.
const REGISTRY_LIMIT: Duration = Duration::from_secs(10);

/// The image that a start would use.
#[derive(Clone, Debug)]
pub(crate) enum Choice {
    /// An image that is present.
    Present(String),
    /// An image that must be pulled first.
    Pull(String),
    /// The empty image, with this program of ours mounted.
    Mounted(Program),
}

/// An image that is present locally.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub(crate) name: String,
    /// What a container's request calls it.
    pub(super) reference: String,
    /// The program to mount, if the image does not contain the server.
    pub(crate) program: Option<Program>,
}

impl Image {
    /// The testcontainers crate pulls an image that the engine does not find by its name. The names of the images that
    /// we make are not ours in any registry, so those go by their id.
    async fn present(engine: &Engine, name: String, program: Option<Program>) -> Result<Self, StartError> {
        let mut reference = name.clone();
        if name.trim_start_matches("localhost/").starts_with("queuebench/") {
            let found = inspect::image(&engine.docker, &name).await;
            let found = found.map_err(|error| StartError::Engine { reason: with_causes(&error) })?;
            reference = found.id.unwrap_or(reference);
        }
        Ok(Self { name, reference, program })
    }
}

/// Chooses the image without pulling it.
pub(crate) async fn choose(
    engine: &Engine,
    server: Server,
    options: &StartOptions,
    setup: &ServerSetup,
) -> Result<Choice, StartError> {
    let images = setup.images(server)?;
    let usual: Vec<_> = images.iter().map(String::as_str).collect();
    if usual.is_empty() && options.image.is_none() {
        queuebench_os::LinuxOnly::OwnNodesInContainers.require().map_err(StartError::needs_linux)?;
        return Program::obtain_usual(server, options).await.map(Choice::Mounted);
    }
    let wanted = options.image.as_deref();
    let official = usual.first().copied().unwrap_or_default();
    for image in wanted.map_or(usual, |image| vec![image]) {
        match inspect::image(&engine.docker, image).await {
            Ok(_) => return Ok(Choice::Present(image.to_owned())),
            Err(Error::DockerResponseServerError { status_code: 404, .. }) => {}
            Err(error) => return Err(StartError::Engine { reason: with_causes(&error) }),
        }
    }
    let image = wanted.unwrap_or(official).to_owned();
    // Podman before version 6 cannot inspect images in a registry, and reports them as missing.
    if engine.is_podman {
        return Ok(Choice::Pull(image));
    }
    let unreachable = |reason: String| StartError::Image { image: image.clone(), reason };
    match timeout(REGISTRY_LIMIT, engine.docker.inspect_registry_image(&image, None)).await {
        Ok(Ok(_)) => Ok(Choice::Pull(image)),
        // This request is anonymous, and the pull sends the user's credentials.
        Ok(Err(error)) if pull::needs_login(&error) => Ok(Choice::Pull(image)),
        Ok(Err(error)) => Err(unreachable(with_causes(&error))),
        Err(_) => Err(unreachable(format!("the registry did not answer within {REGISTRY_LIMIT:?}"))),
    }
}

/// Makes sure that the image is present.
pub(crate) async fn obtain(
    engine: &Engine,
    server: Server,
    options: &StartOptions,
) -> Result<Image, StartError> {
    match choose(engine, server, options, &options.needs.setup).await? {
        Choice::Present(name) => Image::present(engine, name, None).await,
        Choice::Mounted(program) => {
            Image::present(engine, own::image(engine).await?.to_owned(), Some(program)).await
        }
        Choice::Pull(name) => {
            pull::pull(engine, &name, options).await?;
            Image::present(engine, name, None).await
        }
    }
}

/// The testcontainers image of this reference.
pub(crate) fn generic(image: &str) -> GenericImage {
    let (name, tag) = split(image);
    GenericImage::new(name, tag)
}

/// Name and tag. A colon before the last slash belongs to a registry's port; of `name@sha256:…` the part
/// after the colon is treated as the tag, so that both halves joined by a colon give the reference back.
pub(super) fn split(image: &str) -> (&str, &str) {
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        _ => (image, "latest"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_split_at_the_tag() {
        assert_eq!(split("nats:2.12"), ("nats", "2.12"));
        assert_eq!(split("localhost:5000/nats"), ("localhost:5000/nats", "latest"));
        assert_eq!(split("localhost:5000/nats:2"), ("localhost:5000/nats", "2"));
        assert_eq!(split("nats@sha256:abc"), ("nats@sha256", "abc"));
    }
}
