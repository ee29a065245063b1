//! `version`.

use cli::failure::Failure;
use cli::{Spec, write_out};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec { name: "version", summary: "Shows the version of etcdctl", ..Spec::default() }
}

/// Prints the etcdctl and API versions.
///
/// # Errors
/// If standard output is closed.
pub fn run() -> Result<(), Failure> {
    let text = format!(
        "etcdctl version: {}\nAPI version: {}\n",
        proto::version::SERVER,
        proto::version::API
    );
    write_out(text.as_bytes())
}
