//! What `etcdctl`, `etcdutl` and the subcommands of `etcd` share: command lines and help in the
//! manner of Go's cobra, exit codes, and output. Parsing and help are driven by [`Spec`]s that
//! declare the commands and flags.
//!
//! This crate knows no specific command. A value is read through the [`Flag`] constant that
//! declares it, so the compiler checks its name and type.

mod additions;
pub mod completion;
pub mod failure;
mod flag;
mod format;
mod help;
pub mod output;
mod parse;
mod progress;
mod redacting_sink;
pub mod signals;
mod spec;
mod suggest;
mod table;

pub use additions::help_omissions;
pub use display::{human_size, redact_arguments, redact_text};
pub use flag::{Flag, FlagSpec, Kind, Value};
pub use format::Format;
pub use help::{handle_help, help, options, usage};
pub use output::write_out;
pub use parse::{Parsed, parse, utf8};
pub use progress::{ProgressBar, progress_bar};
pub use redacting_sink::RedactingSink;
pub use spec::{Arguments, Spec};
pub use suggest::unknown_command;
pub use table::Table;
