//! Finds Kafka's jars on the machine, or fetches them with Maven.

use std::fs;
use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;

use super::Kafka;
use super::toolchains::{JAVA, MAVEN, java_home};
use crate::install::{self, Installer, Program};
use crate::machine::{Invocation, on_path};
use crate::request::{StartError, StartOptions};

/// The version that is fetched where none is cached.
const VERSION: &str = "4.4.0";
/// The logging binding that this version's distribution ships and its Maven artifacts leave out.
const LOG_BINDING_VERSION: &str = "2.25.5";
/// The same for Kafka 3.
const OLD_LOG_BINDING_VERSION: &str = "1.7.36";

impl Installer for Kafka {
    fn version(&self) -> &'static str {
        VERSION
    }

    fn tool(&self, options: &StartOptions) -> Result<PathBuf, StartError> {
        let java = JAVA.provider("kafka", options)?;
        if cached(VERSION, options).is_dir() { Ok(java) } else { MAVEN.provider("kafka", options) }
    }

    fn lacking(&self, version: &str, options: &StartOptions) -> Vec<&'static str> {
        let maven = MAVEN.lacking(options).filter(|_| !cached(version, options).is_dir());
        JAVA.lacking(options).into_iter().chain(maven).collect()
    }

    fn install<'a>(
        &'a self,
        version: &'a str,
        options: &'a StartOptions,
    ) -> LocalBoxFuture<'a, Result<Program, StartError>> {
        Box::pin(async move {
            let java = JAVA.obtain("kafka", options).await?;
            let target = cached(version, options);
            if target.is_dir() {
                return Ok(Program::with_files(java, target));
            }
            let mvn = MAVEN.obtain("kafka", options).await?;
            let step = format!("fetching kafka {version} with maven, once");
            let jars = install::once(options, &step, &target, "jars", |directory| {
                let pom = directory.join("pom.xml");
                fs::write(&pom, project(version))
                    .map_err(StartError::io(format!("write {}", pom.display())))?;
                let output = format!("-DoutputDirectory={}", directory.join("jars").display());
                // With the short name of the plugin, Maven would not say why it cannot download that.
                let copy = "org.apache.maven.plugins:maven-dependency-plugin:copy-dependencies";
                let goal = ["--batch-mode", "--quiet", copy, "-DincludeScope=runtime"];
                Ok(Invocation {
                    program: mvn,
                    args: goal.map(str::to_owned).into_iter().chain([output]).collect(),
                    env: java_home(&java)
                        .map(|home| ("JAVA_HOME".to_owned(), home.display().to_string()))
                        .into_iter()
                        .collect(),
                    directory: Some(directory.to_owned()),
                })
            });
            let jars = jars.await?;
            Ok(Program::with_files(java, jars))
        })
    }
}

/// The jars that are here already.
pub(super) fn find(options: &StartOptions) -> Option<PathBuf> {
    distribution_on_path().or(Some(cached(VERSION, options)).filter(|jars| jars.is_dir()))
}

fn cached(version: &str, options: &StartOptions) -> PathBuf {
    options.cache_dir.join(format!("kafka-{version}"))
}

/// The jars of a distribution whose `bin` directory is on `PATH`.
fn distribution_on_path() -> Option<PathBuf> {
    let script = on_path("kafka-server-start.sh")?.canonicalize().ok()?;
    let jars = script.parent()?.parent()?.join("libs");
    jars.is_dir().then_some(jars)
}

/// The Maven POM that lists the jars to fetch.
fn project(version: &str) -> String {
    let dependency = |group: &str, artifact: &str, version: &str| {
        format!(
            "    <dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>\n"
        )
    };
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n  <modelVersion>4.0.0</modelVersion>\n  \
         <groupId>queuebench</groupId><artifactId>kafka-jars</artifactId><version>1</version>\n  \
         <dependencies>\n{}{}{}  </dependencies>\n</project>\n",
        dependency("org.apache.kafka", "kafka_2.13", version),
        dependency("org.apache.kafka", "kafka-tools", version),
        if version.starts_with("3.") {
            dependency("org.slf4j", "slf4j-reload4j", OLD_LOG_BINDING_VERSION)
        } else {
            dependency("org.apache.logging.log4j", "log4j-slf4j-impl", LOG_BINDING_VERSION)
        },
    )
}

#[cfg(test)]
mod tests {
    use super::super::{IMAGE, LOCAL_IMAGE};
    use super::*;

    #[test]
    fn the_local_image_has_the_version_that_is_fetched() {
        let script = include_str!("../../../images/build-local.sh");
        assert!(script.contains(&format!("kafka_version={VERSION}\n")));
        assert!(script.contains(&format!("log_binding_version={LOG_BINDING_VERSION}\n")));
        assert_eq!(LOCAL_IMAGE, format!("queuebench/kafka:{VERSION}"));
        assert_eq!(IMAGE, format!("apache/kafka:{VERSION}"));
    }
}
