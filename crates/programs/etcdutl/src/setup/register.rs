//! The serial numbers that each member and user was given, and those that are revoked.
//!
//! Invariant: no serial number leaves the register, so a later list includes every earlier one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use offline::error::Result;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use super::authority::Authority;

/// The start of a member's name as a holder of certificates. A user may have the same name.
pub const MEMBERS: &str = "members/";
/// The start of a user's name as a holder of certificates.
pub const USERS: &str = "users/";

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Register {
    /// Serial numbers in hexadecimal, by holder.
    pub issued: BTreeMap<String, BTreeSet<String>>,
    /// When each serial number was revoked, in seconds since 1970.
    revoked: BTreeMap<String, i64>,
    /// The CRL number of `list`; 0 in a directory from a release that kept no register.
    pub number: u64,
    /// The revocation list of both sides. It is one PEM block, so no part of it is a valid list.
    pub list: String,
    pub unrecorded: Unrecorded,
}

/// What an earlier release may have issued without a record. Only a CA rotation withdraws it.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unrecorded {
    pub holders: BTreeSet<String>,
    /// Those of the holders that are revoked.
    pub revoked: BTreeSet<String>,
    /// The generations of the newest CAs at that time.
    pub client_generation: u32,
    pub peer_generation: u32,
}

impl Register {
    /// Records the certificate in `file`, and returns whether it is new. The operator may have moved
    /// a folder away, so a missing file is no error.
    pub fn record(&mut self, holder: &str, file: &Path) -> bool {
        let serials = self.issued.entry(holder.to_owned()).or_default();
        let serial = std::fs::read(file).ok().and_then(|content| tls::serial_number(&content));
        let Some(serial) = serial else { return false };
        serials.insert(serial)
    }

    pub fn is_revoked(&self, serial: &str) -> bool {
        self.revoked.contains_key(serial)
    }

    /// Signs the next list, unless all of `serials` are revoked already.
    pub fn revoke(
        &mut self,
        serials: BTreeSet<String>,
        ca: &Authority,
        ca_dir: &Path,
    ) -> Result<()> {
        let before = self.revoked.len();
        let now = OffsetDateTime::now_utc().unix_timestamp();
        for serial in serials {
            self.revoked.entry(serial).or_insert(now);
        }
        if self.revoked.len() == before { Ok(()) } else { self.sign_next_list(ca, ca_dir) }
    }

    pub fn sign_next_list(&mut self, ca: &Authority, ca_dir: &Path) -> Result<()> {
        self.number += 1;
        self.list = ca.sign_list(ca_dir, self.number, &self.revoked)?;
        Ok(())
    }
}
