//! A proxy for `HTTPS_PROXY`.

use std::process::Stdio;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness::poll::DEADLINE;
use harness::{Background, Port};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::site::{CLIENT_PORT, Site, address};
use super::subject::succeed;
use super::{Case, Fault};

const CONFIRMATION: &str = "HTTP/1.1 200 OK\r\n\r\n";

pub fn working(site: &Site) -> String {
    start(site, CONFIRMATION, true)
}

/// Returns the URL of a proxy that sends `response` to each request, and passes on data only if
/// `forwards`.
fn start(Site { runtime, .. }: &Site, response: &'static str, forwards: bool) -> String {
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let proxy = format!("http://u:p@{}", listener.local_addr().unwrap());
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, response, forwards));
        }
    });
    proxy
}

async fn serve(client: TcpStream, response: &str, forwards: bool) -> std::io::Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while client.read_line(&mut head).await? > "\r\n".len() {}
    assert!(head.contains(": Basic dTpw\r\n"), "{head}");
    let (_, rest) = head.split_once("CONNECT m").unwrap();
    let number: usize = rest[..1].parse().unwrap();
    client.write_all(response.as_bytes()).await?;
    if !forwards {
        return std::future::pending().await;
    }
    let mut member = TcpStream::connect((address(number - 1), CLIENT_PORT)).await?;
    tokio::io::copy_bidirectional(&mut client, &mut member).await.map(drop)
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn member_stays_reachable_if_the_tunnel_fails_or_hangs() {
    e2e::in_parallel(&[false, true], 2, |&has_tls| {
        // This fault leaves the site as it is.
        let mut site = Site::start(Case { has_tls, ..Case::new(Fault::HalfClose, &[]) });
        for response in ["HTTP/1.1 403 Forbidden\r\n\r\n", "", CONFIRMATION] {
            site.https_proxy = start(&site, response, false);
            succeed(&site, &site.etcdctl, "get k").expect(response);
        }
    });
}

#[tokio::test]
async fn proxy_url_may_have_an_at_sign_in_its_credentials_and_either_scheme() {
    let closed = Port::take().unwrap();
    // Only the resolver knows this short form, so it is not exempt from the proxy.
    let endpoint = format!("127.1:{}", closed.number());
    for (prefix, login) in [
        ("http://me:pa@ss", "me:pa@ss"),
        ("http://me@corp.test:pass", "me@corp.test:pass"),
        ("me@corp.test:p%40a@ss", "me@corp.test:p@a@ss"),
        ("https://me:pass", "me:pass"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut command = harness::etcdctl_at(&endpoint);
        command.args(["get", "k"]);
        harness::clear_env(&mut command).stderr(Stdio::null());
        command.env("HTTPS_PROXY", format!("{prefix}@{}", listener.local_addr().unwrap()));
        let _etcdctl = Background(command.spawn().unwrap());

        let accepted = tokio::time::timeout(DEADLINE, listener.accept()).await;
        let mut client = BufReader::new(accepted.expect(prefix).unwrap().0);
        let mut head = String::new();
        while client.read_line(&mut head).await.unwrap() > "\r\n".len() {}

        assert!(head.starts_with(&format!("CONNECT {endpoint} ")), "{prefix}: {head}");
        let credentials = format!(": Basic {}\r\n", BASE64_STANDARD.encode(login));
        assert!(head.contains(&credentials), "{prefix}: {head}");
    }
}
