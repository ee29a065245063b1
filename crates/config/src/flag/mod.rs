//! Parses command lines like Go's `flag` package.

mod arguments;
mod value;

pub use arguments::{FlagError, FlagSet};
pub use value::{Kind, Value};
