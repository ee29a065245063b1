//! Calls that share a connection: deadlines, credentials, unread streams and unusual heads.

use bytes::Bytes;
use e2e::bad_input::raw::{Raw, frame, open, send};
use e2e::gateway_client::{self, wait_for_metric};
use e2e::shapes::grpc::Call;
use e2e::{Member, server_under_test};
use harness::poll::{self, DEADLINE};
use prost::Message;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest,
    SnapshotRequest,
};
use proto::v3lockpb::LockRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

async fn with_member(test: impl AsyncFnOnce(&Member)) {
    let member = Member::started("calls", server_under_test(), &["--bcrypt-cost=4"]);
    let test = tokio::time::timeout(DEADLINE, Box::pin(test(&member)));
    test.await.expect("the test finishes in time");
}

#[tokio::test]
async fn the_server_ends_a_call_at_its_deadline_and_cancels_its_work() {
    with_member(async |member| {
        let mut api = member.api().await;
        let lock = |lease| {
            let request = LockRequest { name: "lock".into(), lease };
            Raw::call("/v3lockpb.Lock/Lock", &request.encode_to_vec())
        };
        for id in [1, 2] {
            api.lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.unwrap();
        }
        assert_eq!(send(&member.endpoint(), &lock(1)).await, "0: ");
        let late = send(&member.endpoint(), &lock(2).header("grpc-timeout", b"200m")).await;
        assert_eq!(late, "4: context deadline exceeded");
        let is_removed = async || api.all_at(0).await.unwrap().count == 1;
        poll::until_async("the waiter's key is removed", is_removed).await;
        let series = r#"grpc_server_handled_total{grpc_code="DeadlineExceeded",grpc_method="Lock""#;
        wait_for_metric(member, series, 1.0);
    })
    .await;
}

