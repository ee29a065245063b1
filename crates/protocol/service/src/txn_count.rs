//! Counts the operations of an encoded transaction. An operation can take two bytes on the wire and
//! over a hundred when it is decoded, so a transaction with far too many is refused before that.
//!
//! Invariants: counting allocates nothing; malformed input is left for the decoder to refuse.

use std::sync::Once;

use proto::error::Error as EtcdError;
use proto::{NESTING_MAX, varint};

/// Up to this many operations are always decoded, so that an ordinary mistake gets its errors in
/// Go's order, and a line in the audit log.
const DECODED_OPS_MAX: usize = 4096;
/// The encoding of an empty operation: its field's tag and a length.
const OP_BYTES_MIN: usize = 2;

/// The numbers of the first and the last list of `TxnRequest`, and of `RequestOp.request_txn`.
const COMPARE: u64 = 1;
const FAILURE: u64 = 3;
const REQUEST_TXN: u64 = 4;

/// Checks an encoded `TxnRequest` against `--max-txn-ops`, if it is expensive to decode.
///
/// # Errors
/// If it has too many operations.
pub fn encoded_txn(bytes: &[u8], ops_max: usize) -> Result<(), EtcdError> {
    let mut count = Count::default();
    if bytes.len() > DECODED_OPS_MAX * OP_BYTES_MIN {
        count.add(bytes, NESTING_MAX / 2);
    }
    let is_refused = count.total > DECODED_OPS_MAX && count.budget() > ops_max;
    if is_refused { Err(too_many_ops()) } else { Ok(()) }
}

/// The error for a transaction above `--max-txn-ops`. Go's text does not name that flag, so the
/// first refusal logs it.
pub(crate) fn too_many_ops() -> EtcdError {
    static HINT: Once = Once::new();
    HINT.call_once(|| {
        tracing::info!(
            hint = "split the transaction, or raise --max-txn-ops on all members",
            "refused a transaction with too many operations; this is logged only once"
        );
    });
    EtcdError::TooManyOps
}

#[derive(Default)]
struct Count {
    /// The lengths of `compare`, `success` and `failure`.
    lists: [usize; 3],
    /// The largest budget of a nested transaction.
    nested: usize,
    /// The comparisons and operations at all levels.
    total: usize,
}

impl Count {
    /// The lowest `--max-txn-ops` that allows the transaction.
    fn budget(&self) -> usize {
        self.lists.into_iter().max().unwrap_or(0) + self.nested
    }

    fn add(&mut self, mut txn: &[u8], levels: u32) {
        while let Some((number, mut item)) = next_message(&mut txn) {
            if !(COMPARE..=FAILURE).contains(&number) {
                continue;
            }

            // The decoder merges the occurrences of a field, so they share a count.
            let mut nested = Self::default();
            while let Some((kind, request)) = next_message(&mut item) {
                if number != COMPARE && kind == REQUEST_TXN && levels > 0 {
                    nested.add(request, levels - 1);
                }
            }

            self.lists[(number - COMPARE) as usize] += 1;
            self.total += 1 + nested.total;
            if nested.total > 0 {
                self.nested = self.nested.max(nested.budget());
            }
        }
    }
}

/// Takes the number and the content of the next length-delimited field that is not in a group.
fn next_message<'a>(rest: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let mut groups = 0_usize;
    loop {
        let key = varint::take(rest).ok()?;
        // The low bits are protobuf's wire type: varint, 64 bits, length-delimited, start and end
        // of a group, and 32 bits.
        match key & 7 {
            0 => _ = varint::take(rest).ok()?,
            1 => *rest = rest.get(8..)?,
            2 => {
                let length = usize::try_from(varint::take(rest).ok()?).ok()?;
                let content = rest.split_off(..length)?;
                if groups == 0 {
                    return Some((key >> 3, content));
                }
            }
            3 => groups += 1,
            4 => groups = groups.checked_sub(1)?,
            5 => *rest = rest.get(4..)?,
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::etcdserverpb::request_op::Request;
    use proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};

    use super::*;

    #[test]
    fn the_limit_is_that_of_the_decoded_transaction() {
        let ops = |request, count| vec![RequestOp { request: Some(request) }; count];
        let get = Request::RequestRange(RangeRequest { key: "k".into(), ..Default::default() });
        let compare = vec![Compare { key: "k".into(), ..Default::default() }; 70];
        let inner = TxnRequest { compare, success: ops(get.clone(), 30), failure: Vec::new() };
        let failure = ops(Request::RequestTxn(inner), 50);
        let txn = TxnRequest { compare: Vec::new(), success: ops(get, 58), failure };
        for (ops_max, result) in [(127, Err(EtcdError::TooManyOps)), (128, Ok(()))] {
            assert_eq!(crate::check::txn(&txn, ops_max), result);
            assert_eq!(encoded_txn(&txn.encode_to_vec(), ops_max), result);
        }
    }

    #[test]
    fn unknown_and_merged_fields_hide_no_operation() {
        let ops = b"\x12\0".repeat(5000);
        let unknown = b"\x78\x01\x7912345678\x7a\x01a\x7b\x7c\x7d1234";
        assert!(encoded_txn(&[unknown, &ops[..]].concat(), 128).is_err());
        assert!(encoded_txn(&[b"\x7b", &ops[..], b"\x7c"].concat(), 128).is_ok());
        let mut merged = Vec::new();
        prost::encoding::bytes::encode(2, &b"\x22\x02\x12\0".repeat(5000), &mut merged);
        assert!(encoded_txn(&merged, 128).is_err());
        assert!(encoded_txn(&merged[..merged.len() - 1], 128).is_ok());
    }
}
