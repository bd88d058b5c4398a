//! A disk in memory with a size. As on a real one, a removed file keeps its space for as long as it is open.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
};

use parking_lot::Mutex;

use super::*;
use crate::disk::{Disk, DiskFile};

#[derive(Debug, Default)]
pub(super) struct Volume {
    pub(super) size: AtomicU64,
    pub(super) used: AtomicU64,
    pub(super) most_used: AtomicU64,
    /// How long each byte of a write takes.
    pub(super) nanos_per_byte: AtomicU64,
    /// Writes to files whose name had this extension at first wait.
    pub(super) blocked: Mutex<Option<&'static str>>,
}

#[derive(Debug)]
pub(super) struct SmallDisk {
    pub(super) volume: Arc<Volume>,
    files: Mutex<BTreeMap<PathBuf, Arc<SmallFile>>>,
}

#[derive(Debug)]
struct SmallFile {
    volume: Arc<Volume>,
    first_name: PathBuf,
    content: Mutex<Vec<u8>>,
}

impl SmallDisk {
    pub(super) fn new(size: u64) -> Arc<Self> {
        Arc::new(Self {
            volume: Arc::new(Volume { size: size.into(), ..Volume::default() }),
            files: Mutex::default(),
        })
    }

    /// Stands for another program that takes the rest of the disk, or gives it back.
    pub(super) fn leave_free(&self, bytes: u64) {
        self.volume.size.store(self.volume.used.load(SeqCst) + bytes, SeqCst);
    }
}

impl Drop for SmallFile {
    fn drop(&mut self) {
        self.volume.used.fetch_sub(self.content.get_mut().len() as u64, SeqCst);
    }
}

impl DiskFile for SmallFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let volume = &self.volume;
        let began = Instant::now();
        let is_blocked = || {
            volume.blocked.lock().is_some_and(|ending| self.first_name.extension() == Some(ending.as_ref()))
        };
        let takes = || Duration::from_nanos(volume.nanos_per_byte.load(SeqCst) * bytes.len() as u64);
        // The limit lets the process end after a failed test.
        while (is_blocked() || began.elapsed() < takes()) && began.elapsed() < DEADLINE {
            std::thread::sleep(Duration::from_millis(2));
        }
        let mut content = self.content.lock();
        let from = usize::try_from(offset).unwrap();
        let more = (from + bytes.len()).saturating_sub(content.len());
        if more > 0 {
            let take = |used: u64| Some(used + more as u64).filter(|used| *used <= volume.size.load(SeqCst));
            let before =
                volume.used.try_update(SeqCst, SeqCst, take).map_err(|_| io::ErrorKind::StorageFull)?;
            volume.most_used.fetch_max(before + more as u64, SeqCst);
            content.extend_from_slice(&vec![0; more]);
        }
        content[from..from + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let content = self.content.lock();
        content.get(usize::try_from(offset).unwrap()..).unwrap_or_default().read_exact(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(self.content.lock().len() as u64)
    }

    fn shrink_to(&self, bytes: u64) -> io::Result<()> {
        let mut content = self.content.lock();
        self.volume.used.fetch_sub((content.len() as u64).saturating_sub(bytes), SeqCst);
        content.truncate(usize::try_from(bytes).unwrap());
        Ok(())
    }
}

impl Disk for SmallDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::new(SmallFile {
            volume: self.volume.clone(),
            first_name: path.into(),
            content: Mutex::default(),
        });
        self.files.lock().insert(path.into(), file.clone());
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.files.lock().get(path).ok_or(io::ErrorKind::NotFound)?.clone())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let files = self.files.lock();
        Ok(files.keys().filter_map(|path| Some(path.strip_prefix(dir).ok()?.to_str()?.to_owned())).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.files.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.files.lock().remove(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<Option<u64>> {
        Ok(Some(self.volume.size.load(SeqCst).saturating_sub(self.volume.used.load(SeqCst))))
    }
}
