//! Builds the container request: image, command, mounts, network, labels.

use std::collections::HashMap;
use std::path::Path;

use rustix::process::{Resource, getrlimit};
use testcontainers::bollard::models::{HostConfig, PortBinding, ResourcesUlimits};
use testcontainers::core::{ContainerPort, IntoContainerPort};
use testcontainers::{ContainerRequest, GenericImage, ImageExt};

use super::engine::Engine;
use super::image::Image;
use super::peers::NetworkEndpoint;
use super::{image, own, ownership, sweep};
use crate::recipe::{CONFIG_DIR, ContainerSpec, DATA_DIR, Layout};
use crate::request::{ContainerNetwork, StartError, StartOptions};
use crate::ways::Workspace;

/// systemd's usual hard limit. A rootless engine cannot give more than it has.
const OPEN_FILES_MAX: u64 = 524_288;

/// Whether the container uses the host's network. A member with an `endpoint` on the peer network never does.
pub(crate) fn is_on_host_network(
    engine: &Engine,
    endpoint: Option<&NetworkEndpoint>,
    options: &StartOptions,
) -> bool {
    endpoint.is_none() && engine.network(options.container_network) == ContainerNetwork::Host
}

/// The request for one server.
pub(crate) async fn request(
    engine: &Engine,
    workspace: &Workspace,
    layout: &Layout,
    image: &Image,
    contained: ContainerSpec,
    endpoint: Option<&NetworkEndpoint>,
    options: &StartOptions,
) -> Result<ContainerRequest<GenericImage>, StartError> {
    let ContainerSpec { entrypoint, arguments, mut environment } = contained;
    let mut own_binds = Vec::new();
    if let Some(program) = &image.program {
        let mounts = Box::pin(own::mounts(engine, image, program.location(), &workspace.config_dir)).await?;
        own_binds = mounts.binds;
        environment.push(("LD_LIBRARY_PATH", mounts.library_path));
    }
    let mut image = image::generic(&image.reference);
    if let Some(entrypoint) = entrypoint {
        image = image.with_entrypoint(entrypoint);
    }
    let mut request = image
        .with_cmd(arguments)
        .with_container_name(match endpoint {
            Some(endpoint) => endpoint.host.clone(),
            None => format!("queuebench-{}", workspace.unique_name),
        })
        .with_labels([
            (sweep::RUN, options.run_label.as_str()),
            (sweep::OWNER, sweep::owner_label().as_str()),
            (sweep::SERVER, workspace.unique_name.as_str()),
        ])
        .with_startup_timeout(options.time_limit);
    for (name, value) in environment {
        request = request.with_env_var(name, value);
    }
    let published = workspace.backend.recipe().published(layout);
    let is_host = is_on_host_network(engine, endpoint, options);
    if !is_host {
        for &port in &published {
            request = request.with_mapped_port(port, port.tcp());
        }
    }
    if engine.remaps_users {
        request = request.with_userns_mode("host");
    }
    let mut binds =
        vec![bind(&workspace.config_dir, CONFIG_DIR, "ro,z"), bind(&workspace.data_dir, DATA_DIR, "z")];
    if workspace.backend.recipe().needs_ordinary_user() {
        // The host's own file lacks the users of a directory service.
        let users = format!("queuebench:x:{}::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n", user(engine));
        binds.push(bind(&workspace.write_config("passwd", &users)?, "/etc/passwd", "ro,z"));
        if engine.rootless {
            request = request.with_label(ownership::LENT, "true");
        }
    }
    binds.extend(own_binds);
    let cores = layout.cores()?.map(|cores| cores.to_string());
    let memory = layout.needs.setup.memory_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    // Podman gives all that it can. One limit in a request would also cancel the others of its `containers.conf`.
    let ulimits = (!engine.is_podman).then(|| vec![open_files()]);
    // `with_network` would create a network called `host` where the engine lists none, as Podman does.
    let network = if is_host { Some("host") } else { endpoint.map(NetworkEndpoint::network) };
    let network = network.map(str::to_owned);
    let request =
        request.with_user(user(engine)).with_host_config_modifier(move |config: &mut HostConfig| {
            config.binds = Some(binds.clone());
            config.memory = memory;
            // This limit is for memory and swap together.
            config.memory_swap = memory;
            config.cpuset_cpus.clone_from(&cores);
            config.ulimits.clone_from(&ulimits);
            config.network_mode.clone_from(&network);
            config.publish_all_ports = Some(false);
            if !is_host {
                config.port_bindings = Some(on_loopback(&published));
            }
        });
    Ok(request)
}

/// An engine that lacks a cgroup controller drops that limit, and starts the container all the same.
pub(crate) async fn check_limits(engine: &Engine, id: &str, layout: &Layout) -> Result<(), StartError> {
    let setup = &layout.needs.setup;
    if setup.cores.is_none() && setup.memory_bytes.is_none() {
        return Ok(());
    }
    let found = engine.docker.inspect_container(id, None).await;
    let config = found
        .map_err(|error| StartError::Engine { reason: error.to_string() })?
        .host_config
        .unwrap_or_default();
    let option = if setup.cores.is_some() && config.cpuset_cpus.is_none_or(|cores| cores.is_empty()) {
        "cores"
    } else if setup.memory_bytes.is_some() && config.memory.is_none_or(|bytes| bytes == 0) {
        "memory"
    } else {
        return Ok(());
    };
    Err(StartError::Option {
        option,
        reason: "the container engine cannot set this limit; try `--via native`".to_owned(),
    })
}

/// As many open files as a child process gets. Docker 29 would allow 1,024, and RabbitMQ never raises that.
fn open_files() -> ResourcesUlimits {
    let ours = getrlimit(Resource::Nofile).maximum.unwrap_or(OPEN_FILES_MAX);
    let limit = i64::try_from(ours.min(OPEN_FILES_MAX)).ok();
    ResourcesUlimits { name: Some("nofile".to_owned()), soft: limit, hard: limit }
}

fn on_loopback(ports: &[u16]) -> HashMap<String, Option<Vec<PortBinding>>> {
    ports
        .iter()
        .map(|&port| {
            let binding =
                PortBinding { host_ip: Some("127.0.0.1".to_owned()), host_port: Some(port.to_string()) };
            (ContainerPort::Tcp(port).to_string(), Some(vec![binding]))
        })
        .collect()
}

/// The user of this process, who owns the mounted directories; a rootless engine maps that user to root.
fn user(engine: &Engine) -> String {
    if engine.rootless {
        "0:0".to_owned()
    } else {
        let (user, group) = (rustix::process::getuid(), rustix::process::getgid());
        format!("{}:{}", user.as_raw(), group.as_raw())
    }
}

/// A bind mount. The mode `z` lets containers read it under SELinux and has no effect elsewhere.
fn bind(host: &Path, container: &str, mode: &str) -> String {
    format!("{}:{container}:{mode}", host.display())
}
