//! How many threads a server runs, for the cores and the memory that it has.

use std::ffi::OsStr;
use std::io;
use std::num::NonZero;

/// Sets the number of client threads, as in other programs that use tokio.
const VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// The memory that allows one client thread. The allocator keeps pages for each thread and size of
/// block, so a thread that has served values of mixed sizes holds several MiB that no budget
/// counts.
const MEMORY_BYTES_PER_THREAD: u64 = 64 << 20;

/// The number of threads that serve clients in a process with this much memory.
///
/// # Errors
/// If `TOKIO_WORKER_THREADS` is neither empty nor a positive number.
pub fn client_threads(memory_bytes: u64) -> io::Result<usize> {
    let variable = std::env::var_os(VARIABLE).unwrap_or_default();
    choose_client_threads(&variable, cores(), memory_bytes)
}

fn choose_client_threads(variable: &OsStr, cores: usize, memory_bytes: u64) -> io::Result<usize> {
    if variable.is_empty() {
        let affordable = usize::try_from(memory_bytes / MEMORY_BYTES_PER_THREAD).unwrap_or(cores);
        return Ok(affordable.max(2).min(cores));
    }

    let count = variable.to_str().and_then(|text| text.parse::<NonZero<usize>>().ok());
    count.map(NonZero::get).ok_or_else(|| {
        let value = variable.to_string_lossy();
        let message = format!("{VARIABLE} must be a positive number, but is {value:?}");
        io::Error::new(io::ErrorKind::InvalidInput, message)
    })
}

/// The cores that the process may use, within its cgroup's CPU limit.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Logins get half of the cores, so that a flood of them leaves the rest to other calls.
pub fn password_threads(cores: usize) -> usize {
    (cores / 2).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn threads(variable: &str, cores: usize, memory_mib: u64) -> io::Result<usize> {
        choose_client_threads(OsStr::new(variable), cores, memory_mib << 20)
    }

    #[test]
    fn client_threads_follow_the_cores_and_the_memory() {
        assert_eq!(threads("", 256, 512).unwrap(), 8);
        assert_eq!(threads("", 256, 16).unwrap(), 2);
        assert_eq!(threads("", 16, 8192).unwrap(), 16);
        assert_eq!(threads("", 1, 512).unwrap(), 1);
    }

    #[test]
    fn variable_sets_the_client_threads() {
        assert_eq!(threads("40", 2, 512).unwrap(), 40);
        for invalid in ["0", "-1", "many"] {
            let error = threads(invalid, 2, 512).unwrap_err();
            assert!(error.to_string().starts_with("TOKIO_WORKER_THREADS must be"), "{error}");
        }
    }

    #[test]
    fn passwords_get_half_of_the_cores() {
        assert_eq!([1, 2, 3, 16, 256].map(password_threads), [1, 1, 1, 8, 128]);
    }
}
