//! Certificate revocation lists of version 1 and 2.
//!
//! As in Go etcd, the file is trusted as configuration: its signature and issuer are not checked,
//! and a serial number is revoked under every issuer.

use std::collections::BTreeSet;

use super::der::{INTEGER, OCTET_STRING, Reader, SEQUENCE, constructed};
use super::{Certificate, Malformed};

/// 2.5.29.20.
const CRL_NUMBER: &[u8] = &[0x55, 29, 20];

/// The union of one or more lists.
#[derive(Default)]
pub struct RevocationList {
    pub(crate) serials: BTreeSet<Vec<u8>>,
    /// The highest CRL number; 0 if no list has one below 2^63.
    pub number: u64,
    /// The latest time of issue, in seconds since 1970.
    pub this_update: i64,
    /// The earliest time at which a newer list was due, in seconds since 1970.
    pub next_update: Option<i64>,
}

impl RevocationList {
    /// Adds the entries of a DER-encoded list.
    pub fn add(&mut self, der: &[u8]) -> Result<(), Malformed> {
        let mut input = Reader(der);
        while self.add_next(&mut input).is_some() {
            if input.0.trim_ascii().is_empty() {
                return Ok(());
            }
        }
        Err(Malformed("malformed crl"))
    }

    pub fn contains(&self, certificate: &Certificate) -> bool {
        self.serials.contains(certificate.serial())
    }

    fn add_next(&mut self, input: &mut Reader<'_>) -> Option<()> {
        let mut outer = input.sequence()?;
        let mut tbs = outer.sequence()?;
        // The signature algorithm and the signature, which are not verified.
        outer.content(SEQUENCE)?;
        outer.bits()?;

        // The version is optional, and counts from 0.
        if tbs.next_is(INTEGER) {
            tbs.unsigned(INTEGER).filter(|&version| version <= 1)?;
        }
        let _algorithm = tbs.sequence()?;
        let _issuer = tbs.sequence()?;

        let this_update = tbs.time()?;
        self.this_update = self.this_update.max(this_update);
        if tbs.next_is_time() {
            let due = tbs.time()?;
            self.next_update = Some(self.next_update.map_or(due, |known| known.min(due)));
        }

        self.serials.extend(tbs.optional(SEQUENCE)?.all(|entries| entries.sequence()?.serial())?);
        self.number = self.number.max(number(tbs.optional(constructed(0))?).unwrap_or(0));
        tbs.is_empty().then_some(())
    }
}

/// Finds the CRL number in the field `crlExtensions`.
fn number(mut field: Reader<'_>) -> Option<u64> {
    let mut extensions = field.sequence()?;
    loop {
        let mut extension = extensions.sequence()?;
        if extension.oid()? == CRL_NUMBER {
            let _is_critical = extension.flag()?;
            return Reader(extension.content(OCTET_STRING)?).unsigned(INTEGER);
        }
    }
}
