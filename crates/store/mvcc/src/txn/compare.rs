//! Evaluates compares and chooses the branches of a transaction.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, TxnRequest};
use types::KeyRange;

use super::branch;
use crate::index::{Direction, Entry};
use crate::record::Record;
use crate::view::Found;
use crate::{Counts, ReadView, Result};

/// The number of records that a range compare reads before it may stop. It holds one at a time.
const RECORDS_AT_ONCE: usize = 1000;

/// The branch that each transaction takes: the outermost first, then those nested in its branch, in
/// execution order.
pub(super) fn path(
    view: &ReadView,
    request: &TxnRequest,
    counts: &mut Counts,
) -> Result<Vec<bool>> {
    let mut path = Vec::with_capacity(1);
    choose(view, request, &mut path, counts)?;
    Ok(path)
}

fn choose(
    view: &ReadView,
    request: &TxnRequest,
    path: &mut Vec<bool>,
    counts: &mut Counts,
) -> Result<()> {
    let succeeded = all_hold(view, &request.compare, counts)?;
    path.push(succeeded);
    for op in branch(request, succeeded) {
        if let Some(Request::RequestTxn(nested)) = &op.request {
            choose(view, nested, path, counts)?;
        }
    }
    Ok(())
}

fn all_hold(view: &ReadView, compares: &[Compare], counts: &mut Counts) -> Result<bool> {
    for compare in compares {
        counts.ranges += 1;
        if !holds(view, compare)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a compare holds for every key in its range. An empty range is compared as a zero
/// key-value, except that a value compare on it always fails.
fn holds(view: &ReadView, compare: &Compare) -> Result<bool> {
    let keys = KeyRange::parse(compare.key.clone(), compare.range_end.clone());
    let mut found: Vec<Found<'_>> = Vec::new();
    let mut visited = 0;
    let mut holds = true;
    let in_record = needs_record(compare);
    view.index.visit(&keys, view.revision(), Direction::Ascending, &mut |key, entry| {
        visited += 1;
        if in_record {
            found.push(Found { key, entry });
        } else {
            holds = holds && numbers_relate(compare, Some(&entry));
        }
        if holds { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });

    if visited == 0 {
        let by_value = is_known(compare) && compare.target() == CompareTarget::Value;
        return Ok(!by_value && numbers_relate(compare, None));
    }
    if in_record {
        return records_relate(view, compare, &found);
    }
    Ok(holds)
}

/// Whether this version recognizes the compare target.
fn is_known(compare: &Compare) -> bool {
    CompareTarget::try_from(compare.target).is_ok()
}

/// Whether the target is stored only in records, not in the index.
fn needs_record(compare: &Compare) -> bool {
    is_known(compare) && matches!(compare.target(), CompareTarget::Value | CompareTarget::Lease)
}

/// Whether a value or lease compare holds for the record of each key in `found`.
fn records_relate(view: &ReadView, compare: &Compare, found: &[Found<'_>]) -> Result<bool> {
    env::planted!("compare-of-records-holds", { return Ok(true) });

    for found in found.chunks(RECORDS_AT_ONCE) {
        let mut holds = true;
        view.scan(found, |_, bytes| {
            let record = Record::parse(&bytes).expect("a view returns validated records");
            let ordering = match compare.target() {
                CompareTarget::Value => record.value.cmp(value_operand(compare)),
                _ => record.lease.get().cmp(&number_operand(compare)),
            };
            holds &= relates(compare, ordering);
        })?;
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares a field stored in the index. An unknown target equals everything, as in Go etcd.
fn numbers_relate(compare: &Compare, entry: Option<&Entry>) -> bool {
    if !is_known(compare) {
        return relates(compare, Ordering::Equal);
    }
    let number = entry.map_or(0, |entry| match compare.target() {
        CompareTarget::Version => entry.version,
        CompareTarget::Create => entry.create,
        CompareTarget::Mod => entry.revision.main,
        CompareTarget::Value | CompareTarget::Lease => 0,
    });
    relates(compare, number.cmp(&number_operand(compare)))
}

/// The compare's value operand, or empty if the operand has another type.
fn value_operand(compare: &Compare) -> &[u8] {
    match &compare.target_union {
        Some(TargetUnion::Value(value)) => value,
        _ => b"",
    }
}

/// The compare's numeric operand, or 0 if the operand does not match the target.
fn number_operand(compare: &Compare) -> i64 {
    match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    }
}

/// Whether `found` satisfies the compare's operator. An unknown operator always holds, as in Go
/// etcd.
fn relates(compare: &Compare, found: Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => found.is_eq(),
        Ok(CompareResult::NotEqual) => found.is_ne(),
        Ok(CompareResult::Greater) => found.is_gt(),
        Ok(CompareResult::Less) => found.is_lt(),
        Err(_) => true,
    }
}
