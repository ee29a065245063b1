//! The methods of a test's disk or file for the features that it does not model.

/// Implements the named methods of [`env::Disk`] or [`env::File`] for a file system that lacks
/// them: one volume of unknown size, without links, pipes, inodes, holes or a page cache.
#[macro_export]
macro_rules! lacks {
    (available) => {
        fn available(&self, _: &std::path::Path) -> std::io::Result<u64> {
            Ok(u64::MAX)
        }
    };
    (available_inodes) => {
        fn available_inodes(&self, _: &std::path::Path) -> std::io::Result<u64> {
            Ok(u64::MAX)
        }
    };
    (volume) => {
        fn volume(&self, _: &std::path::Path) -> std::io::Result<env::Volume> {
            Ok(env::Volume { id: 0, size: u64::MAX, reserved: 0 })
        }
    };
    (has_cheap_overwrites) => {
        fn has_cheap_overwrites(&self, _: &std::path::Path) -> bool {
            false
        }
    };
    (read_link) => {
        fn read_link(&self, _: &std::path::Path) -> std::io::Result<std::path::PathBuf> {
            Err(std::io::ErrorKind::InvalidInput.into())
        }
    };
    (inode) => {
        fn inode(&self, _: &std::path::Path) -> std::io::Result<env::Inode> {
            Err(std::io::ErrorKind::Unsupported.into())
        }
    };
    (read_pipe) => {
        fn read_pipe(&self, _: &std::path::Path, _: u64) -> std::io::Result<Option<Vec<u8>>> {
            Ok(None)
        }
    };
    (punch_hole) => {
        fn punch_hole(&self, _: u64, _: u64) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }
    };
    (is_ofd_locked) => {
        fn is_ofd_locked(&self) -> std::io::Result<bool> {
            Err(std::io::ErrorKind::Unsupported.into())
        }
    };
    (forget_cached) => {
        fn forget_cached(&self, _: u64, _: u64) {}
    };
    (read_ahead) => {
        fn read_ahead(&self, _: u64, _: u64) {}
    };
    (reports_cache_misses) => {
        fn reports_cache_misses(&self) -> bool {
            false
        }
    };
    (free_gradually) => {
        fn free_gradually(&self) {}
    };
    (watch_readers) => {
        fn watch_readers(&self) {}
    };
    (is_unreachable) => {
        fn is_unreachable(&self) -> bool {
            false
        }
    };
    ($first:ident, $($rest:ident),+ $(,)?) => {
        $crate::lacks!($first);
        $($crate::lacks!($rest);)+
    };
}
