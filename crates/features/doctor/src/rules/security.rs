//! Certificates, and listeners that other machines can use without TLS or authentication.

use display::shell_word;
use display::{duration, name};
use go_format::UrlParts;
use proto::oxetcd::v1::{Certificate, Listener, Validity, listener::Kind};
use std::time::Duration;

use crate::shell::Flag;
use crate::{
    Cause, Commands, Facts, Finding, Member, Note, Observation, Severity, State, Unchecked, shell,
};

const DAY_SECONDS: i64 = 24 * 3600;

/// A finding applies from this time before an expiry: the certificate's lifetime divided by
/// `lifetime_divisor`, but at most `seconds_max`.
struct ExpiryLimit {
    seconds_max: i64,
    lifetime_divisor: i64,
}

/// The server's log and the alert rules have the same limits.
const EXPIRY_WARNING: ExpiryLimit =
    ExpiryLimit { seconds_max: 30 * DAY_SECONDS, lifetime_divisor: 4 };
const EXPIRY_CRITICAL: ExpiryLimit =
    ExpiryLimit { seconds_max: 7 * DAY_SECONDS, lifetime_divisor: 10 };

/// The length at which an error is cut, in characters. It may hold two paths.
const REASON_CHARS_MAX: usize = 500;

const SHOW_CERTIFICATE: &str = "openssl x509 -noout -subject -issuer -dates";

/// The command that shows the certificate of the server at `url`.
fn show_presented(url: &str) -> Commands {
    let parts = UrlParts::of_endpoint(url);
    let flag = if parts.is_unix() { "-unix" } else { "-connect" };
    let address = shell_word(parts.target());
    Commands::plain(format!("openssl s_client {flag} {address} </dev/null | {SHOW_CERTIFICATE}"))
}

/// Whether `certificate` is a trusted CA whose file also has a certificate that expires later. A
/// bundle may keep a CA that no certificate depends on any more.
fn is_spare(certificate: &Certificate, all: &[Certificate]) -> bool {
    let mut bundle = all.iter().filter(|other| other.file == certificate.file);
    certificate.trusted_ca && bundle.any(|other| other.not_after_unix > certificate.not_after_unix)
}

/// In seconds. An unknown lifetime is unlimited, so that it hides no expiry.
fn lifetime(certificate: &Certificate, validities: &[Validity]) -> i64 {
    let end = certificate.not_after_unix;
    let own = validities
        .iter()
        .filter(|it| it.subject == certificate.subject && it.not_after_unix == end);
    own.map(|it| end.saturating_sub(it.not_before_unix)).max().unwrap_or(i64::MAX)
}

pub fn certificate_expiring(facts: &Facts) -> Finding {
    let reported = facts.observed().map(|(member, it)| {
        (member.label(), "", &it.certificates, &it.check.validities, it.now_unix)
    });
    let presented = facts.presented.iter();
    let presented = presented
        .map(|it| (it.owner.clone(), &*it.endpoint, &it.certificates, &it.validities, it.now_unix));

    let mut evidence = Vec::new();
    let mut commands = Vec::new();
    let mut is_critical = false;
    let mut has_expired = false;
    for (owner, endpoint, certificates, validities, now) in reported.chain(presented) {
        for certificate in certificates {
            let left = certificate.not_after_unix.saturating_sub(now);
            let lifetime = lifetime(certificate, validities);
            let is_within = |limit: ExpiryLimit| {
                left <= (lifetime / limit.lifetime_divisor).clamp(0, limit.seconds_max)
            };
            if !is_within(EXPIRY_WARNING) {
                continue;
            }
            if !is_spare(certificate, certificates) {
                is_critical |= is_within(EXPIRY_CRITICAL);
                has_expired |= left < 0;
            }

            let time = duration(Duration::from_secs(left.unsigned_abs()));
            let when =
                if left < 0 { format!("expired {time} ago") } else { format!("expires in {time}") };
            let (place, command) = match &*certificate.file {
                "" => (format!("at {}", name(endpoint)), show_presented(endpoint)),
                file => (
                    format!("in {}", name(file)),
                    Commands::plain(format!("{SHOW_CERTIFICATE} -in {}", shell_word(file))),
                ),
            };
            evidence.push(format!("{owner}: {} {place} {when}", name(&certificate.subject)));
            commands.push(command);
        }
    }

    Finding {
        name: "certificate-expiring",
        severity: Severity::critical_if(is_critical),
        summary: match has_expired {
            true => "A certificate has expired, so new connections fail.".to_owned(),
            false => "A certificate expires within 30 days, or has expired.".to_owned(),
        },
        evidence,
        advice: "Renew the certificate, and replace its file and its key. A member reloads them \
                 without a restart. Then check the dates.",
        command: shell::lines(commands),
        last_resort: None,
    }
}

