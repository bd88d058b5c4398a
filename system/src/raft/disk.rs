//! The files under the log and the snapshots, behind a trait.
//!
//! [`RealDisk`] is the file system; [`memory::MemoryDisk`] is one that can lose power at any operation,
//! keeps only what was synced (and any part of the rest), and fails or stalls on demand. Everything that
//! promises durability is written against the traits, so that the same code is tested against both.
//!
//! What is made here is for its owner alone: stored values are read by who may ask a node for them.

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
    /// Whatever the disk answers; how much was written is then unknown.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Fills `bytes` from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before that, else whatever the disk answers.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// Returns once the file's content and size survive power loss.
    ///
    /// # Errors
    /// Whatever the disk answers; what is durable is then unknown, and a later success proves nothing.
    fn sync(&self) -> io::Result<()>;
    /// Current size.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn bytes(&self) -> io::Result<u64>;
}

/// A directory tree of such files. Names are durable only after [`Disk::sync_dir`].
pub trait Disk: Send + Sync + Debug + 'static {
    /// Makes a new, empty file for reading and writing; an existing one is emptied.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` when there is none, else whatever the disk answers.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Names of the files in a directory, sorted; the directory is made when absent.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Gives a file another name, replacing what had it.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Returns once the directory's names survive power loss.
    ///
    /// # Errors
    /// Whatever the disk answers.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// Makes a new, empty file for reading and writing that only its owner may open; an existing one is emptied.
pub(super) fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Lets nobody but its owner into a directory that an earlier version made for everybody; one that belongs to another
/// user is left as it is.
fn close_to_others(dir: &Path) -> io::Result<()> {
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

/// Makes a directory for its owner alone, and those above it, whose names survive power loss.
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

/// Writes a small file anew. A reader that opens it at any time, also after a loss of power, finds the old content or the
/// new one, whole.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(dir) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}

/// Opens a file that may be read alone.
pub(super) fn open_to_read(path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    Ok(Arc::new(RealFile(File::open(path)?)))
}

/// Gives a directory its final name, where there is none or an empty one. It survives a loss of power.
pub(super) fn move_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let above = to.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(above)?.sync_all()
}

/// Writes zeros, a little at a time: Linux keeps what one call wrote as one unit of its page cache, and goes through all
/// blocks of a unit whenever something in it is written again or flushed. With units of 1 MiB, 400 bytes written and
/// flushed took 48 to 52 µs of a processor instead of 41.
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
        close_to_others(dir)?;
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
}
