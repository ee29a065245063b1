//! The quotas of `--quota-file`, and their table for `etcdctl space` and the console.

use std::collections::BTreeSet;

use display::{count, size};
use proto::oxetcd::v1::{QuotaUse, Quotas};

use super::space::{QUOTA_WARNING_PERCENT, percent};
use crate::collect::RefusalKind;
use crate::shell::Flag;
use crate::{Facts, Finding, Severity, shell};

const ERROR_CHARS_MAX: usize = 1000;
const PREFIXES_MAX: usize = 10;

/// The headings of [`quota_cells`].
pub const QUOTA_COLUMNS: [&str; 5] = ["Quota", "Bytes", "Keys", "Writes/s", "Used"];

/// One row of a table of quotas.
#[must_use]
pub fn quota_cells(row: &QuotaUse) -> [String; 5] {
    let of = |used, max: Option<u64>, text: fn(u64) -> String| match max {
        Some(max) => format!("{} of {}", text(used), text(max)),
        None => text(used),
    };
    [
        prefix_text(&row.prefix),
        of(row.bytes, row.bytes_max, size),
        of(row.keys, row.keys_max, count),
        match (row.recent_writes_per_second, row.writes_per_second) {
            (_, None) => "-".to_owned(),
            (None, Some(max)) => format!("up to {}", count(max)),
            (Some(rate), max) => of(rate, max, count),
        },
        used_percent(row).map_or_else(|| "-".to_owned(), |used| format!("{used}%")),
    ]
}

/// The sentences below a table that has at most `rows_max` rows.
#[must_use]
pub fn quota_notes(quotas: &Quotas, rows_max: usize) -> Vec<String> {
    let shown = quotas.prefixes.len().min(rows_max) as u64;
    let all = quotas.prefix_count;
    let notes = [
        (all == 0).then(|| "No key has a quota yet.".to_owned()),
        (all > shown).then(|| format!("These are the fullest {shown} of {} quotas.", count(all))),
        quotas.counting.then(|| "The bytes are being counted, and may be out of date.".to_owned()),
    ];
    notes.into_iter().flatten().collect()
}

fn prefix_text(prefix: impl AsRef<[u8]>) -> String {
    if prefix.as_ref().is_empty() { "(all keys)".to_owned() } else { display::name(prefix) }
}

fn used_percent(row: &QuotaUse) -> Option<u64> {
    let share = |used: u64, max: Option<u64>| Some(percent(used.cast_signed(), max?));
    share(row.bytes, row.bytes_max).max(share(row.keys, row.keys_max))
}

fn reports(facts: &Facts) -> impl Iterator<Item = &Quotas> {
    facts.observed().filter_map(|(_, observation)| observation.check.quotas.as_ref())
}

pub fn prefix_quota_nearly_used(facts: &Facts) -> Finding {
    let rows = reports(facts).flat_map(|quotas| &quotas.prefixes);
    let mut listed = BTreeSet::new();
    let mut evidence = Vec::new();
    for row in rows.filter(|row| used_percent(row) >= Some(QUOTA_WARNING_PERCENT)) {
        // Several members may report the same prefix.
        let is_new = listed.insert(&row.prefix);
        if is_new && evidence.len() < PREFIXES_MAX {
            let [prefix, bytes, keys, _, used] = quota_cells(row);
            evidence.push(format!("{prefix}: {used}, with {bytes} and {keys} keys"));
        }
    }

    let is_over = |used, max: Option<u64>| max.is_some_and(|max| used > max);
    let mut rows = reports(facts).flat_map(|quotas| &quotas.prefixes);
    let exceeds = rows.any(|it| is_over(it.bytes, it.bytes_max) || is_over(it.keys, it.keys_max));
    let verb = if exceeds { "exceeds" } else { "is near" };

    Finding {
        name: "prefix-quota-nearly-used",
        severity: Severity::Warning,
        summary: format!("A prefix {verb} its quota, above which its puts fail."),
        evidence,
        advice: "Delete keys and compact the history, or raise the limit in every --quota-file.",
        command: facts.etcdctl("space"),
        last_resort: None,
    }
}

pub fn quota_without_compaction(facts: &Facts) -> Finding {
    let is_compacted = super::compaction::is_compacted(facts);
    Finding {
        name: "quota-without-compaction",
        severity: Severity::Warning,
        summary: "History counts against the quotas, and nothing compacts it.".to_owned(),
        evidence: facts.evidence(|observation| {
            let quotas = observation.check.quotas.as_ref().filter(|it| it.limits_bytes)?;
            (!is_compacted).then(|| format!("{} limits bytes", display::name(&quotas.file)))
        }),
        advice: "Restart the members with auto-compaction. Kubernetes needs none: it compacts \
                 within ten minutes of its start.",
        command: shell::etcd(&[Flag::new("auto-compaction-retention", "1h")]),
        last_resort: None,
    }
}

pub fn quota_on_leases(facts: &Facts) -> Finding {
    let prefixes = BTreeSet::from_iter(reports(facts).flat_map(|it| &it.on_kubernetes_leases));
    Finding {
        name: "quota-on-leases",
        severity: Severity::Warning,
        summary: "A quota covers Kubernetes' leases, without which nodes and controllers fail."
            .to_owned(),
        evidence: prefixes.into_iter().take(PREFIXES_MAX).map(prefix_text).collect(),
        advice: "Limit single resources, such as /registry/events/, and leave out \
                 /registry/leases/ and /registry/masterleases/.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn quota_file_invalid(facts: &Facts) -> Finding {
    Finding {
        name: "quota-file-invalid",
        severity: Severity::Warning,
        summary: "A member cannot load its quota file, so its next start would fail.".to_owned(),
        evidence: facts.evidence(|observation| {
            let quotas = observation.check.quotas.as_ref().filter(|it| !it.error.is_empty())?;
            Some(display::line(&quotas.error, ERROR_CHARS_MAX))
        }),
        advice: "Correct the file. Until then, the member enforces the last valid quotas.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn quotas_differ(facts: &Facts) -> Finding {
    let mut states = BTreeSet::new();
    let mut evidence = facts.evidence(|observation| {
        let state = match &observation.check.quotas {
            Some(it) => format!("{} quotas, digest {}", it.entries, display::name(&it.digest)),
            None if observation.check.header.is_some() => "no --quota-file".to_owned(),
            None if observation.refused == Some(RefusalKind::Unimplemented) => {
                "cannot enforce quotas: it is Go etcd or an older release".to_owned()
            }
            None => return None,
        };
        states.insert(state.clone());
        Some(state)
    });

    // An empty quota file has the same effect as none.
    if states.len() < 2 || reports(facts).all(|quotas| quotas.entries == 0) {
        evidence.clear();
    }

    Finding {
        name: "quotas-differ",
        severity: Severity::Warning,
        summary: "A write's quota depends on the member that receives it.".to_owned(),
        evidence,
        advice: "Run every member with the same --quota-file.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}
