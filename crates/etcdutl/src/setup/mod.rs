//! `init` and `cert`: a cluster's CAs, and a folder of files for each member and user.
//!
//! `inventory` records the members, users and CAs, and `folders` derives every other file from it.
//!
//! Invariants: CA keys exist only under `ca/`; only the owner can read a new file; only the files
//! in a `tls/` folder and the inventory are ever replaced, each by a rename; running an interrupted
//! renewal or rotation step again completes it.

mod authority;
pub mod cert;
mod files;
mod folders;
pub mod init;
mod inventory;
mod member;
mod rotation;
