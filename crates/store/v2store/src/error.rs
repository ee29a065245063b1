//! The errors of the v2 API, with etcd's codes and messages.

use go_format::json::string;

/// An error code of the v2 API. [`message`](Self::message) describes each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Code {
    KeyNotFound = 100,
    TestFailed = 101,
    NotFile = 102,
    NotDir = 104,
    NodeExist = 105,
    RootReadOnly = 107,
    DirNotEmpty = 108,
    Unauthorized = 110,
    PrevValueRequired = 201,
    TtlNaN = 202,
    IndexNaN = 203,
    InvalidField = 209,
    InvalidForm = 210,
    RefreshValue = 211,
    RefreshTtlRequired = 212,
    RaftInternal = 300,
    EventIndexCleared = 401,
}

impl Code {
    /// The `message` of an error response.
    #[must_use]
    pub const fn message(self) -> &'static str {
        match self {
            Self::KeyNotFound => "Key not found",
            Self::TestFailed => "Compare failed",
            Self::NotFile => "Not a file",
            Self::NotDir => "Not a directory",
            Self::NodeExist => "Key already exists",
            Self::RootReadOnly => "Root is read only",
            Self::DirNotEmpty => "Directory not empty",
            Self::Unauthorized => "The request requires user authentication",
            Self::PrevValueRequired => "PrevValue is Required in POST form",
            Self::TtlNaN => "The given TTL in POST form is not a number",
            Self::IndexNaN => "The given index in POST form is not a number",
            Self::InvalidField => "Invalid field",
            Self::InvalidForm => "Invalid POST form",
            Self::RefreshValue => "Value provided on refresh",
            Self::RefreshTtlRequired => "A TTL must be provided on refresh",
            Self::RaftInternal => "Raft Internal Error",
            Self::EventIndexCleared => "The event in requested index is outdated and cleared",
        }
    }

    /// The HTTP status of an error response.
    #[must_use]
    pub const fn http_status(self) -> u16 {
        match self {
            Self::Unauthorized => 401,
            Self::NotFile | Self::DirNotEmpty => 403,
            Self::KeyNotFound => 404,
            Self::TestFailed | Self::NodeExist => 412,
            Self::RaftInternal => 500,
            _ => 400,
        }
    }
}

/// A rejected request. It has changed nothing but the store's counters.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{} ({cause})", code.message())]
pub struct Error {
    /// The kind of error.
    pub code: Code,
    /// The details, usually a path.
    pub cause: String,
    /// The store's index at the time, or 0.
    pub index: u64,
}

impl Error {
    /// Creates an error.
    #[must_use]
    pub fn new(code: Code, cause: impl Into<String>, index: u64) -> Self {
        Self { code, cause: cause.into(), index }
    }

    /// The body of the error response, without a final newline.
    #[must_use]
    pub fn to_json(&self) -> String {
        let code = self.code as u16;
        let message = self.code.message();
        let index = self.index;
        let cause = match self.cause.as_str() {
            "" => String::new(),
            cause => format!(r#""cause":{},"#, string(cause)),
        };
        format!(r#"{{"errorCode":{code},"message":"{message}",{cause}"index":{index}}}"#)
    }
}

/// Stored data that no etcd writes.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected {expected}, found {found}")]
pub struct Malformed {
    /// What the data should have been.
    pub expected: &'static str,
    /// What it was instead.
    pub found: String,
}

impl Malformed {
    pub(crate) fn new(expected: &'static str, found: impl ToString) -> Self {
        Self { expected, found: found.to_string() }
    }
}
