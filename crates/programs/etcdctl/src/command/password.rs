//! Reads passwords with echo disabled.
//!
//! As in Go, a password is the next line of standard input, so that a script can pipe it in. If
//! standard input carries the command's data instead, the password comes from the terminal.
//!
//! Invariant: no prompt goes to standard output, which may be a file of results.

use cli::errln;
use cli::failure::Failure;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Write};
use std::os::fd::AsFd;
use std::sync::OnceLock;

/// Far above any password. An endless input, such as a device, must not fill the memory.
pub const PASSWORD_BYTES_MAX: u64 = 1 << 20;

/// Tells from the next line of standard input whether it is the command's data.
static IS_DATA: OnceLock<fn(&[u8]) -> bool> = OnceLock::new();

/// Declares that all of standard input is the command's data.
pub fn reserve_stdin() {
    reserve_stdin_if(|_| true);
}

/// Declares that standard input has the command's data, perhaps after a line with the password.
/// `is_data` recognizes the first line of the data.
pub fn reserve_stdin_if(is_data: fn(&[u8]) -> bool) {
    IS_DATA.get_or_init(|| is_data);
}

/// Prompts for a password.
///
/// # Errors
/// If terminal I/O fails.
pub fn prompt_password(prompt: &str) -> io::Result<String> {
    if io::stdin().is_terminal() {
        // The user must see the prompt even if standard error goes to a log.
        if !io::stderr().is_terminal()
            && let Ok(terminal) = open_terminal()
        {
            return read_hidden(prompt, io::stdin(), env::stdio::stdin(), &terminal);
        }
        return read_hidden(prompt, io::stdin(), env::stdio::stdin(), env::stdio::Stderr);
    }

    if stdin_has_data()? {
        if let Ok(terminal) = open_terminal() {
            return read_hidden(prompt, &terminal, BufReader::new(&terminal), &terminal);
        }
        errln!(
            "Warning: standard input has the data, and there is no terminal for the password. \
             Set ETCDCTL_PASSWORD."
        );
    }
    write!(env::stdio::Stderr, "{prompt}")?;
    let password = read_line(env::stdio::stdin());
    writeln!(env::stdio::Stderr)?;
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
    warn_of_hidden_character(&first);
    Ok(first)
}

/// Reads the first word of the next line without disabling echo, for `--interactive=false`.
///
/// # Errors
/// If the line cannot be read, or is not UTF-8.
pub fn read_word() -> Result<String, Failure> {
    let failed = |error| Failure::arguments(format_args!("failed to read the password: {error}"));
    let line = read_line(env::stdio::stdin()).map_err(failed)?;
    let mut words = line.split_whitespace();
    let password = words.next().unwrap_or_default();
    if words.next().is_some() {
        errln!("Warning: only the first word of the line is used as the password.");
    }
    if password.is_empty() {
        errln!("Warning: standard input has no password, so the password is empty.");
    }
    warn_of_hidden_character(password);
    Ok(password.to_owned())
}

/// Warns if a new password differs from the text that an editor shows.
pub fn warn_of_hidden_character(password: &str) {
    if let Some(found) = display::hidden_character(password) {
        errln!("Warning: the password includes {found}, which every login must also include.");
    }
}

/// The process's controlling terminal.
fn open_terminal() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/tty")
}

/// Looks at the next line of standard input without consuming it.
fn stdin_has_data() -> io::Result<bool> {
    let Some(is_data) = IS_DATA.get() else { return Ok(false) };
    let mut stdin = env::stdio::stdin();
    let line = stdin.fill_buf()?.split(|byte| *byte == b'\n').next().unwrap_or_default();
    Ok(is_data(line.trim_ascii()))
}

/// Prompts on `out`, and reads a line of `input`, which comes from `terminal`.
fn read_hidden(
    prompt: &str,
    terminal: impl AsFd,
    input: impl BufRead,
    mut out: impl Write,
) -> io::Result<String> {
    let before = tcgetattr(&terminal)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    // This discards what was typed so far, so it must precede the prompt.
    tcsetattr(&terminal, OptionalActions::Flush, &hidden)?;
    let line = write!(out, "{prompt}").and_then(|()| read_line(input));
    tcsetattr(&terminal, OptionalActions::Flush, &before)?;
    writeln!(out)?;
    line
}

/// Checks the size of a password's input.
///
/// # Errors
/// If it exceeds [`PASSWORD_BYTES_MAX`].
pub fn check_size(bytes: usize) -> io::Result<()> {
    if bytes as u64 <= PASSWORD_BYTES_MAX {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the password is longer than {}",
        display::size(PASSWORD_BYTES_MAX)
    )))
}

fn read_line(input: impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    check_size(input.take(PASSWORD_BYTES_MAX + 1).read_line(&mut line)?)?;
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}
