//! Parses command lines like Go's `flag` package.

mod arguments;
mod number;
mod value;

pub use arguments::{FlagError, FlagSet};
pub use number::parse_bool;
pub use value::{Kind, Value};
