//! Version 1 of the layout: the names of the objects and their contents
//! (`docs/dev/formats/backup.md`).

mod checksum;
mod choice;
mod envelope;
mod gaps;
mod head;
mod ledger;
mod log;
mod log_sum;
mod name;
mod scan;
mod time;

pub use self::checksum::Checksum;
pub use self::checksum::StoredFull;
pub use self::choice::Choice;
pub use self::envelope::write_to;
pub use self::envelope::{Identities, Recipients, open, write};
pub use self::gaps::Gaps;
pub use self::head::Head;
pub use self::ledger::{Ages, Ledger, NeededFull, Reason, Sighting, Stamp};
pub use self::log::is_login;
pub use self::log::{LogHeader, LogReader, Mark, write_entry};
pub use self::log_sum::LogSum;
pub use self::name::{Link, Object, Point, Timeline};
pub use self::scan::Scan;
pub use self::time::format_time;

use std::io;

/// The error for content that this layout does not allow.
fn corrupt(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}
