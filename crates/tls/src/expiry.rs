//! Warnings and metrics for expiring certificates, outdated revocation lists and failed reloads.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use telemetry::{Kind, Registry};

use crate::Context;
use crate::reload::Reloading;
use crate::x509::{Certificate, RevocationList, format_serial, format_time};

/// How long before its expiry a certificate is warned of.
const WARNING_PERIOD_SECONDS: i64 = 30 * 24 * 60 * 60;

/// Samples by label values. Contexts often share files, and a series may appear only once.
type Series<const N: usize> = BTreeMap<[String; N], f64>;

pub fn warn_of_expiry<T, const N: usize>(
    context: &Context,
    source: &Reloading<T, N>,
    certificates: &[Certificate],
) {
    let now = context.now();
    let is_expiring = |it: &&Certificate| it.not_after() - now <= WARNING_PERIOD_SECONDS;
    let mut expiring = certificates.iter().filter(is_expiring).peekable();
    if expiring.peek().is_none() || !source.take_warning(context.clock.now()) {
        return;
    }
    for certificate in expiring {
        let state = if certificate.not_after() < now { "has expired" } else { "expires soon" };
        tracing::warn!(
            path = %source.path().display(),
            subject = certificate.subject(),
            "not-after" = format_time(certificate.not_after()),
            "certificate {state}"
        );
    }
}

pub fn warn_of_outdated_crl(
    context: &Context,
    source: &Reloading<RevocationList, 1>,
    list: &RevocationList,
) {
    if let Some(due) = overdue_since(context, list)
        && source.take_warning(context.clock.now())
    {
        tracing::warn!(
            path = %source.path().display(),
            "next-update" = format_time(due),
            "certificate revocation list is outdated and still enforced"
        );
    }
}

/// Registers the `oxetcd_tls_*` gauges for the files of `contexts`; nothing if there are none.
pub fn register_metrics(registry: &Registry, contexts: &[Arc<Context>]) {
    if contexts.is_empty() {
        return;
    }
    register(
        registry,
        contexts,
        "oxetcd_tls_certificate_expiry_timestamp_seconds",
        "The time at which a certificate in use expires, in seconds since 1970.",
        ["file", "serial", "subject"],
        collect_expiries,
    );
    register(
        registry,
        contexts,
        "oxetcd_tls_crl_outdated",
        "Whether the next update of a revocation list is overdue. 1 if so, 0 otherwise.",
        ["file"],
        collect_outdated,
    );
    register(
        registry,
        contexts,
        "oxetcd_tls_reload_failed",
        "Whether the current content of a TLS file cannot be loaded. 1 if so, 0 otherwise.",
        ["file"],
        collect_failures,
    );
}

fn register<const N: usize>(
    registry: &Registry,
    contexts: &[Arc<Context>],
    name: &'static str,
    help: &'static str,
    labels: [&'static str; N],
    collect: fn(&Context, &mut Series<N>),
) {
    let contexts = contexts.to_vec();
    registry.collect(name, help, Kind::Gauge, move |samples| {
        let mut series = Series::new();
        contexts.iter().for_each(|context| collect(context, &mut series));
        for (values, value) in &series {
            let pairs: Vec<_> = labels.into_iter().zip(values.iter().map(String::as_str)).collect();
            samples.add("", &pairs, *value);
        }
    });
}

fn collect_expiries(context: &Context, series: &mut Series<3>) {
    for it in context.expiries() {
        series.insert([it.file, it.serial, it.subject], it.not_after as f64);
    }
}

/// When a certificate in use expires.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Expiry {
    /// The path of the file that holds the certificate; empty for a remote one.
    pub file: String,
    /// The serial number, as logs show it.
    pub serial: String,
    /// The distinguished name.
    pub subject: String,
    /// Seconds since 1970.
    pub not_after: i64,
    /// Whether the file is the trusted CA file.
    pub is_trusted_ca: bool,
}

impl Expiry {
    pub(crate) fn of(certificate: &Certificate, file: &str, is_trusted_ca: bool) -> Self {
        Self {
            file: file.to_owned(),
            serial: format_serial(certificate.serial()),
            subject: certificate.subject(),
            not_after: certificate.not_after(),
            is_trusted_ca,
        }
    }
}

impl Context {
    /// The expiry of each certificate that is presented or trusted, as last loaded.
    #[must_use]
    pub fn expiries(&self) -> Vec<Expiry> {
        let mut expiries = Vec::new();
        let mut add = |path: &Path, certificates: &[Certificate], is_trusted_ca| {
            let file = path.display().to_string();
            expiries.extend(certificates.iter().map(|it| Expiry::of(it, &file, is_trusted_ca)));
        };
        for identity in self.identity.iter().chain(&self.client_identity) {
            add(identity.path(), &identity.cached().0.certificates, false);
        }
        if let Some(roots) = &self.roots {
            add(roots.path(), &roots.cached().0, true);
        }
        expiries
    }
}

fn collect_outdated(context: &Context, series: &mut Series<1>) {
    if let Some(crl) = &context.crl {
        raise(series, crl.path(), overdue_since(context, &crl.cached().0).is_some());
    }
}

fn collect_failures(context: &Context, series: &mut Series<1>) {
    for identity in context.identity.iter().chain(&context.client_identity) {
        raise(series, identity.path(), identity.cached().1);
    }
    if let Some(roots) = &context.roots {
        raise(series, roots.path(), roots.cached().1);
    }
    if let Some(crl) = &context.crl {
        raise(series, crl.path(), crl.cached().1);
    }
}

/// Sets a file's gauge to 1 if any of its users reports the condition.
fn raise(series: &mut Series<1>, path: &Path, condition: bool) {
    let value = series.entry([path.display().to_string()]).or_default();
    *value = value.max(f64::from(u8::from(condition)));
}

fn overdue_since(context: &Context, list: &RevocationList) -> Option<i64> {
    list.next_update.filter(|&due| due < context.now())
}
