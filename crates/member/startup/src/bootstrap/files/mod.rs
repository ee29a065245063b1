//! What a member's files say, apart from the way in which it starts.
//!
//! | module | job |
//! |---|---|
//! | `wal_summary`, `stored_members` | read the WAL and the membership before they are recovered |
//! | `replay` | reads entries back from a recovered WAL |
//! | `wal_fit` | decides whether a WAL continues a database |
//! | `restored` | refuses a WAL from before a restore |
//! | `leftovers` | removes the state files from before a restore |
//! | `remedy` | names the command for files that a start has refused |

pub(super) mod leftovers;
pub(super) mod remedy;
pub(super) mod replay;
pub(super) mod restored;
pub(super) mod stored_members;
pub(super) mod wal_fit;
mod wal_summary;
