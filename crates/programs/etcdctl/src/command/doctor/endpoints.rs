//! Examines URLs rather than members: the certificate of each, and whether it hangs.

use client::contact::{self, Contact};
use doctor::Presented;
use proto::oxetcd::v1::Certificate;
use std::time::SystemTime;

use crate::context::Context;

/// Connects to `url` without credentials other than the client certificate.
pub async fn contact(context: &Context, url: &str) -> Contact {
    match crate::metrics::tls(url, &context.globals) {
        Ok(tls) => contact::attempt(url, tls.as_ref(), context.globals.dial_timeout).await,
        // The command's own connection to this URL loads the same files, and fails with this error.
        Err(_) => Contact::default(),
    }
}

/// The certificates of one side of a [`Contact`].
pub fn presented(owner: String, url: &str, certificates: Vec<Certificate>) -> Presented {
    Presented {
        owner,
        endpoint: url.to_owned(),
        certificates,
        validities: Vec::new(),
        now_unix: now_unix(),
    }
}

/// Seconds since 1970.
pub fn now_unix() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
}
