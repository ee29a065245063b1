//! Reads the `cancel_reason` of a watch response, in which the protocol has only an error's text.

use proto::error::Code;

use crate::Error;

/// The error of a watch that a member has refused because a limit is reached; `None` for any other
/// reason.
#[must_use]
pub fn exhausted_limit(cancel_reason: &str) -> Option<Error> {
    let prefix = Error::new(Code::ResourceExhausted, "").to_string();
    let message = cancel_reason.strip_prefix(&prefix)?;
    Some(Error::new(Code::ResourceExhausted, message.to_owned()))
}
