//! The output of `space`.

use display::{count, human_size, size};
use doctor::QUOTA_WARNING_PERCENT;
use proto::etcdserverpb::AlarmType;
use proto::oxetcd::v1::{Grouping, PrefixUsage, Quotas};
use proto::status_error::StatusError;

use super::Contents;
use super::usage::{Usage, disks_raise_alarm};
use crate::members::Member;
use crate::print::json::{Object, array, base64, string};
use crate::print::key_line;

/// A member, and its usage or why it is unknown.
type Row<'a> = (&'a Member, Result<Usage, String>);

/// Aligns cells in columns: the first to the left, and the others to the right.
fn columns(rows: &[Vec<String>]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..rows[0].len()).filter_map(width).collect();
    let line = |row: &Vec<String>| {
        let cells =
            row.iter().zip(&widths).skip(1).map(|(cell, width)| format!("  {cell:>width$}"));
        format!("{:<1$}", row[0], widths[0]) + &cells.collect::<String>()
    };
    rows.iter().map(line).collect()
}

fn head(names: &[&str]) -> Vec<Vec<String>> {
    vec![names.iter().map(|&name| name.to_owned()).collect()]
}

/// The simple format.
pub fn text(
    rows: &[Row<'_>],
    contents: &Result<Contents, String>,
    quotas: Option<&Quotas>,
) -> String {
    let mut table = head(&["MEMBER", "SIZE", "FREE", "QUOTA", "USED", "DISK FREE"]);
    let mut gaps = Vec::new();
    for (member, usage) in rows {
        match usage {
            Ok(usage) => table.push(vec![
                member.label(),
                human_size(usage.file),
                human_size(usage.free),
                usage.quota_text(),
                usage.percent().map_or_else(|| "-".to_owned(), |percent| format!("{percent}%")),
                usage.disk_free.map_or_else(|| "unknown".to_owned(), size),
            ]),
            Err(reason) => gaps.push(format!("{}: {reason}", member.label())),
        }
    }

    let mut sections = vec![columns(&table)];
    match contents {
        Ok(contents) => {
            sections.push(breakdown(contents));
            if !contents.space.prefixes.is_empty() {
                sections.push(prefixes(contents));
            }
            gaps.extend(contents.why_no_history.iter().map(|why| format!("history: {why}")));
            if contents.space.is_partial {
                gaps.push(
                    "some rows: there are too many names, so counts can be too low".to_owned(),
                );
            }
        }
        Err(reason) => gaps.push(format!("live keys, history and prefixes: {reason}")),
    }
    sections.extend(quotas.map(quota_table));
    if !gaps.is_empty() {
        let gaps = gaps.iter().map(|gap| format!("  - {gap}"));
        sections.push(["Not measured:".to_owned()].into_iter().chain(gaps).collect());
    }

    let short =
        rows.iter().filter(|(_, usage)| usage.as_ref().is_ok_and(|it| it.shortage.is_some()));
    let short: Vec<&Member> = short.map(|(member, _)| *member).collect();
    if !short.is_empty() {
        let line = |member: &&Member| format!("The disk of {} is nearly full.", member.label());
        sections.push(short.iter().map(line).collect());
    }
    if has_alarm(rows, AlarmType::Nospace) {
        let mut usages = rows.iter().filter_map(|(_, usage)| usage.as_ref().ok());
        let fits = |it: &Usage| {
            it.quota.is_some() && it.percent().is_none_or(|percent| percent < QUOTA_WARNING_PERCENT)
        };
        let hint = if disks_raise_alarm(rows.iter().map(|(member, _)| *member), &short) {
            "Delete keys unless the data is mostly history, and run: etcdctl space reclaim"
        } else if usages.all(fits) && !has_alarm(rows, AlarmType::Corrupt) {
            "The databases have room. To disarm it, run: etcdctl alarm disarm"
        } else {
            "To free space and disarm it, run: etcdctl space reclaim"
        };
        sections.push(vec![format!("The NOSPACE alarm is active. {hint}")]);
    }

    sections.iter().map(|lines| lines.join("\n") + "\n").collect::<Vec<_>>().join("\n")
}

/// Whether any member reports the alarm. `Status` has it as text, and needs no leader.
fn has_alarm(rows: &[Row<'_>], alarm: AlarmType) -> bool {
    let links = rows.iter().filter_map(|(member, _)| member.link.as_ref().ok());
    links.flat_map(|link| StatusError::all(&link.status)).any(|it| it.is_alarm(alarm))
}

fn breakdown(Contents { member, space, leases, why_no_history }: &Contents) -> Vec<String> {
    let total = space.total.clone().unwrap_or_default();
    let line = |name, bytes, note: &str| format!("  {name:<8} {:>7}  {note}", size(bytes));
    let live = line("live", total.live_bytes, &format!("{} keys", count(total.keys)));
    let mut lines = vec![format!("Database of {member}:"), live];

    if why_no_history.is_none() {
        let mut measured = space.free_bytes + total.live_bytes + total.history_bytes;
        let revisions = count(total.history_revisions);
        lines.push(line("history", total.history_bytes, &format!("{revisions} old revisions")));
        if let Some(leases) = leases.as_ref().filter(|it| it.count > 0) {
            let all = count(leases.count);
            let keyless = count(leases.keyless_count);
            lines.push(line(
                "leases",
                leases.bytes,
                &format!("{all} leases, {keyless} without keys"),
            ));
            measured += leases.bytes;
        }
        lines.extend([
            line("free", space.free_bytes, "pages that a defragmentation releases"),
            line("other", space.db_size.saturating_sub(measured), "partly filled pages, metadata"),
        ]);
    }
    lines
}

fn prefixes(contents: &Contents) -> Vec<String> {
    let by = contents.space.by();
    let known = |text| if contents.why_no_history.is_none() { text } else { "-".to_owned() };
    let mut table = head(&[by.as_str_name(), "KEYS", "LIVE", "HISTORY", "VERSIONS"]);
    table.extend(contents.space.prefixes.iter().map(|usage| {
        let name = match by {
            Grouping::Key => key_line(&usage.prefix),
            Grouping::Namespace if usage.prefix.is_empty() => "(no namespace)".to_owned(),
            Grouping::Writer if usage.prefix.is_empty() => "(unknown writer)".to_owned(),
            _ => display::name(&usage.prefix),
        };
        let history = known(size(usage.history_bytes));
        let versions = known(count(usage.keys + usage.history_revisions));
        vec![name, count(usage.keys), size(usage.live_bytes), history, versions]
    }));

    for row in &mut table {
        match by {
            Grouping::Prefix => _ = row.pop(),
            Grouping::Key => _ = row.remove(1),
            Grouping::Namespace | Grouping::Writer => {}
        }
    }
    columns(&table)
}

/// The fields that identify a member in JSON.
pub fn member_object(member: &Member) -> Object {
    let id = string(&format!("{:x}", member.info.id));
    Object::new().always("id", id).always("name", display::json_string(&member.info.name))
}

/// Adds the fields of a usage. `quota` is -1 for no limit, and absent if it is unknown.
pub fn with_usage(object: Object, usage: &Usage) -> Object {
    let quota = usage.quota.map(|quota| quota.max(-1).to_string());
    let object = object.always("size", usage.file).always("free", usage.free).maybe("quota", quota);
    object.maybe("disk_free", usage.disk_free.map(|bytes| bytes.to_string()))
}

/// The JSON format.
pub fn json(
    rows: &[Row<'_>],
    contents: &Result<Contents, String>,
    quotas: Option<&Quotas>,
) -> String {
    let members = rows.iter().map(|(member, usage)| match usage {
        Ok(usage) => with_usage(member_object(member), usage).finish(),
        Err(reason) => member_object(member).text("error", reason).finish(),
    });
    let contents = match contents {
        Ok(contents) => contents_object(contents),
        Err(reason) => Object::new().text("error", reason),
    };
    let object = Object::new().always("members", array(members));
    object
        .always("nospace", has_alarm(rows, AlarmType::Nospace))
        .always("contents", contents.finish())
        .maybe("quotas", quotas.map(quotas_object))
        .finish()
        + "\n"
}

fn contents_object(Contents { member, space, leases, why_no_history }: &Contents) -> Object {
    let with_counts = |object: Object, usage: &PrefixUsage| {
        let known = |number: u64| why_no_history.is_none().then(|| number.to_string());
        let object = object.always("keys", usage.keys).always("live", usage.live_bytes);
        let object = object.maybe("history", known(usage.history_bytes));
        object.maybe("history_revisions", known(usage.history_revisions))
    };
    let (list, name) = match space.by() {
        Grouping::Prefix => ("prefixes", "prefix"),
        Grouping::Key => ("largest_keys", "key"),
        Grouping::Namespace => ("namespaces", "namespace"),
        Grouping::Writer => ("writers", "writer"),
    };
    let rows = space.prefixes.iter().map(|usage| {
        let value = match space.by() {
            Grouping::Prefix | Grouping::Key => base64(&usage.prefix),
            _ => display::json_string(&String::from_utf8_lossy(&usage.prefix)),
        };
        with_counts(Object::new().always(name, value), usage).finish()
    });
    let leases = leases.as_ref().map(|it| {
        let object = Object::new().always("count", it.count).always("bytes", it.bytes);
        object.always("without_keys", it.keyless_count).finish()
    });
    with_counts(Object::new().text("member", member), &space.total.clone().unwrap_or_default())
        .maybe("leases", leases)
        .text("history_error", why_no_history.as_deref().unwrap_or_default())
        .flag("partial", space.is_partial)
        .always(list, array(rows))
}

fn quota_table(quotas: &Quotas) -> Vec<String> {
    let mut table = vec![doctor::QUOTA_COLUMNS.map(str::to_uppercase).to_vec()];
    table.extend(quotas.prefixes.iter().map(|row| doctor::quota_cells(row).to_vec()));
    [columns(&table), doctor::quota_notes(quotas, usize::MAX)].concat()
}

fn quotas_object(quotas: &Quotas) -> String {
    let prefixes = quotas.prefixes.iter().map(|row| {
        let limit = |limit: Option<u64>| limit.map(|it| it.to_string());
        Object::new()
            .always("prefix", base64(&row.prefix))
            .always("bytes", row.bytes)
            .maybe("bytes_max", limit(row.bytes_max))
            .always("keys", row.keys)
            .maybe("keys_max", limit(row.keys_max))
            .maybe("writes_per_second", limit(row.writes_per_second))
            .maybe("recent_writes_per_second", limit(row.recent_writes_per_second))
            .finish()
    });
    let object = Object::new().always("counting", quotas.counting);
    object.always("count", quotas.prefix_count).always("prefixes", array(prefixes)).finish()
}
