//! The commit thread: `core` owns the database file, and `driver` connects it to the member.
//! Background tasks reach it through `client`.

mod client;
mod core;
mod driver;

pub(crate) use self::client::CommitClient;
pub(crate) use self::core::{
    Begun, CommitCore, CommitTask, Finished, InstallCount, compaction_task, save_snapshot_task,
};
pub(crate) use self::driver::CommitDriver;
