//! Commands that run for long, use files or return much data, against real servers; and the list
//! of all commands and flags.

#![allow(clippy::unwrap_used)]

mod check;
mod command_lines;
mod completion;
mod defrag;
mod differential;
mod errors;
mod files;
mod fixture;
mod go_member;
mod history_objects;
mod jobs;
mod large_get;
mod lease_ids;
mod limits;
mod make_mirror;
mod objects;
mod offline;
mod outages;
mod prompts;
mod prune;
mod range_ends;
mod relay;
mod running;
mod signals;
mod slow_link;
mod splits;
mod streams;
mod surface;
#[cfg(target_os = "linux")]
mod terminal;
mod txn;
mod undo;
mod undo_from_backup;
mod undo_namespace;
mod undo_objects;
mod undo_period;
mod waiting;
