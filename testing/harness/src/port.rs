//! Reserves loopback ports across test processes.

use crate::folder::target_folder;
use anyhow::{Context, Result, bail};
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};

/// The range is below the kernel's ephemeral ports.
const FIRST: u16 = 21_000;
const LAST: u16 = 31_999;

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
        // Each process starts at a different offset, to reduce contention.
        let start = (std::process::id() % u32::from(count)) as u16;
        for step in 0..count {
            let number = FIRST + (start + step) % count;
            let lock = File::create(folder.join(number.to_string())).context("make a port lock")?;
            if lock.try_lock().is_ok() && TcpListener::bind((Ipv4Addr::LOCALHOST, number)).is_ok() {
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
