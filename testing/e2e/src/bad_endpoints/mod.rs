//! Raw requests to the small HTTP endpoints.

pub mod cases;
pub mod http;

/// The number of concurrent requests.
pub const WIDTH: usize = 8;
