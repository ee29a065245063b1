//! The terminal's alternate screen, and its keyboard.

use cli::failure::Failure;
use cli::write_out;
use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};
use std::io::{Read, stdin};

/// Switches to the alternate screen, and turns line wrapping off.
const ENTER: &[u8] = b"\x1b[?1049h\x1b[?7l";
const LEAVE: &[u8] = b"\x1b[?7h\x1b[?1049l";
/// The size of a terminal that reports none.
const DEFAULT_SIZE: Size = Size { width: 80, height: 24 };

/// In character cells.
#[derive(Clone, Copy)]
pub struct Size {
    pub width: usize,
    pub height: usize,
}

/// Restores the terminal when it is dropped.
pub struct Screen {
    /// The previous settings of standard input, if its keys are read.
    keyboard: Option<Termios>,
}

/// Makes keys arrive one by one and without echo. Returns the previous settings.
fn take_keyboard() -> Option<Termios> {
    // The terminal stops a background process that changes or reads it.
    // A group's leader outside the PID namespace has the ID 0, which `rustix` cannot represent.
    let own_group = nix::unistd::getpgrp().as_raw();
    if termios::tcgetpgrp(stdin()).is_ok_and(|group| group.as_raw_pid() != own_group) {
        return None;
    }
    let before = termios::tcgetattr(stdin()).ok()?;
    let mut settings = before.clone();
    settings.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
    settings.special_codes[SpecialCodeIndex::VMIN] = 1;
    termios::tcsetattr(stdin(), OptionalActions::Now, &settings).ok().map(|()| before)
}

impl Screen {
    pub fn enter() -> Result<Self, Failure> {
        let screen = Self { keyboard: take_keyboard() };
        write_out(ENTER).map(|()| screen)
    }

    /// Resolves when the user presses `q`; never without a keyboard.
    pub async fn quit(&self) {
        let read =
            || env::stdio::stdin().bytes().map_while(Result::ok).any(|key| b"qQ".contains(&key));
        if self.keyboard.is_none() || !tokio::task::spawn_blocking(read).await.unwrap_or(false) {
            std::future::pending::<()>().await;
        }
    }

    /// Replaces the content with the lines that `render` returns for the terminal's size.
    pub fn draw(&self, render: impl FnOnce(Size) -> Vec<String>) -> Result<(), Failure> {
        let size = termios::tcgetwinsize(std::io::stdout()).ok();
        let size = size.map(|it| Size { width: it.ws_col.into(), height: it.ws_row.into() });
        let Size { width, height } =
            size.filter(|it| it.width > 1 && it.height > 0).unwrap_or(DEFAULT_SIZE);
        // After a full line the cursor stays on the last character, which would then be erased.
        let mut lines = render(Size { width: width - 1, height });
        lines.truncate(height);
        // Overwriting each line flickers less than clearing the screen first.
        write_out(format!("\x1b[H{}\x1b[J", lines.join("\x1b[K\r\n")).as_bytes())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = write_out(LEAVE);
        if let Some(before) = &self.keyboard {
            let _ = termios::tcsetattr(stdin(), OptionalActions::Now, before);
        }
    }
}
