//! etcd: one member of a cluster that is started as a whole.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use serde_json::{Value, json};

use crate::install::{CondaPackage, GoPackage, Installer, Program};
use crate::machine::{Invocation, ask};
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::{NotReady, Ready, Target, host, repeat};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::{Attempt, Change, UpgradeRules, line};
use crate::recipe::{
    CONFIG_DIR, ContainerSpec, Endpoint, Entry, Layout, Lookup, Members, Membership, Peer, Readiness, Recipe,
    STORE_QUOTA_BYTES,
};
use crate::request::{External, StartError, StartOptions};

mod dialect;
mod external;
mod upgrade;

/// What is built where no server is installed.
const PACKAGE: GoPackage = GoPackage { program: "etcd", version: VERSION, arguments: go_arguments };
const VERSION: &str = "3.6.6";
/// This line is older than the Go module, so it comes from conda-forge.
const OLD_PACKAGE: CondaPackage =
    CondaPackage { name: "etcd", version: "3.4", program: "etcd", takes_spaces: true };
/// The Go package since 3.5. Its module has `replace` directives, which `go install` rejects, so a wrapper module
/// requires it.
const GO_PACKAGE: &str = "go.etcd.io/etcd/server/v3";
/// The oldest release line that is used from `PATH`. An older one, such as Debian's 3.4, runs only if the user asks
/// for it.
const OLDEST: (u32, u32) = (3, 6);
/// The configuration's file name.
const CONFIG_FILE: &str = "etcd.yaml";

/// The official image, and the one that `images/build-local.sh` makes in its place.
const IMAGE: &str = "gcr.io/etcd-development/etcd:v3.6.6";
const LOCAL_IMAGE: &str = "queuebench/etcd:3.6.6";
/// The executable's path in both images.
const PROGRAM: &str = "/usr/local/bin/etcd";

/// One member.
#[derive(Debug)]
pub(super) struct Etcd;

impl Recipe for Etcd {
    fn address_variable(&self) -> Option<&'static str> {
        Some("ETCDCTL_ENDPOINTS")
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        external::describe(address, lookup)
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        external::read_address(address).map(drop).map_err(|error| error.to_string())
    }

    fn url(&self, address: &str, _: Option<&str>) -> Option<String> {
        Some(format!("http://{address}"))
    }

    fn members(&self) -> Option<&dyn Members> {
        Some(self)
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("quota-backend-bytes", "2147483648")]
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Etcd)
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        vec![(CONFIG_FILE, config(layout))]
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(repeat(limit, async move |_| attempt(target).await))
    }

    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a> {
        Box::pin(async move {
            Ok(Program::installed(PACKAGE.program, OLDEST, &PACKAGE.cache_path(options)).await)
        })
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        upgrade::RULES
    }

    fn write_lasting_files<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::write_lasting_files(members))
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its storage quota",
                signs: &["database space exceeded", "\"alarm\":\"nospace\""],
                keys: &["quota-backend-bytes"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the size of a request",
                signs: &["request is too large", "received message larger than max"],
                keys: &["max-request-bytes"],
                effect: Effect::Refuses,
            },
        ]
    }

    fn releases(&self) -> &'static [Releases] {
        &[Releases { name: "etcd", oldest: "3.4", image: "gcr.io/etcd-development/etcd:v", installer: &Self }]
    }

    fn installer(&self) -> &dyn Installer {
        &PACKAGE
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        program.call(["--config-file".to_owned(), config_dir.join(CONFIG_FILE).display().to_string()])
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-etcd:3.6.6", LOCAL_IMAGE]
    }

    fn contained(&self, _: &Layout, _: Option<&Program>) -> ContainerSpec {
        let arguments = vec!["--config-file".to_owned(), format!("{CONFIG_DIR}/{CONFIG_FILE}")];
        ContainerSpec { entrypoint: Some(PROGRAM), arguments, ..ContainerSpec::default() }
    }
}

