//! Finds the engines that the testcontainers crate does not: those of a docker context, and rootless ones.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest as _, Sha256};

const SYSTEM_SOCKET: &str = "/var/run/docker.sock";

/// What `DOCKER_HOST` should be set to, if it is not set and the user's engine is not at the system's socket.
///
/// The order is: the current docker context, the system's socket, rootless Docker, rootless Podman. The testcontainers
/// crate takes another socket only from that variable.
pub fn engine_socket() -> Option<String> {
    find(&|name| std::env::var(name).ok().filter(|value| !value.is_empty()), SYSTEM_SOCKET.as_ref())
}

/// Names the engine's socket and its group, if this user may not open it.
pub(super) fn refusal() -> Option<String> {
    let host = std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty());
    let socket = host.as_deref().map_or(Some(SYSTEM_SOCKET), |host| host.strip_prefix("unix://"))?;
    UnixStream::connect(socket).err().filter(|error| error.kind() == ErrorKind::PermissionDenied)?;
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let group = std::fs::metadata(socket).ok().map(|metadata| group_name(&groups, metadata.gid()));
    Some(match group.as_deref() {
        None => format!("you may not open the folder of {socket}"),
        Some("root") => format!("you may not open {socket}, which belongs to the group root"),
        Some(group) => format!(
            "you may not open {socket}, which belongs to the group {group}; join that with \
             `sudo usermod -aG {group} $USER`, and log in again"
        ),
    })
}

/// Its number, if the text of `/etc/group` lacks it.
fn group_name(groups: &str, id: u32) -> String {
    let id = id.to_string();
    let entry = groups.lines().find(|line| line.split(':').nth(2) == Some(&id));
    entry.and_then(|line| line.split(':').next()).map_or(id.clone(), str::to_owned)
}

fn find(lookup: &dyn Fn(&str) -> Option<String>, system: &Path) -> Option<String> {
    if lookup("DOCKER_HOST").is_some() {
        return None;
    }
    let answers = |socket: &Path| UnixStream::connect(socket).is_ok();
    let rootless = || {
        let folder = PathBuf::from(lookup("XDG_RUNTIME_DIR")?);
        let sockets = ["docker.sock", "podman/podman.sock"].map(|name| folder.join(name));
        sockets.into_iter().find(|socket| socket.exists() && !answers(system) && answers(socket))
    };
    let socket = of_context(lookup).filter(|socket| answers(socket)).or_else(rootless)?;
    Some(format!("unix://{}", socket.display()))
}

/// The socket of the current context, unless that is on another machine.
fn of_context(lookup: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let folder = lookup("DOCKER_CONFIG").or_else(|| Some(format!("{}/.docker", lookup("HOME")?)))?;
    let read = |file: &str| {
        serde_json::from_slice::<Value>(&std::fs::read(Path::new(&folder).join(file)).ok()?).ok()
    };
    let name = lookup("DOCKER_CONTEXT")
        .or_else(|| Some(read("config.json")?["currentContext"].as_str()?.to_owned()))?;
    let context = read(&format!("contexts/meta/{}/meta.json", hex::encode(Sha256::digest(name))))?;
    context["Endpoints"]["docker"]["Host"].as_str()?.strip_prefix("unix://").map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn a_group_goes_by_its_name_or_else_by_its_number() {
        let groups = "root:x:0:\ndocker:x:104:me\n";
        assert_eq!([104, 10].map(|id| group_name(groups, id)), ["docker", "10"]);
    }

    #[test]
    fn a_context_comes_before_the_system_and_that_before_a_rootless_engine() {
        let home = tempfile::tempdir().unwrap();
        let path = |name: &str| home.path().join(name);
        let host = |name: &str| Some(format!("unix://{}", path(name).display()));
        let lookup = |name: &str| {
            ["DOCKER_CONFIG", "XDG_RUNTIME_DIR"].contains(&name).then(|| path("").display().to_string())
        };
        let found = || find(&lookup, &path("system"));
        assert_eq!(found(), None);
        let _rootless = UnixListener::bind(path("docker.sock")).unwrap();
        assert_eq!(found(), host("docker.sock"));
        let _system = UnixListener::bind(path("system")).unwrap();
        assert_eq!(found(), None);

        let context = path(&format!("contexts/meta/{}", hex::encode(Sha256::digest("mine"))));
        fs::create_dir_all(&context).unwrap();
        let meta = serde_json::json!({ "Endpoints": { "docker": { "Host": host("mine") } } });
        fs::write(context.join("meta.json"), meta.to_string()).unwrap();
        fs::write(path("config.json"), r#"{"currentContext": "mine"}"#).unwrap();
        assert_eq!(found(), None, "the context's engine is not running");
        let _mine = UnixListener::bind(path("mine")).unwrap();
        assert_eq!(found(), host("mine"));
    }
}
