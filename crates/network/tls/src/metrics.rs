//! Metrics for expiring certificates, outdated revocation lists and failed reloads.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use telemetry::{Kind, Registry};

use crate::Context;
use crate::expiry::overdue_since;

/// Samples by label values. Contexts often share files, and a series may appear only once.
type Series<const N: usize> = BTreeMap<[String; N], f64>;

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
        "oxetcd_tls_certificate_lifetime_seconds",
        "The time from the start to the end of the validity of a certificate in use.",
        ["file", "serial", "subject"],
        collect_lifetimes,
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

fn collect_lifetimes(context: &Context, series: &mut Series<3>) {
    for it in context.expiries() {
        series.insert([it.file, it.serial, it.subject], (it.not_after - it.not_before) as f64);
    }
}

fn collect_outdated(context: &Context, series: &mut Series<1>) {
    if let Some(crl) = &context.crl {
        raise(series, crl.path(), overdue_since(context, &crl.cached()).is_some());
    }
}

fn collect_failures(context: &Context, series: &mut Series<1>) {
    for identity in context.identity.iter().chain(&context.client_identity) {
        raise(series, identity.path(), identity.has_failed());
    }
    if let Some(roots) = &context.roots {
        raise(series, roots.path(), roots.has_failed());
    }
    if let Some(crl) = &context.crl {
        raise(series, crl.path(), crl.has_failed());
    }
}

/// Sets a file's gauge to 1 if any of its users reports the condition.
fn raise(series: &mut Series<1>, path: &Path, condition: bool) {
    let value = series.entry([path.display().to_string()]).or_default();
    *value = value.max(f64::from(u8::from(condition)));
}
