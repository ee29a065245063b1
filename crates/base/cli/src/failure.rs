//! Command failures: a message on standard error and an exit code, both matching Go's.

use crate::errln;
use std::error::Error;
use std::fmt::Display;
use std::process::ExitCode;

/// The request failed.
pub const ERROR: u8 = 1;
/// Connecting or authenticating failed.
pub const BAD_CONNECTION: u8 = 2;
/// The input read from standard input is invalid.
pub const INVALID_INPUT: u8 = 3;
/// A value or format that is not supported.
pub const BAD_FEATURE: u8 = 4;
/// The server interrupted the operation.
pub const INTERRUPTED: u8 = 5;
/// The arguments are invalid.
pub const BAD_ARGUMENTS: u8 = 128;

/// A command failure, with its nonzero exit code.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    /// Printed after `Error: `; `None` if the failure has already been reported.
    message: Option<String>,
    /// Printed verbatim after the message.
    usage: Option<String>,
    /// What to do; printed last, after `Hint: `.
    hint: Option<Box<str>>,
    /// Not printed; lets a caller classify the failure by type.
    cause: Option<Box<dyn Error + Send + Sync>>,
}

impl Failure {
    /// A failure with a message.
    pub fn new(code: u8, message: impl Display) -> Self {
        Self { code, message: Some(message.to_string()), usage: None, hint: None, cause: None }
    }

    /// A failure with `error` as both its message and its cause.
    pub fn from_error(code: u8, error: impl Error + Send + Sync + 'static) -> Self {
        Self::new(code, &error).with_cause(error)
    }

    /// A failure caused by invalid arguments.
    pub fn arguments(message: impl Display) -> Self {
        Self::new(BAD_ARGUMENTS, message)
    }

    /// A failure that prints nothing, because it has already been reported.
    pub fn silent(code: u8) -> Self {
        Self { code, message: None, usage: None, hint: None, cause: None }
    }

    /// Adds a usage text to print after the message.
    pub fn with_usage(self, usage: String) -> Self {
        Self { usage: Some(usage), ..self }
    }

    /// Adds a last line that says what to do, unless the failure is silent or has one.
    pub fn with_hint(self, hint: Option<impl Into<Box<str>>>) -> Self {
        let hint = hint.filter(|_| self.message.is_some()).map(Into::into);
        Self { hint: self.hint.or(hint), ..self }
    }

    /// Records the error that the message describes.
    pub fn with_cause(self, cause: impl Error + Send + Sync + 'static) -> Self {
        Self { cause: Some(Box::new(cause)), ..self }
    }

    /// The first error of type `E` among the cause and its sources.
    pub fn cause<E: Error + 'static>(&self) -> Option<&E> {
        let first: &(dyn Error + 'static) = self.cause.as_deref()?;
        std::iter::successors(Some(first), |&error| error.source())
            .find_map(|error| error.downcast_ref())
    }

    /// The message without the `Error: ` prefix; empty for a silent failure.
    pub fn message(&self) -> &str {
        self.message.as_deref().unwrap_or_default()
    }

    /// Prints the failure to standard error and returns the exit code.
    pub fn report(&self) -> ExitCode {
        if let Some(message) = &self.message {
            errln!("Error: {message}");
        }
        if let Some(usage) = &self.usage {
            errln!("{usage}");
        }
        if let Some(hint) = &self.hint {
            errln!("Hint: {hint}");
        }
        ExitCode::from(self.code)
    }

    /// Prints the failure now, and returns a silent one with the same exit code.
    pub fn into_reported(self) -> Self {
        self.report();
        Self::silent(self.code)
    }
}

impl<E: Error + Send + Sync + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::from_error(ERROR, error)
    }
}
