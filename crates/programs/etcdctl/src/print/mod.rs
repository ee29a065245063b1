//! Response formatting: the [`Reply`] trait, its helpers, and one file per group of responses.
//! A command with a single response of its own implements [`Reply`] in its own file.
//!
//! Invariants: the output is byte for byte that of Go's `etcdctl` 3.7, except that a terminal gets
//! no control characters; a format that Go rejects for a response is rejected here too.

mod alarm;
mod auth;
mod endpoint;
mod kv;
mod lease;
mod member;
pub mod value;

pub use auth::{RoleGranted, RoleInfo, RolePlain, RoleRevoked, UserPlain, UserRoles};
pub use endpoint::{Hashes, Health, HealthList, Statuses};
pub use kv::event_type;
pub use kv_cli::{Hex, Output, header, json, key_line};
pub use lease::{Revoked, TimeToLive};
pub use member::{Added, Changed};

use cli::Format;
use cli::failure::{BAD_FEATURE, Failure};
use kv_cli::unsupported;

/// A response that can be printed.
pub trait Reply {
    /// Writes the human-readable format.
    fn simple(&self, out: &mut Output);

    /// Encodes the response as JSON.
    fn json(&self, hex: Hex) -> String;

    /// Writes one field per line; `None` if Go does not support this format for the response.
    fn fields(&self, _out: &mut Output) -> Option<()> {
        None
    }

    /// Encodes the response as protobuf, or returns the message for an unsupported format.
    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Err("protobuf not supported as output format".to_owned())
    }

    /// The response as a table; `None` if Go does not support this format for the response.
    fn table(&self) -> Option<cli::Table> {
        None
    }
}

/// Renders a response in `format`.
///
/// # Errors
/// If the response does not support the format.
pub fn render(
    reply: &dyn Reply,
    format: Format,
    hex: bool,
    is_terminal: bool,
) -> Result<Vec<u8>, Failure> {
    let hex = if hex { Hex::On } else { Hex::Off };
    let mut out = Output::new(hex);
    out.is_for_terminal = is_terminal && format != Format::Protobuf;
    match format {
        Format::Simple => reply.simple(&mut out),
        Format::Json => out.line(reply.json(hex)),
        Format::Fields => reply.fields(&mut out).ok_or_else(|| unsupported("fields"))?,
        Format::Table => {
            let table = reply.table().ok_or_else(|| unsupported("table"))?;
            out.bytes.extend_from_slice(table.render().as_bytes());
        }
        Format::Protobuf => {
            out.bytes = reply.protobuf().map_err(|why| Failure::new(BAD_FEATURE, why))?;
        }
    }
    Ok(out.printable().into_owned())
}
