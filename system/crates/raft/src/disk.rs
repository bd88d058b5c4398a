//! The files under the log and the snapshots, behind a trait.
//!
//! [`RealDisk`] is the file system. [`memory::MemoryDisk`] simulates one: it can lose power at any operation, then
//! keeps the synced data and an arbitrary part of the rest, and it fails or stalls on demand. All code that promises
//! durability uses the traits, so tests run the same code against both.
//!
//! Only the owner can access the files and directories created here, so that other users cannot bypass the node's
//! access control.

use std::{
    fmt::Debug,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt},
    path::Path,
    sync::Arc,
};

pub mod memory;

/// An open file. Reads and writes name their offset; nothing is durable before [`DiskFile::sync`] returns.
pub trait DiskFile: Send + Sync + Debug {
    /// Writes all of `bytes` at `offset`, growing the file when needed.
    ///
    /// # Errors
    /// Any I/O error; the number of bytes written is then unknown.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Fills `bytes` from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is too short, or any other I/O error.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// Returns once the file's content and size survive power loss.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown which data is durable, and a later successful sync proves nothing.
    fn sync(&self) -> io::Result<()>;
    /// Current size.
    ///
    /// # Errors
    /// Any I/O error.
    fn bytes(&self) -> io::Result<u64>;
    /// Frees the part of the file beyond `bytes`, which is not needed. By default the file keeps its size.
    ///
    /// # Errors
    /// Any I/O error.
    fn shrink_to(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
}

/// A directory tree of such files. Names are durable only after [`Disk::sync_dir`].
pub trait Disk: Send + Sync + Debug + 'static {
    /// Makes a new, empty file for reading and writing; an existing one is emptied.
    ///
    /// # Errors
    /// Any I/O error.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` when the file does not exist, or any other I/O error.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Names of the files in a directory, sorted; the directory is made when absent.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Renames a file, replacing any file at `to`.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Returns once the directory's names survive power loss.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// How many more bytes the files in `dir` may take. `None`, the default, if the disk does not know.
    ///
    /// # Errors
    /// Any I/O error.
    fn free_bytes(&self, _dir: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
}

/// Whether a write failed only for lack of room.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Makes a new, empty file for reading and writing that only its owner may open; an existing one is emptied.
pub(super) fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Restricts a directory to its owner, since an earlier release may have created it open to all. Leaves a directory of
/// another user unchanged.
fn restrict_to_owner(dir: &Path) -> io::Result<()> {
    let mut permissions = fs::metadata(dir)?.permissions();
    if permissions.mode() & 0o077 == 0 {
        return Ok(());
    }
    permissions.set_mode(0o700);
    match fs::set_permissions(dir, permissions) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        set => set,
    }
}

/// Creates an owner-only directory and its missing parents, durably.
pub(super) fn make_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let above = dir.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make_dir(above)?;
    match fs::DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => File::open(above)?.sync_all(),
    }
}

/// Replaces a small file atomically. A reader always sees either the whole old content or the whole new content, even
/// after a power loss.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = create(&temporary)?;
    if let Err(error) = file.write_all(content).and_then(|()| file.sync_all()) {
        // On a full disk it would keep the last free bytes.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(dir) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}

/// Opens a file read-only.
pub(super) fn open_to_read(path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    Ok(Arc::new(RealFile(File::open(path)?)))
}

/// Renames a directory durably. `to` must be absent or empty.
pub(super) fn move_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let above = to.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(above)?.sync_all()
}

/// Writes zeros in small pieces. Linux keeps the data of one write call as one unit in the page cache, and visits all
/// blocks of a unit whenever a part of it is rewritten or flushed. With units of 1 MiB, writing and flushing 400 bytes
/// took 48 to 52 µs of CPU time instead of 41.
///
/// # Errors
/// As [`DiskFile::write_at`].
pub fn write_zeros(file: &dyn DiskFile, range: Range<u64>) -> io::Result<()> {
    let zeros = [0; 16 << 10];
    let mut at = range.start;
    while at < range.end {
        let piece = zeros.len().min(usize::try_from(range.end - at).unwrap_or(usize::MAX));
        file.write_at(&zeros[..piece], at)?;
        at += piece as u64;
    }
    Ok(())
}

/// The file system of the machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

#[derive(Debug)]
struct RealFile(File);

impl DiskFile for RealFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn shrink_to(&self, bytes: u64) -> io::Result<()> {
        if self.bytes()? > bytes { self.0.set_len(bytes) } else { Ok(()) }
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(RealFile(create(path)?)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(RealFile(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        make_dir(dir)?;
        restrict_to_owner(dir)?;
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<Option<u64>> {
        let space = rustix::fs::statvfs(dir)?;
        // A file system without a size, such as ramfs, reports no blocks at all.
        Ok((space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize)))
    }
}
