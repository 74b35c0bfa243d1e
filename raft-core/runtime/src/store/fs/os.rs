//! A directory of the operating system.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{
        LazyLock,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
};

use super::{Fs, FsFile, FsLock};
use crate::store::StoreError;

/// The file that is locked where a directory cannot be. For example, `flock(2)` states that an exclusive lock
/// on NFS needs a file that is open for writing.
const LOCK_FILE: &str = "LOCK";
/// Names that are not listed. The root of a fresh volume contains the last two.
const IGNORED: [&str; 3] = [LOCK_FILE, "lost+found", "System Volume Information"];
/// The size from which freeing a file's blocks takes longer than a sync.
const LARGE_FILE_BYTES: u64 = 4 << 20;
/// The free space above which no write depends on the blocks of a file that was just removed.
const AMPLE_BYTES: u64 = 2 << 30;
/// The most removed files that wait to be closed.
const CLOSING_FILES_MAX: usize = 4;

/// A directory of the operating system. On Unix, new files and directories are private to their
/// owner.
#[derive(Clone, Debug)]
pub struct OsFs {
    /// The absolute path, which stays valid if the process changes its working directory.
    dir: PathBuf,
    /// The path as the user wrote it.
    shown: String,
    /// Distinguishes the directory from a later one at the same path: on Unix, its device and inode.
    identity: (u64, u64),
}

struct LockedFiles(Vec<File>);

impl LockedFiles {
    fn lock(files: impl IntoIterator<Item = File>) -> io::Result<FsLock> {
        let locked = Self(files.into_iter().collect());
        locked.0.iter().try_for_each(File::try_lock)?;
        Ok(Box::new(locked))
    }
}

impl Drop for LockedFiles {
    /// Closing a file is not enough, because a child process that another thread is just starting
    /// has a copy of it.
    fn drop(&mut self) {
        for file in &self.0 {
            // If this fails, the last close releases the lock.
            let _ = file.unlock();
        }
    }
}

