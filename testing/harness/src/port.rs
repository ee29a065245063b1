//! Reserves loopback ports across test processes.

use crate::folder::target_folder;
use anyhow::{Context, Result, bail};
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

/// The range is below the kernel's ephemeral ports.
const FIRST: u16 = 21_000;
const LAST: u16 = 31_999;

/// The number of ports that this process has tried.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// A port on 127.0.0.1, reserved until this value is dropped. Nothing listens on it yet.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// The file lock that makes other test processes skip this port.
    _lock: File,
}

impl Port {
    /// Reserves a free port.
    ///
    /// # Errors
    /// If no port is free or a lock file cannot be created.
    pub fn take() -> Result<Self> {
        let folder = target_folder().join("tmp").join("ports");
        std::fs::create_dir_all(&folder).context("make the folder of port locks")?;
        let count = LAST - FIRST + 1;
        // Processes start far apart and move on, so that a released port is not reused while the
        // clients of its last server still dial it.
        let start = std::process::id().wrapping_mul(997);
        for _ in 0..count {
            let offset = start.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed));
            let number = FIRST + (offset % u32::from(count)) as u16;
            let lock = File::create(folder.join(number.to_string())).context("make a port lock")?;
            if lock.try_lock().is_ok() && probe(number).is_ok() {
                return Ok(Self { number, _lock: lock });
            }
        }
        bail!("no free port between {FIRST} and {LAST}")
    }

    /// The port number, from 21000 to 31999.
    #[must_use]
    pub const fn number(&self) -> u16 {
        self.number
    }

    /// `http://127.0.0.1:<number>`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.number)
    }
}

/// Fails if the port is in use. Does not listen: a child that another thread is spawning holds a
/// copy of the socket until its `exec`, and a listening copy would keep the port occupied.
fn probe(port: u16) -> std::io::Result<()> {
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ports_are_distinct() {
        let ports: Vec<Port> = (0..20).map(|_| Port::take().unwrap()).collect();
        let mut numbers: Vec<u16> = ports.iter().map(Port::number).collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(numbers.len(), 20);
    }
}
