//! Runs our own nodes in containers by mounting the host's executable and its shared libraries into an empty image. The
//! container runs exactly what was built, and a build needs no new image.
//!
//! The engine does not see those files if this program runs in a container itself. It then gets copies, in the server's folder.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::TryStreamExt;
use queuebench_queue::with_causes;
use testcontainers::bollard::query_parameters::CreateImageOptionsBuilder;
use tokio::process::Command;
use tokio::sync::Mutex;

use super::engine::Engine;
use super::image::Image;
use super::{folder, inspect};
use crate::recipe::MOUNTED_PROGRAM;
use crate::request::StartError;

/// An image without a file. Its name belongs to no registry, so nobody else's image can have been pulled under it.
const EMPTY: &str = "localhost/queuebench/empty:1";
/// An empty tar archive: two blocks of zeros, padded to a full record.
const EMPTY_ARCHIVE: [u8; 10_240] = [0; 10_240];

/// Makes sure that the empty image is there; returns its name.
pub(crate) async fn image(engine: &Engine) -> Result<&'static str, StartError> {
    // The members of a cluster start together. Each further import would leave an image without a name.
    static IMPORTING: Mutex<()> = Mutex::const_new(());
    let _alone = IMPORTING.lock().await;
    if inspect::image(&engine.docker, EMPTY).await.is_ok() {
        return Ok(EMPTY);
    }
    // Podman 4 ignores a tag that is given apart from the name.
    let options = CreateImageOptionsBuilder::new().from_src("-").repo(EMPTY).build();
    let archive = testcontainers::bollard::body_full(Bytes::from_static(&EMPTY_ARCHIVE));
    let made = engine.docker.create_image(Some(options), Some(archive), None).try_collect::<Vec<_>>().await;
    match made {
        Ok(_) => Ok(EMPTY),
        Err(error) => Err(StartError::Image { image: EMPTY.to_owned(), reason: with_causes(&error) }),
    }
}

/// What a container needs to run a program of this machine.
pub(crate) struct Mounts {
    pub(crate) binds: Vec<String>,
    /// For `LD_LIBRARY_PATH`. The container lacks `ld.so.cache`, through which the loader finds a library outside its own folders.
    pub(crate) library_path: String,
}

/// Mounts `program`, and its libraries at the paths that they have here. The engine sees `shared`.
pub(crate) async fn mounts(
    engine: &Engine,
    image: &Image,
    program: &Path,
    shared: &Path,
) -> Result<Mounts, StartError> {
    let program =
        program.canonicalize().map_err(StartError::io(format!("find the program {}", program.display())))?;
    // `ldd` fails on a static executable, so its exit status is ignored.
    let listed = Command::new("ldd").arg(&program).output().await;
    let listed = listed.map_err(StartError::io(format!("run ldd on {}", program.display())))?;
    let libraries = libraries(&String::from_utf8_lossy(&listed.stdout));
    let mut sources = Vec::from_iter(std::iter::once(program).chain(libraries.iter().cloned()));
    let are_seen = folder::sees_files(engine, image, &sources).await;
    if !are_seen {
        sources = copies(sources, shared).await?;
    }
    // SELinux's label is for our own files, and never for the system's libraries.
    let mode = if are_seen { "ro" } else { "ro,z" };
    let mut binds = vec![format!("{}:{MOUNTED_PROGRAM}:ro,z", sources[0].display())];
    for (source, library) in sources[1..].iter().zip(&libraries) {
        binds.push(format!("{}:{}:{mode}", source.display(), library.display()));
    }
    let folders = BTreeSet::from_iter(libraries.iter().filter_map(|library| library.parent()?.to_str()));
    Ok(Mounts { binds, library_path: Vec::from_iter(folders).join(":") })
}

/// Copies `files` into `folder`. The members of a cluster get links to one copy, so that they share its pages as they would the
/// original's.
async fn copies(files: Vec<PathBuf>, folder: &Path) -> Result<Vec<PathBuf>, StartError> {
    static LAST_COPIES: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::const_new(BTreeMap::new());
    let mut last_copies = LAST_COPIES.lock().await;
    let mut copies = Vec::new();
    for file in files {
        let copy = folder.join(format!("mounted-{:016x}", rand::random::<u64>()));
        if last_copies.get(&file).is_none_or(|last| fs::hard_link(last, &copy).is_err()) {
            let (from, to) = (file.clone(), copy.clone());
            // Unflushed, its pages would be written during a trial.
            let copying = tokio::task::spawn_blocking(move || {
                fs::copy(from, &to).and_then(|_| File::open(to)?.sync_all())
            });
            let what = format!(
                "copy {} to {}, where the container engine sees it",
                file.display(),
                folder.display()
            );
            copying.await.unwrap_or_else(|error| Err(error.into())).map_err(StartError::io(what))?;
        }
        last_copies.insert(file, copy.clone());
        copies.push(copy);
    }
    Ok(copies)
}

/// The files in a list like `libc.so.6 => /lib/libc.so.6 (0x7f…)`. The kernel looks for the loader at the path that the
/// program names, which stands first on its line. On Arch an arrow to another path follows it.
fn libraries(listed: &str) -> Vec<PathBuf> {
    let file = |line: &str| {
        let names = line.rsplit_once(" (").map_or(line, |(names, _)| names);
        names.trim().split(" => ").find(|name| name.starts_with('/')).map(PathBuf::from)
    };
    listed.lines().filter_map(file).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_and_the_loader_are_found_but_not_the_vdso() {
        let listed = "\tlinux-vdso.so.1 (0x00007ffe)\n\tlibc.so.6 => /lib/x/libc.so.6 (0x00007f10)\n\
                      \t/lib64/ld-linux-x86-64.so.2 (0x00007f20)\n";
        let found = libraries(listed);
        assert_eq!(found, [Path::new("/lib/x/libc.so.6"), Path::new("/lib64/ld-linux-x86-64.so.2")]);
        assert!(libraries("\tnot a dynamic executable\n").is_empty());
    }

    #[test]
    fn a_loader_with_an_arrow_is_mounted_where_the_program_names_it() {
        let listed = "\t/lib64/ld-linux-x86-64.so.2 => /usr/lib64/ld-linux-x86-64.so.2 (0x00007f20)\n";
        assert_eq!(libraries(listed), [Path::new("/lib64/ld-linux-x86-64.so.2")]);
    }
}
