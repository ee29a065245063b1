//! The commands on a continuous backup (`docs/backup.md`): `snapshot restore URL`, `snapshot list`,
//! `snapshot keep` and `snapshot verify`.

pub mod arguments;
pub mod keep;
pub mod list;
mod restore;
pub mod verify;

pub use self::restore::{flags, is_url, open, refuse_flags};
