//! Classifies start-up errors as corruption that a peer can repair.

use super::Error;

/// Which file is corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CorruptFile {
    /// The database or a snapshot file.
    Database,
    /// A segment of the WAL.
    Wal,
    /// The files are intact, but the log lacks acknowledged entries.
    LostEntries,
}

/// How certain the corruption is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Certainty {
    /// The data was read and differs from what was written.
    Definite,
    /// The data could not be read; a retry may succeed.
    Unreadable,
}

impl CorruptFile {
    /// Classifies an error as corruption, if it is.
    pub fn of(error: &Error) -> Option<(Self, Certainty)> {
        let database_error = match error {
            Error::Backend(cause)
            | Error::Apply(apply::Error::Backend(cause))
            | Error::Unreadable(mvcc::Error::Backend(cause)) => cause,
            Error::DatabaseMissing { .. } | Error::Snap(snap::Error::Corrupted { .. }) => {
                return Some((Self::Database, Certainty::Definite));
            }
            Error::RolledBack => return Some((Self::LostEntries, Certainty::Definite)),
            Error::Metadata(_) | Error::Entry(_) => {
                return Some((Self::Wal, Certainty::Definite));
            }
            Error::Wal(log) if log.is_damage() => return Some((Self::Wal, Certainty::Definite)),
            Error::Wal(log) if log.is_unreadable() => {
                return Some((Self::Wal, Certainty::Unreadable));
            }
            _ => return None,
        };

        match database_error {
            backend::Error::Corrupted { .. } => Some((Self::Database, Certainty::Definite)),
            backend::Error::File(file) if file.is_damage() => {
                Some((Self::Database, Certainty::Definite))
            }
            backend::Error::File(file) if file.is_unreadable() => {
                Some((Self::Database, Certainty::Unreadable))
            }
            _ => None,
        }
    }
}

impl Error {
    /// Whether the error shows definite corruption, which the next start repairs from peers.
    pub fn is_corruption(&self) -> bool {
        CorruptFile::of(self).is_some_and(|(_, certainty)| certainty == Certainty::Definite)
    }
}
