//! `--grpc-keepalive-min-time`: the same pings close a connection in oxetcd and in Go etcd.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Ping, PingPong, Reason, RecvStream, SendStream};
use harness::Port;
use prost::Message;
use proto::etcdserverpb::LeaseKeepAliveRequest;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use e2e::bad_input::raw::frame;
use e2e::{Member, server_under_test};

const MIN_TIME: Duration = Duration::from_millis(100);
/// Twice the pings that close a connection if they come too soon.
const PINGS: usize = 8;

struct Client {
    sender: SendRequest<Bytes>,
    pings: PingPong,
    connection: JoinHandle<Result<(), h2::Error>>,
    call: Option<(SendStream<Bytes>, RecvStream)>,
}

impl Client {
    async fn connect(port: u16, tls: Option<&tls::Connector>) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let stream: Box<dyn peer::Io> = match tls {
            Some(tls) => Box::new(Box::pin(tls.connect("127.0.0.1", stream)).await.unwrap()),
            None => Box::new(stream),
        };
        let (sender, mut connection) = h2::client::handshake(stream).await.unwrap();
        let pings = connection.ping_pong().unwrap();
        Self { sender, pings, connection: tokio::spawn(connection), call: None }
    }

    /// Renews a lease on a stream that stays open, and waits for the response.
    async fn renew(&mut self) {
        let renewal = frame(0, &LeaseKeepAliveRequest { id: 1 }.encode_to_vec());
        if let Some((requests, _)) = &mut self.call {
            requests.send_data(renewal, false).unwrap();
        } else {
            let request = http::Request::post("http://localhost/etcdserverpb.Lease/LeaseKeepAlive");
            let request = request.header("content-type", "application/grpc").body(()).unwrap();
            let (response, mut requests) = self.sender.send_request(request, false).unwrap();
            requests.send_data(renewal, false).unwrap();
            self.call = Some((requests, response.await.unwrap().into_body()));
        }
        self.call.as_mut().unwrap().1.data().await.unwrap().unwrap();
    }

    /// Whether the server still responds after [`PINGS`] pings. If not, it must have said why.
    async fn survives_pings(mut self, pause: Duration) -> bool {
        for _ in 0..PINGS {
            // The pause is the input of this test.
            tokio::time::sleep(pause).await;
            if self.pings.ping(Ping::opaque()).await.is_err() {
                let error = self.connection.await.unwrap().unwrap_err();
                assert_eq!(error.reason(), Some(Reason::ENHANCE_YOUR_CALM), "{error}");
                assert!(error.to_string().contains("too_many_pings"), "{error}");
                return false;
            }
        }
        true
    }
}

fn servers() -> [PathBuf; 2] {
    [server_under_test(), harness::reference().unwrap().program("etcd")]
}

#[tokio::test]
async fn only_pings_that_break_the_policy_close_the_connection() {
    for program in servers() {
        let flag = format!("--grpc-keepalive-min-time={MIN_TIME:?}");
        let member = Member::started("pings", program.clone(), &[&flag]);
        let connect = || Client::connect(member.client_port(), None);
        let with_call = async || {
            let mut client = connect().await;
            client.renew().await;
            client
        };
        let after_call = async {
            let mut client = with_call().await;
            client.call = None;
            client.survives_pings(MIN_TIME).await
        };
        let survived = tokio::join!(
            async { with_call().await.survives_pings(MIN_TIME).await },
            async { connect().await.survives_pings(MIN_TIME).await },
            after_call,
        );
        assert_eq!(survived, (true, false, false), "{program:?}");

        // grpc-go estimates the bandwidth with a ping after each response.
        let mut client = connect().await;
        for _ in 0..PINGS {
            client.renew().await;
            client.pings.ping(Ping::opaque()).await.unwrap();
        }
    }
}

/// In Go, `net/http` serves a TLS listener that gRPC shares with HTTP, and it allows all pings.
#[tokio::test]
async fn tls_connections_have_a_policy_only_on_a_listener_for_grpc_alone() {
    let options = tls::Options { insecure_skip_verify: true, ..tls::Options::default() };
    let clock = std::sync::Arc::new(env::RealClock::new());
    let context = tls::Context::load(options, std::sync::Arc::new(env::RealDisk), clock).unwrap();
    let tls = tls::Connector::new(&context, tls::Protocol::Http2);
    for (program, is_split) in servers().iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut member = Member::new("pings", program.clone(), &["--auto-tls"]);
        let [secure, http, metrics] = [(); 3].map(|()| Port::take().unwrap());
        let (plain, secure) = (member.client_port(), secure.number());
        let arguments = &mut member.options.arguments;
        arguments.extend([
            format!("--listen-client-urls=https://127.0.0.1:{secure},http://127.0.0.1:{plain}"),
            format!("--listen-metrics-urls={}", metrics.url()),
        ]);
        arguments.extend(is_split.then(|| format!("--listen-client-http-urls={}", http.url())));
        member.start();
        for (port, tls) in [(plain, None), (secure, Some(&tls))] {
            let mut client = Client::connect(port, tls).await;
            client.renew().await;
            let is_exempt = tls.is_some() && !is_split;
            let survived = client.survives_pings(Duration::ZERO).await;
            assert_eq!(survived, is_exempt, "{program:?}, split {is_split}, TLS {}", tls.is_some());
        }
    }
}
