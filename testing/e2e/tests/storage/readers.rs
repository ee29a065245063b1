//! Clients and other programs that are slow to read the database.

use e2e::bad_input::raw;
use e2e::{Api, Member, runtime, server_under_test};
use harness::poll;
use prost::Message as _;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};

const VALUES: usize = 30;
/// The values that are rewritten between two compactions.
const BATCH: usize = 3;

async fn rewrite(api: &mut Api, batches: std::ops::Range<usize>, compacts: bool) {
    for number in batches.start * BATCH..batches.end * BATCH {
        let put = api.put(format!("k{number:03}").as_bytes(), &vec![1; 1_000_000]).await;
        let revision = put.unwrap().header.unwrap().revision;
        if compacts && (number + 1) % BATCH == 0 {
            api.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
        }
    }
}

/// Rewrites 30 MB under a quota of 56 MiB while a call is not read. `logged` marks its end.
fn unread_call_does_not_reach_the_quota(method: &str, request: &[u8], logged: Option<&str>) {
    let flags = ["--quota-backend-bytes=58720256", "--unsafe-no-fsync"];
    let member = Member::started("unread", server_under_test(), &flags);
    let (endpoint, batches) = (member.endpoint(), VALUES / BATCH);
    runtime().block_on(async {
        let api = &mut Api::connect(&endpoint, None).await;
        rewrite(api, 0..batches, false).await;
        let head = http::Request::post(format!("http://{endpoint}/etcdserverpb.{method}"));
        let head = head.header("content-type", "application/grpc");
        let head = head.header("user-agent", "grpc-go/1.82.1").body(()).unwrap();
        let mut connection = raw::open(&endpoint).await.unwrap();
        let (response, mut body) = connection.send_request(head, false).unwrap();
        body.send_data(raw::frame(0, request), !method.starts_with("Watch")).unwrap();
        let mut unread = response.await.unwrap().into_body();
        let first = unread.data().await.unwrap().unwrap();

        rewrite(api, 0..batches / 2, true).await;
        if let Some(text) = logged {
            poll::until(text, || member.server().log().contains(text));
        }
        rewrite(api, batches / 2..batches, true).await;

        // The member is healthy, so it ends only this call, and keeps the connection.
        if logged.is_some() {
            unread.flow_control().release_capacity(first.len()).unwrap();
            while let Some(data) = unread.data().await {
                unread.flow_control().release_capacity(data.unwrap().len()).unwrap();
            }
            assert_ne!(unread.trailers().await.unwrap().unwrap()["grpc-status"], "0");
        }
    });
}

#[test]
fn unread_list_loses_its_pages() {
    let list = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let logged = Some("aborted an unread response");
    unread_call_does_not_reach_the_quota("KV/Range", &list.encode_to_vec(), logged);
}

#[test]
fn unread_watch_loses_its_pages() {
    let (key, range_end) = ("k".into(), "l".into());
    let create = WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    unread_call_does_not_reach_the_quota("Watch/Watch", &request.encode_to_vec(), None);
}

#[test]
fn unread_snapshot_loses_its_pages() {
    let logged = Some("stopped reading the snapshot");
    unread_call_does_not_reach_the_quota("Maintenance/Snapshot", &[], logged);
}

#[test]
fn copy_of_a_large_database_outlasts_a_defragmentation() {
    let mut member = Member::started("copied", server_under_test(), &[]);
    member.terminate();
    let path = member.options.data_dir.join("member/snap/db");
    let len = 160 << 20;
    std::fs::File::options().write(true).open(&path).unwrap().set_len(len).unwrap();
    member.start();
    let mut source = std::fs::File::open(&path).unwrap();
    runtime().block_on(async {
        let mut api = Api::connect(&member.endpoint(), None).await;
        api.maintenance.defragment(DefragmentRequest {}).await.unwrap();
    });
    poll::until("the member closes the old file", || {
        let links = std::fs::read_dir(format!("/proc/{}/fd", member.server().pid())).unwrap();
        let mut names = links.flatten().filter_map(|link| link.path().read_link().ok());
        !names.any(|name| name.ends_with("db (deleted)"))
    });
    assert_eq!(std::io::copy(&mut source, &mut std::io::sink()).unwrap(), len);
}
