//! Flow control of received data, for a stream or for the connection.

/// The size of every window before a setting or an update changes it.
pub(crate) const WINDOW_BYTES_DEFAULT: u32 = 65_535;
pub(crate) const WINDOW_BYTES_MAX: u32 = u32::MAX >> 1;

/// A receive window. Each of its bytes is available to the client, held by the caller, or released
/// but not yet announced.
#[derive(Clone, Copy, Default)]
pub(crate) struct Window {
    available: u32,
    held: u32,
    released: u32,
}

impl Window {
    pub(crate) const fn new(size: u32) -> Self {
        Self { available: size, held: 0, released: 0 }
    }

    pub(crate) const fn held(self) -> usize {
        self.held as usize
    }

    /// Accounts for a frame. Returns false, and changes nothing, if it exceeds the window.
    pub(crate) const fn consume(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.available as usize;
        if fits {
            self.available -= bytes as u32;
            self.held += bytes as u32;
        }
        fits
    }

    /// Releases up to `bytes`, and returns how many were held.
    pub(crate) fn release(&mut self, bytes: usize) -> usize {
        let bytes = bytes.min(self.held());
        self.held -= bytes as u32;
        self.released += bytes as u32;
        bytes
    }

    /// The increment of a WINDOW_UPDATE, if one is due: once it is a quarter of the window, or at
    /// least doubles what the client may send.
    pub(crate) fn take_update(&mut self) -> Option<u32> {
        let size = self.available + self.held + self.released;
        if self.released < (size / 4).min(self.available).max(1) {
            return None;
        }
        self.available += self.released;
        Some(std::mem::take(&mut self.released))
    }
}