#[test]
fn streams_finish_at_their_deadline_but_a_unary_download_does_not() {
    const TIMEOUT: &[(&str, &str)] = &[("grpc-timeout", "1S")];
    const EXPIRED: &str = r#"grpc-status="4" grpc-message="context deadline exceeded""#;
    e2e::require_oxetcd("newer releases of Go etcd may reset the stream instead");
    let member = Member::started("deadlines", server_under_test(), &[]);
    let endpoint = &member.endpoint();
    for key in ["1", "2"] {
        gateway_client::put(&member, key, &"v".repeat(1_000_000));
    }
    let unread = |path, request: &[u8]| {
        let mut call = Call::open_without_window(endpoint, path, TIMEOUT);
        call.send_last(&frame(0, request));
        call
    };

    // On a busy machine, the deadline may pass before the response begins.
    let list = RangeRequest { key: "1".into(), range_end: "3".into(), ..<_>::default() };
    let mut download = poll::until("a download begins", || {
        let headers = [TIMEOUT[0], ("user-agent", "tonic/0.14")];
        let mut call = Call::open_without_window(endpoint, "/etcdserverpb.KV/Range", &headers);
        call.send_last(&frame(0, &list.encode_to_vec()));
        poll::until("the server responds", || !call.shape().is_empty());
        call.shape().starts_with("headers").then_some(call)
    });
    let mut snapshot = unread("/etcdserverpb.Maintenance/Snapshot", &[]);
    let mut observer = unread("/v3electionpb.Election/Observe", &[]);
    let mut watch = Call::open(endpoint, "/etcdserverpb.Watch/Watch", TIMEOUT);
    let mut renewals = Call::open(endpoint, "/etcdserverpb.Lease/LeaseKeepAlive", TIMEOUT);
    renewals.send(&[LeaseKeepAliveRequest { id: 7 }]);

    for call in [&mut renewals, &mut watch, &mut observer] {
        let shape = call.read_to_end().shape();
        assert!(shape.ends_with(EXPIRED), "{shape}");
    }
    let expired =
        r#"grpc_server_handled_total{grpc_code="DeadlineExceeded",grpc_method="Snapshot""#;
    wait_for_metric(&member, expired, 1.0);
    let shape = snapshot.open_window().read_to_end().shape();
    assert!(shape.ends_with(EXPIRED), "{shape}");
    let shape = download.open_window().read_to_end().shape();
    assert!(shape.ends_with(r#"grpc-status="0" grpc-message="""#), "{shape}");
}

#[tokio::test]
async fn each_call_on_a_connection_has_its_own_token() {
    with_member(async |member| {
        let mut api = member.api().await;
        let (name, password) = ("root".to_owned(), "secret".to_owned());
        let login = AuthenticateRequest { name: name.clone(), password: password.clone() };
        let role = AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() };
        api.auth.user_add(AuthUserAddRequest { name, password, ..<_>::default() }).await.unwrap();
        api.auth.user_grant_role(role).await.unwrap();
        api.auth.auth_enable(AuthEnableRequest {}).await.unwrap();
        let valid = api.auth.authenticate(login).await.unwrap().into_inner().token;
        for (token, expected) in [
            (Some(&*valid), Code::Ok),
            (None, Code::InvalidArgument),
            (Some(&valid), Code::Ok),
            (Some("wrong.1"), Code::Unauthenticated),
            (Some(&valid), Code::Ok),
        ] {
            let mut range = tonic::Request::new(RangeRequest { key: "k".into(), ..<_>::default() });
            if let Some(token) = token {
                range.metadata_mut().insert("token", token.parse().unwrap());
            }
            let code = api.kv.range(range).await.map_or_else(|status| status.code(), |_| Code::Ok);
            assert_eq!(code, expected, "{token:?}");
        }
    })
    .await;
}

fn call(path: &str) -> http::Request<()> {
    let request = http::Request::post(format!("http://localhost/etcdserverpb.{path}"));
    request.header("content-type", "application/grpc").body(()).unwrap()
}

#[tokio::test]
async fn keep_alives_get_responses_in_order_and_an_error_comes_last() {
    // Several batches.
    const REQUESTS: i64 = 3000;
    with_member(async |member| {
        let renewal = |id| frame(0, &LeaseKeepAliveRequest { id }.encode_to_vec());
        let requests: Vec<Bytes> = (0..REQUESTS).map(renewal).chain([frame(0, b"\xff")]).collect();
        let mut client = open(&member.endpoint()).await.unwrap();
        let (response, mut body) =
            client.send_request(call("Lease/LeaseKeepAlive"), false).unwrap();
        body.send_data(requests.concat().into(), false).unwrap();
        let (mut responses, mut received) = (response.await.unwrap().into_body(), Vec::new());
        while let Some(data) = responses.data().await {
            let data = data.unwrap();
            responses.flow_control().release_capacity(data.len()).unwrap();
            received.extend_from_slice(&data);
        }
        let (mut rest, mut ids) = (&received[..], Vec::new());
        while let [0, 0, 0, 0, len, after @ ..] = rest {
            let (message, next) = after.split_at(usize::from(*len));
            ids.push(LeaseKeepAliveResponse::decode(message).unwrap().id);
            rest = next;
        }
        assert!(ids.into_iter().eq(0..REQUESTS));
        assert_eq!(responses.trailers().await.unwrap().unwrap()["grpc-status"], "13");
    })
    .await;
}

#[tokio::test]
async fn an_unread_stream_does_not_delay_other_calls_on_its_connection() {
    with_member(async |member| {
        member.api().await.put(b"large", &vec![b'v'; 1 << 20]).await.unwrap();
        let stream = TcpStream::connect(member.endpoint()).await.unwrap();
        let mut builder = h2::client::Builder::new();
        let handshake = builder.initial_connection_window_size(1 << 30).handshake(stream);
        let (client, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        let start = async |path, message: Vec<u8>| {
            let mut client = client.clone().ready().await.unwrap();
            let (response, mut body) = client.send_request(call(path), false).unwrap();
            body.send_data(frame(0, &message), true).unwrap();
            response.await.unwrap().into_body()
        };
        let range = |key: &'static str| RangeRequest { key: key.into(), ..<_>::default() };
        let mut snapshot = start("Maintenance/Snapshot", SnapshotRequest {}.encode_to_vec()).await;
        snapshot.data().await.unwrap().unwrap();
        let _large = start("KV/Range", range("large").encode_to_vec()).await;
        let mut small = start("KV/Range", range("small").encode_to_vec()).await;
        small.data().await.unwrap().unwrap();
        assert_eq!(small.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    })
    .await;
}

/// Python's grpcio sends such an authority over a unix socket. h2 cannot send it.
#[tokio::test]
async fn an_escaped_path_is_accepted_as_the_authority() {
    const DATA: u8 = 0;
    const RST_STREAM: u8 = 3;
    with_member(async |member| {
        let mut stream = TcpStream::connect(member.endpoint()).await.unwrap();
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        for (id, method, path, content_type, expected) in [
            (1, "POST", "/grpc.health.v1.Health/Check", "application/grpc", "\0\0\0\0\x02\x08\x01"),
            (3, "GET", "/health", "text/plain", r#"{"health":"true""#),
        ] {
            let fields = [
                (":method", method),
                (":scheme", "http"),
                (":path", path),
                (":authority", "tmp%2Fetcd.sock"),
                ("content-type", content_type),
            ];
            let literal = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
            let block =
                fields.map(|(name, value)| [vec![0], literal(name), literal(value)].concat());
            let block = block.concat();
            let headers = [&[0, 0, block.len() as u8, 1, 4, 0, 0, 0, id][..], &block].concat();
            let data = [0, 0, 5, DATA, 1, 0, 0, 0, id, 0, 0, 0, 0, 0];
            stream.write_all(&[&headers[..], &data].concat()).await.unwrap();
            let payload = loop {
                let mut head = [0; 9];
                stream.read_exact(&mut head).await.unwrap();
                let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
                stream.read_exact(&mut payload).await.unwrap();
                assert_ne!(head[3], RST_STREAM, "{path}");
                if head[3] == DATA {
                    break payload;
                }
            };
            assert!(payload.starts_with(expected.as_bytes()), "{path}: {payload:?}");
        }
    })
    .await;
}
