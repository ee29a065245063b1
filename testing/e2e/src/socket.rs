//! I/O on a connection that the server may close first.

use std::io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected};

/// Panics on any error except a closed connection. A server that rejects a request may close the
/// socket before it has read everything, which resets the connection. Its response stays readable.
#[track_caller]
pub fn allow_closed<T>(result: std::io::Result<T>) {
    if let Err(error) = result {
        assert!(matches!(error.kind(), BrokenPipe | ConnectionReset | NotConnected), "{error}");
    }
}
