//! Transactions of every shape, on the member that has the client and on the others.

use checker::shapes::{self, Shape, ShapeCounts};
use proto::error::Error;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmType, TxnRequest};

use super::replica::{Replica, SETTINGS};
use super::requests::*;
use crate::{Response, Waiter};

fn request_of(txn: TxnRequest) -> Request {
    Request { txn: Some(txn), ..Request::default() }
}

#[test]
fn every_shape_has_the_same_effect_with_and_without_a_waiting_client() {
    let mut proposer = Replica::empty(SETTINGS);
    let mut other = Replica::empty(SETTINGS);
    other.waiter = Waiter::Absent;
    let mut counts = ShapeCounts::default();

    for txn in shapes::requests("key/", &Shape::all()) {
        let request = request_of(txn.clone());
        let applied = proposer.send(&request);
        assert_eq!(other.send(&request).revision, applied.revision, "{txn:?}");

        let Ok(Response::Txn(response)) = applied.outcome else { panic!("refused: {txn:?}") };
        counts.add(&txn, response.succeeded);
    }

    assert_eq!(counts.missing(), []);
    assert_eq!(other.state(), proposer.state());
}

#[test]
fn alarms_refuse_an_operation_in_any_branch() {
    for (kind, operation, error) in [
        (AlarmType::Nospace, put("key"), Some(Error::NoSpace)),
        (AlarmType::Nospace, delete("key"), None),
        (AlarmType::Nospace, get("key"), None),
        (AlarmType::Corrupt, delete("key"), Some(Error::Corrupt)),
    ] {
        let mut replica = Replica::populated();
        replica.run(&[alarm(AlarmAction::Activate, 1, kind)]);
        let operations = ops(&[operation]);

        for path in shapes::paths() {
            let request = request_of(shapes::nest(&path, operations.clone()));
            assert_eq!(replica.send(&request).outcome.err(), error, "{kind:?}: {request:?}");
        }
    }
}
