//! The head of a request, and the rules that make one malformed (RFC 9113, sections 8.2 and 8.3).

use crate::hpack::{Class, Decoder, Field};

/// The headers of the latest request.
pub struct Head<'a, M>(pub(crate) &'a Decoder<M>);

impl<M> Clone for Head<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for Head<'_, M> {}

/// A request or its trailers violate the rules of HTTP.
pub(crate) struct Malformed;

impl<'a, M> Head<'a, M> {
    /// The value of `:method`.
    #[must_use]
    pub fn method(self) -> &'a [u8] {
        self.value(Class::Connect).or_else(|| self.value(Class::Method)).unwrap_or_default()
    }

    /// The value of `:path`; empty for CONNECT.
    #[must_use]
    pub fn path(self) -> &'a [u8] {
        self.value(Class::Path).unwrap_or_default()
    }

    /// The value of `:scheme`; empty for CONNECT.
    #[must_use]
    pub fn scheme(self) -> &'a [u8] {
        self.value(Class::Scheme).unwrap_or_default()
    }

    /// The value of `:authority`, which need not be a valid host.
    #[must_use]
    pub fn authority(self) -> Option<&'a [u8]> {
        self.value(Class::Authority)
    }

    /// The meanings of all fields, in the order of [`fields`](Self::fields).
    pub fn meanings(self) -> impl Iterator<Item = &'a M> {
        self.0.meanings()
    }

    /// All fields in the order in which they were sent, so pseudo-headers first.
    pub fn fields(self) -> impl Iterator<Item = Field<'a, M>> {
        self.0.fields()
    }

    fn value(self, class: Class) -> Option<&'a [u8]> {
        self.0.classes().position(|found| found == class).map(|at| self.0.field(at).value)
    }

    /// Checks the fields as the head of a request, and returns its `content-length`.
    pub(crate) fn check_request(self) -> Result<Option<u64>, Malformed> {
        const fn bit(class: Class) -> u8 {
            1 << class as u8
        }
        const REQUIRED: u8 = bit(Class::Method) | bit(Class::Scheme) | bit(Class::Path);
        const AUTHORITY: u8 = bit(Class::Authority);

        let mut pseudo = 0;
        let mut has_regular = false;
        let mut length = None;
        for (at, class) in self.0.classes().enumerate() {
            match class {
                Class::Regular => has_regular = true,
                Class::ContentLength => {
                    has_regular = true;
                    let stated = number(self.0.field(at).value).ok_or(Malformed)?;
                    if *length.get_or_insert(stated) != stated {
                        return Err(Malformed);
                    }
                }
                Class::Invalid => return Err(Malformed),
                // A pseudo-header must precede all regular fields, and must not repeat.
                _ if has_regular || pseudo & bit(class) != 0 => return Err(Malformed),
                _ => pseudo |= bit(class),
            }
        }

        // `:authority` is optional, except that CONNECT has only that and its method.
        let is_complete =
            pseudo & !AUTHORITY == REQUIRED || pseudo == bit(Class::Connect) | AUTHORITY;
        if is_complete { Ok(length) } else { Err(Malformed) }
    }

    pub(crate) fn are_valid_trailers(self) -> bool {
        self.0.classes().all(|class| matches!(class, Class::Regular | Class::ContentLength))
    }
}

fn number(digits: &[u8]) -> Option<u64> {
    // `parse` would accept a sign.
    let text = str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'))?;
    text.parse().ok()
}
