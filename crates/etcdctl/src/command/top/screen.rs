//! The terminal's alternate screen.

use cli::failure::Failure;
use cli::write_out;

/// Switches to the alternate screen, and turns line wrapping off.
const ENTER: &[u8] = b"\x1b[?1049h\x1b[?7l";
const LEAVE: &[u8] = b"\x1b[?7h\x1b[?1049l";
/// The height of a terminal that reports none.
const DEFAULT_HEIGHT: usize = 24;

/// Restores the terminal when it is dropped.
pub struct Screen(());

impl Screen {
    pub fn enter() -> Result<Self, Failure> {
        write_out(ENTER).map(Self)
    }

    /// Replaces the content with the lines that `render` returns for the terminal's height.
    pub fn draw(&self, render: impl FnOnce(usize) -> Vec<String>) -> Result<(), Failure> {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
        let height = size.map(|size| usize::from(size.ws_row)).filter(|rows| *rows > 0);
        let height = height.unwrap_or(DEFAULT_HEIGHT);
        let mut lines = render(height);
        lines.truncate(height);
        // Overwriting each line flickers less than clearing the screen first.
        write_out(format!("\x1b[H{}\x1b[J", lines.join("\x1b[K\r\n")).as_bytes())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = write_out(LEAVE);
    }
}
