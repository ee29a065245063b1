//! The use of the quotas, for `SelfCheck` and for metrics.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use flow::quota::{Limits, Quota, Stored, Table};
use kubernetes::LEASE_PREFIXES;
use proto::oxetcd::v1::{self, QuotaUse};
use service::Error;
use sha2::{Digest, Sha256};
use telemetry::{Kind, Registry};
use types::locked;

use super::{Quotas, Usage};
use crate::read::run_holding;

/// The bounds of a report's lists, and of each prefix in them.
const ROWS_MAX: usize = 100;
const PREFIX_BYTES_MAX: usize = 1024;

impl Quotas {
    pub(crate) async fn report(self: &Arc<Self>) -> Result<v1::Quotas, Error> {
        let this = Arc::clone(self);
        let is_current = self.follow().await?;
        run_holding(&self.node, (), move || this.build_report(is_current)).await
    }

    /// The bytes that are charged to a prefix.
    #[must_use]
    pub fn counted_bytes(&self, prefix: &[u8]) -> u64 {
        self.counter.bytes(prefix)
    }

    fn build_report(&self, is_current: bool) -> v1::Quotas {
        let table = self.table();
        let mut report = v1::Quotas::default();
        let quotas = table.quotas();
        report.file.clone_from(&self.file);
        report.error.clone_from(&locked(&self.error));
        report.entries = quotas.len() as u64;
        report.digest = digest(quotas);
        report.counting = !is_current || self.counter.urgency().is_some();
        report.limits_bytes = quotas.iter().any(|quota| quota.limits.bytes.is_some());

        let covers_leases =
            |quota: &&Quota| LEASE_PREFIXES.iter().any(|directory| quota.overlaps(directory));
        let on_leases = quotas.iter().filter(covers_leases).take(ROWS_MAX);
        report.on_kubernetes_leases = on_leases.map(|quota| quota.prefix.clone()).collect();

        report.prefixes = self.uses(&table).into_iter().map(|(_, row)| row).collect();
        report.prefix_count = report.prefixes.len() as u64;
        // The prefixes that are closest to a limit come first, so the truncation keeps them.
        report.prefixes.sort_by_key(|row| {
            let share = |used: u64, max: Option<u64>| (used * 1000).checked_div(max?);
            let size = share(row.bytes, row.bytes_max).max(share(row.keys, row.keys_max));
            let rate = row.recent_writes_per_second.unwrap_or(0);
            Reverse((size, share(rate, row.writes_per_second)))
        });
        report.prefixes.truncate(ROWS_MAX);
        report
    }

    /// Each prefix that has records or is named in the file, with its entry of the file.
    fn uses<'a>(&self, table: &'a Table) -> Vec<(&'a Quota, QuotaUse)> {
        let named = table.quotas().iter().filter(|quota| !quota.prefix.contains('*'));
        let mut all = BTreeMap::from_iter(named.map(|it| (Bytes::from(it.prefix.clone()), 0)));
        all.extend(self.counter.all());

        let view = self.node.view();
        let rows = all.into_iter().filter_map(|(prefix, bytes)| {
            let mut matches = table.matches(&prefix).into_iter();
            let (_, quota) = matches.find(|(length, _)| *length == prefix.len())?;
            let recent_rate = |_| locked(&self.gate).recent_rate(&prefix, self.node.now());
            let row = QuotaUse {
                prefix: prefix.slice(..prefix.len().min(PREFIX_BYTES_MAX)),
                bytes,
                keys: Usage { view: &view.read, counter: &self.counter }.keys(&prefix),
                bytes_max: quota.limits.bytes,
                keys_max: quota.limits.keys,
                writes_per_second: quota.limits.writes_per_second,
                recent_writes_per_second: quota.limits.writes_per_second.map(recent_rate),
            };
            Some((quota, row))
        });
        rows.collect()
    }

    /// `/metrics` needs no permission, so its labels come from the file and never from keys.
    pub(super) fn register_gauges(self: &Arc<Self>, registry: &Registry) {
        type Values = for<'a> fn(&Quotas, &'a Table) -> BTreeMap<&'a str, [Option<u64>; 2]>;
        let gauge = |name, help, values: Values| {
            let this = Arc::downgrade(self);
            registry.collect(name, help, Kind::Gauge, move |samples| {
                let Some(this) = this.upgrade() else { return };
                for (prefix, values) in values(&this, &this.table()) {
                    for (limit, value) in ["bytes", "keys"].into_iter().zip(values) {
                        let Some(value) = value else { continue };
                        samples.add("", &[("limit", limit), ("prefix", prefix)], value as f64);
                    }
                }
            });
        };

        let this = Arc::downgrade(self);
        registry.gauge_fn(
            "oxetcd_quota_counting",
            "1 while the bytes are being counted.",
            move || f64::from(this.upgrade().is_some_and(|this| this.counter.urgency().is_some())),
        );

        gauge("oxetcd_quota_limit", "The bytes or keys that a quota allows.", |_, table| {
            table
                .quotas()
                .iter()
                .map(|it| (&*it.prefix, [it.limits.bytes, it.limits.keys]))
                .collect()
        });
        gauge(
            "oxetcd_quota_used",
            "The bytes or keys of a quota's fullest match.",
            |this, table| {
                let mut fullest = BTreeMap::new();
                for (quota, row) in this.uses(table) {
                    let [bytes, keys] = fullest.entry(&*quota.prefix).or_insert([None; 2]);
                    *bytes = Some(row.bytes).max(*bytes);
                    *keys = Some(row.keys).max(*keys);
                }
                fullest
            },
        );
    }
}

/// Members of different releases compare it, so its input must not change.
fn digest(quotas: &[Quota]) -> String {
    let mut hash = Sha256::new();
    for Quota { prefix, limits: Limits { bytes, keys, writes_per_second } } in quotas {
        for number in [*bytes, *keys, *writes_per_second, Some(prefix.len() as u64)] {
            hash.update(number.unwrap_or(0).to_be_bytes());
        }
        hash.update(prefix);
    }
    hash.finalize()[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}
