//! The term in response headers, on a member that learns of a new leader. The test plays the leader.

use harness::poll::until_async;
use peer_api::Incoming;
use proto::etcdserverpb as pb;
use proto::raftpb::{Entry, Message, MessageType};
use service::Service;

use crate::every_rpc::{lose_quorum, start};
use crate::fixture::{anonymous, chunks, range};

#[tokio::test(flavor = "multi_thread")]
async fn header_has_the_term_of_the_view_that_was_read() {
    let member = start("header-term").await;
    for number in 0..200 {
        member.set(&format!("list/{number}"), "value").await;
    }
    let leader = lose_quorum(&member).await;
    let node = member.node();
    let caller = anonymous();
    let list = pb::RangeRequest { serializable: true, ..range("list/", "list0") };

    let (old_term, last) = node.raft().last;
    let old_term = old_term.get();
    let new_term = old_term + 1;
    let append = Message {
        message_type: MessageType::App,
        from: leader,
        to: node.member_id().get(),
        term: new_term,
        log_term: old_term,
        index: last.get(),
        ..Message::default()
    };
    node.receive(Incoming::Message(Box::new(append.clone())));
    until_async("raft has the new term", async || node.term().get() == new_term).await;

    let status = member.status(&caller, pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.raft_term, new_term);
    let members = member.member_list(&caller, pb::MemberListRequest::default()).await.unwrap();
    let keys = member.range(&caller, list.clone()).await.unwrap();
    for header in [status.header, members.header, keys.header] {
        assert_eq!(header.unwrap().raft_term, old_term);
    }

    let server = member.with_small_chunks();
    let unread = server.range_stream(&caller, list.clone()).await.unwrap();
    let commit = last.get() + 1;
    let entries = vec![Entry { term: new_term, index: commit, ..Entry::default() }];
    node.receive(Incoming::Message(Box::new(Message { entries, commit, ..append })));
    until_async("the entry is applied", async || node.view().index.get() == commit).await;

    let last_chunk = chunks(unread).await.unwrap().pop().unwrap();
    assert_eq!(last_chunk.header.unwrap().raft_term, old_term);
    assert_eq!(member.range(&caller, list).await.unwrap().header.unwrap().raft_term, new_term);
}
