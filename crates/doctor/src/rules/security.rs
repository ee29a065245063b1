//! Certificates, and listeners that other machines can use without TLS or authentication.

use display::{duration, name};
use proto::oxetcd::v1::{Listener, listener::Kind};
use std::time::Duration;

use crate::{Facts, Finding, Observation, Severity, Unchecked};

const DAY_SECONDS: i64 = 24 * 3600;
/// The server logs a warning from the same time on.
const EXPIRY_WARNING_SECONDS: i64 = 30 * DAY_SECONDS;
const EXPIRY_CRITICAL_SECONDS: i64 = 7 * DAY_SECONDS;

pub fn certificate_expiring(facts: &Facts) -> Finding {
    let (mut evidence, mut is_urgent) = (Vec::new(), false);
    for (member, observation) in facts.observed() {
        for certificate in &observation.certificates {
            let left = certificate.not_after_unix.saturating_sub(observation.now_unix);
            if left > EXPIRY_WARNING_SECONDS {
                continue;
            }
            // A bundle of CAs may keep one that no certificate depends on any more.
            let is_spare = certificate.trusted_ca
                && observation.certificates.iter().any(|other| {
                    other.file == certificate.file
                        && other.not_after_unix > certificate.not_after_unix
                });
            is_urgent |= left <= EXPIRY_CRITICAL_SECONDS && !is_spare;
            let time = duration(Duration::from_secs(left.unsigned_abs()));
            let when =
                if left < 0 { format!("expired {time} ago") } else { format!("expires in {time}") };
            let (subject, file) = (name(&certificate.subject), name(&certificate.file));
            evidence.push(format!("{}: {subject} in {file} {when}", member.label()));
        }
    }
    Finding {
        name: "certificate-expiring",
        severity: Severity::critical_if(is_urgent),
        summary: "A certificate expires within 30 days, or has expired.".to_owned(),
        evidence,
        advice: "Issue a new certificate and replace the files. The member reloads them without a \
                 restart.",
        command: "mv NEW.key OLD.key && mv NEW.crt OLD.crt".to_owned(),
    }
}

/// One line for each client or peer listener that other machines can reach and that has the `flaw`.
fn exposed(facts: &Facts, flaw: impl Fn(&Observation, &Listener) -> bool) -> Vec<(Kind, String)> {
    let mut lines = Vec::new();
    for (member, observation) in facts.observed() {
        for listener in observation.listeners.iter().filter(|listener| !listener.loopback) {
            let role = match listener.kind() {
                Kind::Client => "clients",
                Kind::Peer => "peers",
                Kind::Metrics => continue,
            };
            if flaw(observation, listener) {
                let line = format!("{}: {} for {role}", member.label(), name(&listener.url));
                lines.push((listener.kind(), line));
            }
        }
    }
    lines
}

/// Whether a listener is known to accept connections without a client certificate.
fn is_open(observation: &Observation, listener: &Listener) -> bool {
    !listener.tls || observation.has_report && !listener.client_cert_auth
}

pub fn auth_off(facts: &Facts) -> Finding {
    let open = exposed(facts, |observation, listener| {
        let has_no_users = listener.kind() == Kind::Peer || facts.auth_enabled == Ok(false);
        has_no_users && is_open(observation, listener)
    });
    let command = match open.iter().any(|(kind, _)| *kind == Kind::Client) {
        true => "etcdctl user add root && etcdctl user grant-role root root && etcdctl auth enable",
        false => "etcd --peer-client-cert-auth --peer-trusted-ca-file=CA.crt ...",
    };
    Finding {
        name: "auth-off",
        severity: Severity::Warning,
        summary: "Other machines can read and change the data without authentication.".to_owned(),
        evidence: open.into_iter().map(|(_, line)| line).collect(),
        advice: "Give the clients users and enable auth, or set --client-cert-auth. Peers need TLS \
                 with --peer-client-cert-auth.",
        command: command.to_owned(),
    }
}

pub fn unchecked_auth(facts: &Facts) -> Option<Unchecked> {
    let reason = facts.auth_enabled.clone().err()?;
    let clients = exposed(facts, |_, listener| listener.kind() == Kind::Client);
    (!clients.is_empty()).then(|| Unchecked { what: "authentication".to_owned(), reason })
}

pub fn tls_off(facts: &Facts) -> Finding {
    let plain = exposed(facts, |_, listener| !listener.tls);
    let flags = |kind, flags| if plain.iter().any(|it| it.0 == kind) { flags } else { "" };
    let client = flags(Kind::Client, " --cert-file=CERT --key-file=KEY");
    let peer = flags(Kind::Peer, " --peer-cert-file=CERT --peer-key-file=KEY");
    Finding {
        name: "tls-off",
        severity: Severity::Warning,
        summary: "Data and passwords cross the network unencrypted.".to_owned(),
        evidence: plain.into_iter().map(|(_, line)| line).collect(),
        advice: "Give the members certificates, and change the listen and advertised URLs to \
                 https://. etcdctl member update changes a peer URL.",
        command: format!("etcd{client}{peer} ..."),
    }
}
