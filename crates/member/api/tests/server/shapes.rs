//! A transaction goes through the raft log if any branch can write.

use checker::shapes::{self, Shape, ShapeCounts};
use proto::etcdserverpb::TxnRequest;
use proto::etcdserverpb::request_op::Request;

use crate::fixture::{TestMember, anonymous};

fn can_write(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op.request.as_ref().unwrap() {
        Request::RequestRange(_) => false,
        Request::RequestPut(_) | Request::RequestDeleteRange(_) => true,
        Request::RequestTxn(nested) => can_write(nested),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_shape_that_can_write_is_proposed() {
    let member = TestMember::start("shapes").await;
    let mut counts = ShapeCounts::default();

    for txn in shapes::requests("key/", &Shape::all()) {
        let before = member.node().view().index;
        let response = member.txn(&anonymous(), txn.clone()).await.unwrap();
        if can_write(&txn) {
            assert!(member.node().view().index > before, "{txn:?}");
        }
        counts.add(&txn, response.succeeded);
    }

    assert_eq!(counts.missing(), []);
}