impl Installer for Etcd {
    fn version(&self) -> &'static str {
        VERSION
    }

    fn tool(&self, options: &StartOptions) -> Result<PathBuf, StartError> {
        PACKAGE.tool(options)
    }

    fn install<'a>(
        &'a self,
        version: &'a str,
        options: &'a StartOptions,
    ) -> LocalBoxFuture<'a, Result<Program, StartError>> {
        package_of(version).install(version, options)
    }

    fn lacking(&self, version: &str, options: &StartOptions) -> Vec<&'static str> {
        package_of(version).lacking(version, options)
    }
}

fn package_of(version: &str) -> &'static dyn Installer {
    match version.rsplit_once('.') {
        Some((line, _)) if line == OLD_PACKAGE.version => &OLD_PACKAGE,
        _ => &PACKAGE,
    }
}

impl Members for Etcd {
    fn election_timeout(&self, configuration: &str) -> Option<Duration> {
        let set = configuration.lines().rev().find_map(|line| line.strip_prefix("election-timeout:"));
        set.unwrap_or("1000").trim().parse().ok().map(Duration::from_millis)
    }

    fn leader<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let status = ask(host, "POST", "/v3/maintenance/status", &json!({})).await.ok()?;
            let leader = member(host, |member| member["ID"] == status["leader"]).await.ok()?;
            leader["name"].as_str().map(str::to_owned)
        })
    }

    fn add_member<'a>(&'a self, host: &'a str, peer: &'a Peer) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let body = json!({ "peerURLs": [format!("http://{}", peer.side_address)] });
            ask(host, "POST", "/v3/cluster/member/add", &body).await.map(drop)
        })
    }

    fn remove_member<'a>(&'a self, host: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let member = member(host, |member| member["name"] == name).await?;
            let body = json!({ "ID": member["ID"] });
            ask(host, "POST", "/v3/cluster/member/remove", &body).await.map(drop)
        })
    }

    /// Members of an older minor version only join a cluster that has agreed to the downgrade, and has converted its data.
    fn prepare_change<'a>(
        &'a self,
        hosts: &'a [String],
        change: &'a Change<'a>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            if line(change.to) >= line(change.from) {
                return Ok(());
            }
            let (major, minor) = line(change.to);
            // It refuses if it has agreed already, which the versions then show.
            let request = json!({ "action": "ENABLE", "version": format!("{major}.{minor}") });
            let refusal = ask(&hosts[0], "POST", "/v3/maintenance/downgrade", &request).await.err();
            for host in hosts {
                let versions = ask(host, "GET", "/version", &Value::Null).await?;
                if ["etcdcluster", "storage"].iter().any(|key| versions[key] != format!("{major}.{minor}.0"))
                {
                    return Err(
                        refusal.unwrap_or_else(|| format!("{host} has not converted its data: {versions}"))
                    );
                }
            }
            Ok(())
        })
    }

    /// The cluster raises its own version some seconds after its last member.
    fn confirm_change<'a>(
        &'a self,
        hosts: &'a [String],
        change: &'a Change<'a>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (major, minor) = line(change.to);
            for host in hosts {
                let versions = ask(host, "GET", "/version", &Value::Null).await?;
                if versions["etcdcluster"] != format!("{major}.{minor}.0") {
                    return Err(format!("{host} still has the cluster's former version: {versions}"));
                }
            }
            Ok(())
        })
    }

    fn must_be_added_first(&self) -> bool {
        true
    }
}

/// Writes the wrapper module that `go build` runs in. Without its `go` line, Go would pick newer libraries than etcd's
/// own, and 3.5 does not compile with those.
fn go_arguments(directory: &Path, version: &str) -> Result<Vec<String>, StartError> {
    let module = directory.join("go.mod");
    let text = format!("module queuebench/etcd\n\ngo 1.21\n\nrequire {GO_PACKAGE} v{version}\n");
    fs::write(&module, text).map_err(StartError::io(format!("write {}", module.display())))?;
    Ok(["build", "-mod=mod", "-o", "etcd", GO_PACKAGE].map(str::to_owned).to_vec())
}

