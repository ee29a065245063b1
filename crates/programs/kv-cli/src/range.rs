//! The key range selected by `--prefix`, `--from-key` or a second argument.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag};
use types::prefix_end;

/// Makes the key a prefix.
pub const PREFIX: Flag<bool> = Flag::new("prefix", "select all keys with the given prefix");
/// Makes the key a lower bound.
pub const FROM_KEY: Flag<bool> =
    Flag::new("from-key", "select all keys >= the given key, in byte order");

/// As a range end, no upper bound. As a key, the smallest possible key.
const ZERO: Bytes = Bytes::from_static(b"\0");

/// Returns the key and the range end. An empty range end selects a single key.
///
/// # Errors
/// If the flags conflict with each other or with the arguments.
pub fn key_range(arguments: &Arguments) -> Result<(Bytes, Bytes), Failure> {
    let prefix = arguments.get(PREFIX);
    let from_key = arguments.get(FROM_KEY);
    let end = arguments.positional.get(1);
    if end.is_some() && (prefix || from_key) {
        let message = "too many arguments, only accept one argument when `--prefix` or \
                       `--from-key` is set";
        return Err(Failure::arguments(message));
    }

    let key = arguments.positional[0].clone();
    Ok(match (key.is_empty(), end) {
        _ if prefix => prefix_range(&key),
        (true, _) if from_key => (ZERO, ZERO),
        _ if from_key => (key, ZERO),
        (_, end) => (key, end.cloned().unwrap_or_default()),
    })
}

/// The key and the range end that select the keys with `prefix`, or all keys if it is empty.
pub fn prefix_range(prefix: &Bytes) -> (Bytes, Bytes) {
    if prefix.is_empty() { (ZERO, ZERO) } else { (prefix.clone(), prefix_end(prefix)) }
}

/// Rejects `--prefix` together with `--from-key`.
///
/// # Errors
/// If both are set.
pub fn reject_prefix_with_from_key(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.get(PREFIX) && arguments.get(FROM_KEY) {
        let message = "`--prefix` and `--from-key` cannot be set at the same time, choose one";
        return Err(Failure::arguments(message));
    }
    Ok(())
}
