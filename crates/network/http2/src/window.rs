//! Flow control of received data, for a stream or for the connection.

/// The size of every window before a setting or an update changes it.
pub(crate) const WINDOW_BYTES_DEFAULT: u32 = 65_535;
pub(crate) const WINDOW_BYTES_MAX: u32 = u32::MAX >> 1;

/// A receive window. Each of its bytes is available to the client, held by the caller, or released
/// but not yet announced.
#[derive(Clone, Copy, Default)]
pub(crate) struct Window {
    /// Negative if the client has used the default size of a window that is smaller.
    available: i32,
    /// How far `available` may fall below zero.
    overdraft: u16,
    held: u32,
    released: u32,
}

impl Window {
    pub(crate) const fn new(size: u32) -> Self {
        let overdraft = WINDOW_BYTES_DEFAULT.saturating_sub(size) as u16;
        Self { available: size.cast_signed(), overdraft, held: 0, released: 0 }
    }

    pub(crate) const fn held(self) -> usize {
        self.held as usize
    }

    /// Accounts for a frame. Returns false, and changes nothing, if it exceeds the window.
    pub(crate) const fn consume(&mut self, bytes: usize) -> bool {
        let fits = bytes as i64 <= self.available as i64 + self.overdraft as i64;
        if fits {
            self.available -= bytes as i32;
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

    /// Raises the size, if it is smaller. The next update announces it.
    pub(crate) const fn grow_to(&mut self, size: u32) {
        self.released += size.saturating_sub(self.size());
    }

    const fn size(self) -> u32 {
        (self.held + self.released).wrapping_add_signed(self.available)
    }

    /// The increment of a WINDOW_UPDATE, if one is due: once it is a quarter of the window, or at
    /// least doubles what the client may send.
    pub(crate) fn take_update(&mut self) -> Option<u32> {
        let available = self.available.max(0).cast_unsigned();
        let increment_min = (self.size() / 4).min(available).max(1);
        if self.released < increment_min {
            return None;
        }
        self.available += self.released.cast_signed();
        Some(std::mem::take(&mut self.released))
    }
}
