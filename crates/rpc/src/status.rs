//! The API's errors as gRPC statuses.

use tonic::{Code, Status};

/// Converts an error, keeping its code and text.
pub(crate) fn status(error: service::Error) -> Status {
    Status::new(Code::from_i32(error.code.number()), error.message)
}
