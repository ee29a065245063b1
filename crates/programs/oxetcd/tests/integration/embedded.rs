//! Embedded members, on the current-thread runtime of `#[tokio::test]`.

use oxetcd::messages::RequestOp;
use oxetcd::{EtcdError, Get, OpResponse, Put, Server, ServerError, Txn};
use tempfile::TempDir;

async fn assert_advertises_bound_urls(server: &Server) {
    let members = server.client().member_list().await.unwrap().members;
    assert_eq!(members.len(), 1);
    assert_eq!(members[0].client_urls, server.client_urls());
    assert_eq!(members[0].peer_urls, server.peer_urls());
}

#[tokio::test]
async fn servers_are_independent_and_remove_their_data() {
    let starting = [(); 3].map(|()| tokio::spawn(Server::builder().start()));
    for started in starting {
        let server = started.await.unwrap().unwrap();
        assert_advertises_bound_urls(&server).await;
        assert_eq!(server.client().put("key", "value").prev_kv().await.unwrap().prev_kv, None);
        let data_dir = server.data_dir().to_owned();
        assert!(data_dir.exists());
        server.shutdown().await.unwrap();
        assert!(!data_dir.parent().unwrap().exists());
    }
}

#[tokio::test]
async fn drop_removes_the_data_while_a_watch_is_open() {
    let server = Server::builder().start().await.unwrap();
    let _watch = server.client().watch("key").await.unwrap();
    let data_dir = server.data_dir().to_owned();
    drop(server);
    assert!(!data_dir.exists());
}

#[tokio::test]
async fn data_survives_shutdown_and_drop() {
    let folder = TempDir::new().unwrap();
    let builder = Server::builder().data_dir(folder.path().join("data"));
    for run in 1..=3 {
        let server = builder.clone().start().await.unwrap();
        assert_advertises_bound_urls(&server).await;
        server.client().put("key", "value").await.unwrap();
        assert_eq!(server.client().get("key").await.unwrap().kvs[0].version, run);
        if run == 1 {
            server.shutdown().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_data_directory_in_use_is_an_error() {
    let folder = TempDir::new().unwrap();
    let builder = Server::builder().data_dir(folder.path().join("data"));
    let both = tokio::join!(builder.clone().start(), builder.clone().start());
    let ((Ok(server), Err(error)) | (Err(error), Ok(server))) = both else { panic!("{both:?}") };
    assert!(matches!(error, ServerError::DataDirInUse(_)), "{error}");
    server.client().put("key", "value").await.unwrap();
    server.shutdown().await.unwrap();

    let database = std::fs::File::open(folder.path().join("data/member/snap/db")).unwrap();
    database.lock().unwrap();
    assert!(matches!(builder.start().await, Err(ServerError::DataDirInUse(_))));
}

#[tokio::test]
async fn restarts_with_authentication_enabled() {
    let folder = TempDir::new().unwrap();
    let builder = Server::builder().data_dir(folder.path().join("data")).flag("bcrypt-cost", 4);
    let server = builder.clone().start().await.unwrap();
    let client = server.client();
    client.user_add("root", "secret").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    server.shutdown().await.unwrap();

    let server = builder.clone().start().await.unwrap();
    assert_eq!(server.client().get("key").await.unwrap_err().known(), Some(EtcdError::UserEmpty));
    server.shutdown().await.unwrap();

    let server = builder.client_user("root", "secret").start().await.unwrap();
    assert_advertises_bound_urls(&server).await;
}

#[tokio::test]
async fn flags_configure_the_member() {
    let builder = Server::builder().flag("--name", "embedded");
    let server = builder.flag("listen-metrics-urls", "http://127.0.0.1:0").start().await.unwrap();
    assert_eq!(server.client().member_list().await.unwrap().members[0].name, "embedded");
    assert!(!oxetcd::fetch_metrics(&server.metrics_urls()[0], None).await.unwrap().is_empty());

    let unknown = Server::builder().flag("no-such-flag", 1).start().await;
    assert!(matches!(unknown, Err(ServerError::Config(_))), "{unknown:?}");
    let taken = Server::builder().flag("listen-peer-urls", &server.peer_urls()[0]).start().await;
    assert!(matches!(taken, Err(ServerError::Member(_))), "{taken:?}");
}

#[tokio::test]
async fn deepest_transaction_gets_its_response() {
    let server = Server::builder().start().await.unwrap();
    for innermost in [RequestOp::from(Put::new("key", "value")), Get::new("key").into()] {
        let nested = (0..127).fold(innermost, |inner, _| Txn::new().then(inner).into());
        let response = server.client().txn().then(nested).await.unwrap();
        let levels = std::iter::successors(Some(&response), |txn| txn.responses[0].as_txn());
        assert_eq!(levels.count(), 128);
    }
}

#[tokio::test]
async fn response_limit_rejects_only_larger_responses() {
    let server = Server::builder().start().await.unwrap();
    let limited = server.client().with_response_limit(100);
    limited.put("key", [0; 100]).await.unwrap();
    assert!(limited.get("key").await.unwrap_err().to_string().contains("too large"));
}
