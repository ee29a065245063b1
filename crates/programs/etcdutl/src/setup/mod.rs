//! `init` and `cert`: a cluster's CAs, and a folder of files for each member and user.
//!
//! `inventory` records the members, users and CAs, and `folders` derives every other file from it.
//!
//! Invariants: CA keys exist only under `ca/`; only the owner can read a new file; a file is replaced
//! by a rename, and keeps the operator's edits if it is outside `ca/` and `tls/`; running an
//! interrupted renewal, revocation or rotation step again completes it.

mod authority;
pub mod cert;
mod config_file;
mod endpoints;
mod files;
mod folders;
pub mod init;
mod inventory;
mod list;
mod member;
mod register;
mod revocation;
mod rotation;
mod shared_settings;
mod token_keys;
mod upgrade;
