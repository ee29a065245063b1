//! Gives the audit log an entry's result, whether or not the proposer still waits.

use apply::{Applied, Response};
use audit::{Call, Fields, Outcome};
use proto::{RequestKind, raw};

pub(super) fn audit_applied(call: &Call, applied: &Applied) {
    let result = applied.outcome.as_ref();
    call.describe(|fields| {
        for key in &applied.revoked_keys {
            fields.key("delete", key, b"");
        }
        if let Ok(response) = result {
            describe(fields, response);
        }
    });

    let is_read = matches!(applied.kind, Some(RequestKind::AuthUserGet | RequestKind::AuthRoleGet));
    let outcome = match result {
        // The error's cause can hold values.
        Ok(Response::V2(result)) => match &**result {
            Ok(_) => Outcome::Ok,
            Err(error) => Outcome::Failed(format!("HTTP {}", error.code.http_status())),
        },
        // Without a waiter, a read is neither authorized nor executed.
        Ok(Response::Empty) if is_read => Outcome::Failed("the client left".to_owned()),
        Ok(_) => Outcome::Ok,
        Err(error) => Outcome::of(Some(&(*error).into())),
    };
    call.applied((applied.changed_keys > 0).then_some(applied.revision), outcome);
}

fn describe(fields: &mut Fields<'_>, response: &Response) {
    match response {
        Response::Lease(lease) => _ = fields.lease(lease.id.get()),
        Response::Txn(txn) => fields.executed_txn(txn),
        Response::DeleteRange(delete) => fields.executed_delete(delete.deleted),
        Response::Draft(draft) => match &draft.response {
            raw::Response::ResponseTxn(txn) => fields.executed_txn(txn),
            raw::Response::ResponseDeleteRange(delete) => fields.executed_delete(delete.deleted),
            raw::Response::ResponsePut(_) | raw::Response::ResponseRange(_) => {}
        },
        _ => {}
    }
}
