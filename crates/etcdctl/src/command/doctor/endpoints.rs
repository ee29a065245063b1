//! Examines URLs rather than members: the certificate of each, and whether it hangs.

use client::contact::{self, Contact};
use display::shell_word;
use doctor::Presented;
use proto::oxetcd::v1::Certificate;
use std::time::SystemTime;

use crate::context::{Context, Dialer};

/// Connects to `url` without credentials other than the client certificate.
pub async fn contact(context: &Context, url: &str) -> Contact {
    match crate::metrics::tls(url, &context.globals) {
        Ok(tls) => contact::attempt(url, tls.as_ref(), context.globals.dial_timeout).await,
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

/// Whether a variable sets the global flag `name`. A command must then not repeat the flag.
pub fn is_in_environment(name: &str) -> bool {
    let variable = format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_"));
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// The TLS flags and the user of this command, without the password.
pub fn connection_flags(context: &Context, dialer: &Dialer) -> String {
    let tls = context.globals.tls.clone().unwrap_or_default();
    let files = [("cacert", tls.trusted_ca_file), ("cert", tls.cert_file), ("key", tls.key_file)];
    let files = files.map(|(name, path)| (name, path.map(|path| path.display().to_string())));
    let flags = files.into_iter().chain([
        ("insecure-skip-tls-verify", tls.insecure_skip_verify.then(|| "true".to_owned())),
        ("user", dialer.config.user.as_ref().map(|user| user.name.clone())),
    ]);
    let flags = flags.filter(|(name, _)| !is_in_environment(name));
    let flags = flags.filter_map(|(name, value)| Some(format!("--{name}={}", shell_word(value?))));
    flags.collect::<Vec<_>>().join(" ")
}