pub fn certificate_rejected(facts: &Facts) -> Finding {
    let has_expired = |member: &Member| {
        facts.presented.iter().any(|it| it.owner == member.label() && it.has_expired())
    };

    let mut evidence = Vec::new();
    let mut commands = Vec::new();
    for member in facts.members.iter().filter(|member| !has_expired(member)) {
        if let State::Unreachable(Cause::Untrusted, reason) = &member.state {
            evidence.push(format!("{}: {reason}", member.label()));
            commands.extend(member.info.client_urls.iter().map(|url| show_presented(url)));
        }
    }

    Finding {
        name: "certificate-rejected",
        severity: Severity::Critical,
        summary: "A member runs, but clients do not accept its certificate.".to_owned(),
        evidence,
        advice: "Give it a certificate that is valid now, names the hosts of its client URLs, and \
                 comes from a CA in the clients' --cacert.",
        command: shell::lines(commands),
        last_resort: None,
    }
}

pub fn tls_file_unusable(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut fails_now = false;
    for (member, observation) in facts.observed() {
        for defect in &observation.check.tls_defects {
            fails_now |= defect.fails_handshakes;
            let reason = display::line(&defect.reason, REASON_CHARS_MAX);
            evidence.push(format!("{}: {}: {reason}", member.label(), name(&defect.file)));
        }
    }

    let effect = if fails_now { "new connections fail" } else { "the member's next start fails" };
    Finding {
        name: "tls-file-unusable",
        severity: Severity::critical_if(fails_now),
        summary: format!("A TLS file cannot be used, so {effect}."),
        evidence,
        advice: "Do not restart the member. Replace the file with a valid one, and a certificate \
                 together with its key. The member reloads them. Then check again.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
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
    !listener.tls || (observation.has_report && !listener.client_cert_auth)
}

pub fn auth_off(facts: &Facts) -> Finding {
    let open = exposed(facts, |observation, listener| {
        let has_no_users = listener.kind() == Kind::Peer || facts.auth_enabled == Ok(false);
        has_no_users && is_open(observation, listener)
    });

    let command = if open.iter().any(|(kind, _)| *kind == Kind::Client) {
        facts.etcdctl_steps(&["user add root", "user grant-role root root", "auth enable"])
    } else {
        shell::etcd(&[
            Flag::without_value("peer-client-cert-auth"),
            Flag::new("peer-trusted-ca-file", "ca.crt"),
        ])
    };

    Finding {
        name: "auth-off",
        severity: Severity::Warning,
        summary: "Other machines can read and change the data without authentication.".to_owned(),
        evidence: open.into_iter().map(|(_, line)| line).collect(),
        advice: "Give the clients users and enable auth, or set --client-cert-auth. Peers need TLS \
                 with --peer-client-cert-auth.",
        command,
        last_resort: None,
    }
}

pub fn root_password_ignored(facts: &Facts) -> Finding {
    let evidence = facts.trials().filter_map(|(member, trial)| {
        let variable = trial.settings.get(crate::ROOT_PASSWORD_VARIABLE)?;
        let is_open = facts.auth_enabled == Ok(false);
        is_open.then(|| format!("{}: {} is set", member.label(), name(variable)))
    });
    Finding {
        name: "root-password-ignored",
        severity: Severity::Warning,
        summary: "A member's environment has a root password, but authentication is off."
            .to_owned(),
        evidence: evidence.collect(),
        advice: "That variable applies only to a new cluster. Enable authentication with a file that \
                 holds the password, or remove the variable if the cluster is meant to be open.",
        command: facts.etcdctl("auth enable --root-password-file=FILE"),
        last_resort: None,
    }
}

pub fn auth_not_enabled(facts: &Facts) -> Option<Note> {
    if facts.auth_enabled != Ok(false) {
        return None;
    }
    let (_, observation) = facts.observed().find(|(_, it)| it.check.users > 0)?;
    let mut clients = observation.listeners.iter().filter(|it| it.kind() == Kind::Client);
    let steps: &[&str] = if observation.check.has_root_user {
        &["auth enable"]
    } else if clients.all(|it| it.client_cert_auth) {
        &["auth enable --create-root"]
    } else {
        &["user add root", "auth enable"]
    };
    Some(Note {
        name: "auth-not-enabled",
        text: "The cluster has users, but authentication is off, so every client can read and \
               change all keys. Enable it once each client has its user."
            .to_owned(),
        command: Some(facts.etcdctl_steps(steps)),
    })
}

pub fn unchecked_auth(facts: &Facts) -> Option<Unchecked> {
    let reason = facts.auth_enabled.clone().err()?;
    let clients = exposed(facts, |_, listener| listener.kind() == Kind::Client);
    (!clients.is_empty()).then(|| Unchecked { what: "authentication".to_owned(), reason })
}

/// The v2 API has users of its own, and no member reports whether they are enabled.
pub fn unchecked_v2_auth(facts: &Facts) -> Option<Unchecked> {
    let open = exposed(facts, |observation, listener| {
        let setting = observation.check.trial.as_ref().and_then(|it| it.settings.get("enable-v2"));
        let serves_v2 = listener.kind() == Kind::Client && setting.is_some_and(|it| it == "true");
        serves_v2 && is_open(observation, listener)
    });
    (facts.auth_enabled == Ok(true) && !open.is_empty()).then(|| Unchecked {
        what: "authentication of the v2 API".to_owned(),
        reason: "v3 auth does not protect it; GET /v2/auth/enable shows its own setting".to_owned(),
    })
}

pub fn tls_off(facts: &Facts) -> Finding {
    let plain = exposed(facts, |_, listener| !listener.tls);
    let mut commands = Vec::new();
    for (member, observation) in facts.observed() {
        let flags = missing_tls_flags(member, observation);
        if !flags.is_empty() {
            commands.push(member.etcd(&flags));
        }
    }

    Finding {
        name: "tls-off",
        severity: Severity::Warning,
        summary: "Data and passwords cross the network unencrypted.".to_owned(),
        evidence: plain.into_iter().map(|(_, line)| line).collect(),
        advice: "Give the members certificates, and change the listen and advertised URLs to \
                 https://. etcdctl member update changes a peer URL.",
        command: shell::lines(commands),
        last_resort: None,
    }
}

/// The flags that add TLS to the plain listeners that other machines can reach.
fn missing_tls_flags(member: &Member, observation: &Observation) -> Vec<Flag> {
    let stem = shell_word(member.label());
    let mut flags = Vec::new();
    for (kind, side, prefix) in [(Kind::Client, "client", ""), (Kind::Peer, "peer", "peer-")] {
        let listeners = || observation.listeners.iter().filter(|it| it.kind() == kind);
        if listeners().all(|it| it.tls || it.loopback) {
            continue;
        }

        // Without a report, only the advertised URLs are known.
        if observation.has_report {
            let urls = Vec::from_iter(listeners().map(|it| it.url.replace("http://", "https://")));
            flags.push(Flag::new(&format!("listen-{side}-urls"), shell_word(urls.join(","))));
        }
        flags.push(Flag::new(&format!("{prefix}cert-file"), format!("{stem}.crt")));
        flags.push(Flag::new(&format!("{prefix}key-file"), format!("{stem}.key")));
    }
    flags
}
