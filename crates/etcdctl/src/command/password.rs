//! Reads passwords from the terminal with echo disabled.

use cli::failure::Failure;
use cli::write_out;
use rustix::termios::{LocalModes, OptionalActions, isatty, tcgetattr, tcsetattr};
use std::io::{self, BufRead};

/// Prompts for a password. If standard input is not a terminal, reads its next line.
///
/// # Errors
/// If terminal I/O fails.
pub fn prompt_password(prompt: &str) -> io::Result<String> {
    let broken = |_| io::Error::from(io::ErrorKind::BrokenPipe);
    write_out(prompt.as_bytes()).map_err(broken)?;
    let password = read_hidden();
    write_out(b"\n").map_err(broken)?;
    password
}

/// Prompts for a new password and its confirmation.
///
/// # Errors
/// If the password is empty or the two entries differ.
pub fn prompt_new(user: &str) -> Result<String, Failure> {
    let failed = |error| Failure::arguments(format_args!("failed to ask password: {error}"));
    let first = prompt_password(&format!("Password of {user}: ")).map_err(failed)?;
    if first.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let prompt = format!("Type password of {user} again for confirmation: ");
    if prompt_password(&prompt).map_err(failed)? != first {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(first)
}

/// Reads the first word of the next line without disabling echo, for `--interactive=false`.
pub fn read_word() -> String {
    let line = read_line().unwrap_or_default();
    line.split_whitespace().next().unwrap_or_default().to_owned()
}

fn read_hidden() -> io::Result<String> {
    let stdin = io::stdin();
    if !isatty(&stdin) {
        return read_line();
    }
    let before = tcgetattr(&stdin)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Flush, &hidden)?;
    let line = read_line();
    tcsetattr(&stdin, OptionalActions::Flush, &before)?;
    line
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    stdio::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}
