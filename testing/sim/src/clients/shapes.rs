//! A client that sends transactions until every shape has been executed.

use std::time::Duration;

use checker::shapes::{self, Shape, ShapeCounts};
use checker::{Call, Outcome, Reply};

use crate::clients::session::Session;
use crate::record::Record;

/// Maximum pause before the client sends the shapes whose calls failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The shapes for which no client has received a response.
pub fn missing_shapes(record: &Record) -> Vec<Shape> {
    let mut counts = ShapeCounts::default();
    for operation in &record.seen().operations {
        if let Call::Txn(txn) = &operation.call
            && let Outcome::Done { reply: Reply::Txn(reply), .. } = &operation.outcome
        {
            counts.add(txn, reply.succeeded);
        }
    }
    counts.missing()
}

pub(super) async fn run(mut session: Session) {
    for round in 0.. {
        let missing = missing_shapes(&session.record);
        if missing.is_empty() {
            return;
        }
        for txn in shapes::requests(&format!("shapes/{round}/"), &missing) {
            session.pick_random_member();
            if session.call(Call::Txn(txn)).await.is_none() {
                return;
            }
        }
        session.pause(RETRY_PAUSE).await;
    }
}
