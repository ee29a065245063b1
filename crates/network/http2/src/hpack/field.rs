//! One header field, and what is computed once for it.

/// The caller's interpretation of a header, such as the method that a `:path` names.
///
/// It is kept in the field's HPACK table entry, so a client that repeats the field by its index
/// does not cause it to be parsed again.
pub trait Meaning {
    /// Interprets a field or pseudo-header. The field may belong to a malformed request, so both
    /// arguments may hold any bytes.
    fn parse(name: &[u8], value: &[u8]) -> Self;
}

impl Meaning for () {
    fn parse(_: &[u8], _: &[u8]) {}
}

/// A decoded header field.
pub struct Field<'a, M> {
    /// Starts with `:` for a pseudo-header.
    pub name: &'a [u8],
    /// In a request, free of control characters other than tabs.
    pub value: &'a [u8],
    /// What [`Meaning::parse`] returned for the name and the value.
    pub meaning: &'a M,
}

/// Omits the value, which may be a token.
impl<M> std::fmt::Debug for Field<'_, M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Field").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The role of a field in the validation of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// `:method`, unless it is CONNECT.
    Method,
    Connect,
    Scheme,
    Path,
    Authority,
    ContentLength,
    Regular,
    /// Makes every request malformed.
    Invalid,
}

impl Class {
    pub(super) fn of(name: &[u8], value: &[u8]) -> Self {
        if value.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t') {
            return Self::Invalid;
        }
        match name {
            b":method" if value == b"CONNECT" => Self::Connect,
            b":method" if !value.is_empty() => Self::Method,
            b":scheme" if !value.is_empty() => Self::Scheme,
            b":path" if !value.is_empty() => Self::Path,
            b":authority" => Self::Authority,
            b"content-length" => Self::ContentLength,
            b"te" if !value.eq_ignore_ascii_case(b"trailers") => Self::Invalid,
            b"" | b"connection" | b"proxy-connection" | b"keep-alive" | b"transfer-encoding"
            | b"upgrade" => Self::Invalid,
            _ if name.iter().all(|byte| is_name_byte(*byte)) => Self::Regular,
            _ => Self::Invalid,
        }
    }
}

/// Whether `byte` is a token character of RFC 9110 and not in upper case.
const fn is_name_byte(byte: u8) -> bool {
    matches!(
        byte,
        b'^'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'!' | b'#'..=b'\'' | b'*' | b'+' | b'|' | b'~'
    )
}
