//! The backup's reported health, compared with what its store restores.

use std::time::Duration;

use backup::layout::Timeline;
use backup::{Settings, Target};
use env::Monotonic;

use super::fixture::{Backup, HOUR, INTERVAL, MILLI, settings};
use super::store::{Call, Memory};
use crate::status::Status;

/// As `etcdctl backup status` decides.
fn is_ok(backup: &Backup) -> bool {
    let status = backup.status();
    !status.stale && status.error.is_empty()
}

fn restorable_revision(backup: &Backup) -> Option<i64> {
    let plan = backup.catalog().plan(Target::Newest)?;
    Some(plan.logs.last().unwrap_or(&plan.base).revision)
}

#[test]
fn backup_is_ok_exactly_while_its_store_restores_the_last_write() {
    let faults =
        [(Call::Upload, "log/"), (Call::Upload, "v1/"), (Call::Open, "head"), (Call::Delete, "")];
    for (call, part) in faults {
        let mut backup = Backup::started();
        for is_failing in [false, true, false] {
            let revision = backup.member.put();
            if is_failing {
                backup.store.fail(call, part);
            }
            backup.after(INTERVAL);
            backup.store.recover();

            let is_restorable = restorable_revision(&backup) == Some(revision);
            assert_eq!(is_ok(&backup), is_restorable, "{call:?} {part} {is_failing}");
            assert_eq!(Some(backup.status().revision), restorable_revision(&backup));
        }
    }
}

#[test]
fn backup_whose_uploader_hangs_becomes_stale_whatever_the_heads_time() {
    let timeline = Timeline { generation: 1, id: 1 };
    let now_ms = 1_000_000;
    // A short interval does not shorten the limit below 30 s.
    for (log_interval, limit) in [(MILLI, Duration::from_secs(30)), (INTERVAL, INTERVAL * 6)] {
        let settings = Settings { log_interval, ..settings() };
        for head_ms in [now_ms, now_ms * 1000] {
            let head = Memory::default().extend(timeline, head_ms, None);
            let seen_at = Monotonic(0) + HOUR;
            let mut status = Status::new(Monotonic(0));
            status.observe(timeline, &head, seen_at);

            for (passed, is_stale) in [(limit, false), (limit + MILLI, true)] {
                // Reading the same head again does not make it younger.
                status.observe(timeline, &head, seen_at + passed);
                let later_ms = now_ms + passed.as_millis() as u64;
                let report = status.to_wire(&settings, seen_at + passed, later_ms);
                assert_eq!(report.stale, is_stale, "{log_interval:?} {head_ms} {passed:?}");
            }
        }
    }
}
