//! `cert list`: the CAs and the holders of certificates. It changes no file.

use std::path::PathBuf;

use offline::error::Result;
use serde_json::Value;
use time::OffsetDateTime;
use tls::Expiry;

use super::folders::{CA_DIR, Folders};
use super::inventory::Inventory;
use super::register::{MEMBERS, USERS};
use crate::report::{Cell, Report};

const COLUMNS: &[&str] = &["kind", "name", "state", "expires"];

pub fn report(dir: PathBuf) -> Result<Report> {
    let folders = Folders { inventory: Inventory::load(&dir.join(CA_DIR))?, dir };
    let Inventory { client, peer, register, .. } = &folders.inventory;

    let mut rows = Vec::new();
    for side in [client, peer] {
        let retiring = side.retiring.iter().map(|ca| (ca, "retiring"));
        for (ca, state) in retiring.chain([(&side.newest, "valid")]) {
            let name = format!("{}-{}", ca.side, ca.generation);
            rows.push(row(("ca", &name), state, Some(ca.not_after)));
        }
    }

    let current = folders.certificate_files();
    for (holder, files) in &current {
        let found = files.iter().map(|file| Expiry::of_pem(&std::fs::read(file).ok()?));
        let (state, not_after) = match found.collect::<Option<Vec<_>>>() {
            None => ("unreadable", None),
            Some(all) if all.iter().any(|it| register.is_revoked(&it.serial)) => ("revoked", None),
            Some(all) => ("valid", all.iter().map(|it| it.not_after).min()),
        };
        rows.push(row(split(holder), state, not_after));
    }

    // Former members and users remain only in the register.
    for (holder, serials) in &register.issued {
        if current.iter().all(|(other, _)| other != holder) {
            let is_revoked = serials.iter().all(|serial| register.is_revoked(serial))
                && !folders.inventory.has_unrecorded(holder);
            let state = if is_revoked { "revoked" } else { "not fully revoked" };
            rows.push(row(split(holder), state, None));
        }
    }
    Ok(Report::of_rows(COLUMNS, COLUMNS, rows))
}

/// A holder's kind and name.
fn split(holder: &str) -> (&str, &str) {
    match holder.strip_prefix(MEMBERS) {
        Some(name) => ("member", name),
        None => ("user", holder.strip_prefix(USERS).unwrap_or(holder)),
    }
}

/// `not_after` is in seconds since 1970.
fn row((kind, name): (&str, &str), state: &str, not_after: Option<i64>) -> Vec<Cell> {
    let time = not_after.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
    let state =
        if time.is_some_and(|it| it < OffsetDateTime::now_utc()) { "expired" } else { state };
    let unknown = Cell { text: "-".to_owned(), json: Value::Null };
    let expires = time.map_or(unknown, |time| Cell::of(time.date().to_string()));
    vec![Cell::of(kind), Cell::of(display::name(name)), Cell::of(state), expires]
}