/// The first listed member that matches the predicate.
async fn member(host: &str, predicate: impl Fn(&Value) -> bool) -> Result<Value, String> {
    let list = ask(host, "POST", "/v3/cluster/member/list", &json!({})).await?;
    let found = list["members"].as_array().into_iter().flatten().find(|member| predicate(member));
    found.cloned().ok_or_else(|| "there is no such member".to_owned())
}

/// Ready when the member serves linearizable reads, which needs a leader, and reports the configured name.
async fn attempt(target: &Target<'_>) -> Result<Ready, NotReady> {
    let Some(identity) = target.identity else { return external::attempt(target.address).await };
    let host = host(target.address);
    let health = ask(host, "GET", "/health", &Value::Null).await?;
    if health["health"] != "true" {
        return Err(format!("unhealthy: {health}").into());
    }
    let list = ask(host, "POST", "/v3/cluster/member/list", &json!({})).await?;
    let own = &list["header"]["member_id"];
    let members = list["members"].as_array().into_iter().flatten();
    let name = members.filter(|member| member["ID"] == *own).find_map(|member| member["name"].as_str());
    if name != Some(identity) {
        return Err(format!("another member answers, {name:?}").into());
    }
    let version = ask(host, "GET", "/version", &Value::Null).await?;
    Ok(Ready { version: version["etcdserver"].as_str().map(str::to_owned) })
}

/// The configuration file. etcd flushes before it answers, so every durability class is met.
///
/// The probe needs the gateway for JSON, which etcd 3.4 leaves off when it reads a file.
fn config(layout: &Layout) -> String {
    let Membership { own, others, entry, .. } = &layout.membership;
    let client = format!("http://{}:{}", layout.bind, layout.port);
    let peer = format!("http://{}:{}", layout.bind, layout.side_port);
    let member = |peer: &Peer| format!("{}=http://{}", peer.name, peer.side_address);
    let members: Vec<_> = std::iter::once(own).chain(others).map(member).collect();
    let state = match entry {
        Entry::Founder => "new",
        Entry::Joiner => "existing",
    };
    format!(
        "name: {name:?}\n\
         data-dir: {data:?}\n\
         listen-client-urls: {client:?}\n\
         advertise-client-urls: \"http://127.0.0.1:{port}\"\n\
         listen-peer-urls: {peer:?}\n\
         initial-advertise-peer-urls: \"http://{own_peer}\"\n\
         initial-cluster: {members:?}\n\
         initial-cluster-state: {state}\n\
         quota-backend-bytes: {STORE_QUOTA_BYTES}\n\
         enable-grpc-gateway: true\n\
         logger: zap\n",
        name = own.name,
        data = layout.data_dir,
        port = layout.port,
        own_peer = own.side_address,
        members = members.join(","),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::sample;

    #[test]
    fn the_local_image_has_the_version_that_is_built() {
        let script = include_str!("../../images/build-local.sh");
        assert!(script.contains(&format!("etcd_version={VERSION}\n")) && script.contains(GO_PACKAGE));
        assert_eq!(LOCAL_IMAGE, format!("queuebench/etcd:{VERSION}"));
        assert!(IMAGE.ends_with(&format!(":v{VERSION}")));
    }

    #[test]
    fn every_member_knows_all_members() {
        let mut layout = sample();
        let text = config(&layout);
        assert!(text.contains("name: \"b\"\n"));
        let members = "initial-cluster: \"b=http://127.0.0.1:2,a=http://127.0.0.1:4,c=http://127.0.0.1:6\"\n";
        assert!(text.contains(members), "{text}");
        assert!(text.contains("initial-cluster-state: new\n"));
        assert!(text.contains("enable-grpc-gateway: true\n"), "etcd 3.4 would not answer the probe");
        layout.membership.entry = Entry::Joiner;
        assert!(config(&layout).contains("initial-cluster-state: existing\n"));
    }
}