/// Returns whether `dir` is on NFS or SMB, where other hosts would not see the lock of a directory.
#[cfg(target_os = "linux")]
fn is_on_network(dir: &Path) -> bool {
    const MAGIC_NUMBERS: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
    rustix::fs::statfs(dir).is_ok_and(|fs| MAGIC_NUMBERS.contains(&(fs.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
const fn is_on_network(_: &Path) -> bool {
    false
}

/// Closes a removed file on another thread if possible. The last close frees the blocks, which takes tens
/// of milliseconds for a segment of the log.
fn close_in_background(file: File) {
    static CLOSER: LazyLock<SyncSender<File>> = LazyLock::new(|| {
        let (sender, files) = sync_channel(CLOSING_FILES_MAX);
        let thread = thread::Builder::new().name("raft-closer".into());
        // Without the thread, every send fails.
        let _ = thread.spawn(move || files.into_iter().for_each(drop));
        sender
    });

    // A file that cannot be sent is closed here.
    let _ = CLOSER.try_send(file);
}

impl OsFs {
    /// Opens the directory `dir`, creating it and its parents if necessary.
    ///
    /// From then on, a write beyond the process's limit on the size of a file fails with an error,
    /// and `SIGXFSZ` does not end the process.
    pub fn new(dir: impl AsRef<Path>) -> Result<Self, StoreError> {
        let shown = dir.as_ref().display().to_string();
        let open = || {
            system::survive_file_size_limit();
            let dir = std::path::absolute(&dir)?;
            let missing = dir.ancestors().take_while(|dir| !dir.exists()).count();
            system::private_dir(DirBuilder::new().recursive(true)).create(&dir)?;

            // An earlier start may have created the directory and crashed before this sync.
            for parent in dir.ancestors().skip(1).take(missing.max(1)) {
                match system::sync_dir(parent) {
                    Err(_) if missing == 0 => {} // The parent may be read-only or unreadable.
                    synced => synced?,
                }
            }

            let identity = system::identity(&fs::metadata(&dir)?);
            Ok(Self { dir, shown: shown.clone(), identity })
        };
        open().map_err(|error| StoreError::io("open the directory", &shown, error))
    }

    fn file(&self, name: &str, create: bool) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(create).truncate(false);
        system::private_file(&mut options).open(self.dir.join(name))
    }
}

impl Fs for OsFs {
    fn path(&self) -> String {
        self.shown.clone()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        let file = match self.file(name, false) {
            // A copy of a directory may have read-only files, and most files are only read.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                return Ok(Box::new(OsFile {
                    file: File::open(self.dir.join(name))?,
                    is_read_only: true,
                }));
            }
            file => file?,
        };
        Ok(Box::new(OsFile { file, is_read_only: false }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(OsFile { file: self.file(name, true)?, is_read_only: false }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.dir.join(name);
        let is_large = fs::metadata(&path).is_ok_and(|file| file.len() >= LARGE_FILE_BYTES);
        let can_wait = is_large && self.free_bytes().is_ok_and(|free| free >= AMPLE_BYTES);
        let open = (cfg!(unix) && can_wait).then(|| File::open(&path));

        fs::remove_file(path)?;
        if let Some(Ok(file)) = open {
            close_in_background(file);
        }
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let files = fs::read_dir(&self.dir)?;
        let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.retain(|name| !IGNORED.contains(&name.as_str()));
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        system::sync_dir(&self.dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let sizes = fs4::statvfs(&self.dir)?;
        // Some file systems, such as ramfs and FUSE without `statfs`, report 0 for every size.
        Ok(if sizes.total_space() == 0 { u64::MAX } else { sizes.available_space() })
    }

    fn used_bytes(&self) -> Option<u64> {
        let files = fs::read_dir(&self.dir).ok()?.filter_map(|file| file.ok()?.metadata().ok());
        Some(files.filter(fs::Metadata::is_file).map(|file| file.len()).sum())
    }

    fn lock(&self) -> io::Result<FsLock> {
        if cfg!(unix) && !is_on_network(&self.dir) {
            // Releases with formats 1 and 2 lock only this file.
            let format = File::open(self.dir.join(crate::store::format::FORMAT_FILE));
            match LockedFiles::lock([File::open(&self.dir)?].into_iter().chain(format)) {
                Err(error) if error.kind() != ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
        LockedFiles::lock([self.file(LOCK_FILE, true)?])
    }

    fn exists(&self) -> io::Result<bool> {
        match fs::metadata(&self.dir) {
            Ok(found) => Ok(found.is_dir() && system::identity(&found) == self.identity),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the real file system is never simulated")]
    fn random(&self) -> u64 {
        RandomState::new().hash_one(&self.dir)
    }
}

#[derive(Debug)]
struct OsFile {
    file: File,
    is_read_only: bool,
}

impl OsFile {
    fn writable(&self) -> io::Result<&File> {
        if self.is_read_only { Err(ErrorKind::PermissionDenied.into()) } else { Ok(&self.file) }
    }
}

impl FsFile for OsFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        system::read_at(&self.file, offset, out)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        system::write_at(self.writable()?, offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.writable()?.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(unix)]
mod system {
    use std::{
        fs::{DirBuilder, File, Metadata, OpenOptions},
        io,
        os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
        path::Path,
        sync::{Arc, Once},
    };

    /// Installs a handler for `SIGXFSZ`. Unlike an ignored signal, child processes do not inherit it.
    pub(super) fn survive_file_size_limit() {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            // Without the handler, only a process that has such a limit is worse off.
            let _ = signal_hook::flag::register(signal_hook::consts::SIGXFSZ, Arc::default());
        });
    }

    pub(super) fn private_dir(builder: &mut DirBuilder) -> &mut DirBuilder {
        builder.mode(0o700)
    }

    pub(super) fn private_file(options: &mut OpenOptions) -> &mut OpenOptions {
        options.mode(0o600)
    }

    pub(super) fn identity(dir: &Metadata) -> (u64, u64) {
        (dir.dev(), dir.ino())
    }

    pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    pub(super) fn read_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
        file.read_exact_at(out, offset)
    }

    pub(super) fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }
}

#[cfg(windows)]
mod system {
    use std::{
        fs::{DirBuilder, File, Metadata, OpenOptions},
        io::{self, ErrorKind},
        os::windows::fs::{FileExt, MetadataExt, OpenOptionsExt},
        path::Path,
    };

    /// The flag without which Windows does not open a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

    pub(super) const fn survive_file_size_limit() {}

    pub(super) const fn private_dir(builder: &mut DirBuilder) -> &mut DirBuilder {
        builder
    }

    pub(super) const fn private_file(options: &mut OpenOptions) -> &mut OpenOptions {
        options
    }

    pub(super) fn identity(dir: &Metadata) -> (u64, u64) {
        (0, dir.creation_time())
    }

    pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(dir)?.sync_all()
    }

    pub(super) fn read_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut done = 0;
        while done < out.len() {
            match file.seek_read(&mut out[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(())
    }

    pub(super) fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match file.seek_write(&bytes[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => done += written,
            }
        }
        Ok(())
    }
}
