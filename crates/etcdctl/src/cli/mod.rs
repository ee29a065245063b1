//! Command-line parsing and help, both driven by [`Spec`]s that declare the commands and flags.
//!
//! This module knows no specific command. Invariant: every flag that is looked up by name has been
//! declared; anything else is a bug and panics.

mod argify;
mod global;
mod help;
mod parse;
mod spec;
mod value;

pub use argify::argify;
pub use global::{Format, Globals};
pub use help::{help, options, usage};
pub use parse::{Parsed, parse};
pub use spec::{Arguments, Flag, Spec, bool_flag, int_flag, text_flag};
pub use value::{parse_int, parse_uint};
