//! `etcdctl` with `HTTPS_PROXY`.

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::Site;

const CONFIRMATION: &str = "HTTP/1.1 200 OK\r\n\r\n";

/// Reads from the member with and without TLS. The proxy sends `response` to each request, and
/// passes on data only if `forwards`.
fn assert_reads(site: &Site, response: &'static str, forwards: bool) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let proxy = format!("http://u:p@{}", listener.local_addr().unwrap());
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, response, forwards));
        }
    });
    for url in site.urls() {
        assert_eq!(site.read(&url, &proxy), Ok(()), "{response:?}");
    }
}

async fn serve(client: TcpStream, response: &str, forwards: bool) -> std::io::Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while client.read_line(&mut head).await? > "\r\n".len() {}
    assert!(head.contains(": Basic dTpw\r\n"), "{head}");
    let rest = head.strip_prefix("CONNECT dual.cluster.test:").unwrap();
    let port: u16 = rest.split(' ').next().unwrap().parse().unwrap();
    client.write_all(response.as_bytes()).await?;
    if !forwards {
        return std::future::pending().await;
    }
    let mut member = TcpStream::connect(("127.0.0.1", port)).await?;
    tokio::io::copy_bidirectional(&mut client, &mut member).await.map(drop)
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn proxy_is_the_only_way_to_the_member() {
    let site = Site::start();
    site.dns.clear();
    assert_reads(&site, CONFIRMATION, true);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn member_stays_reachable_if_the_tunnel_fails_or_hangs() {
    let site = Site::start();
    for response in ["HTTP/1.1 403 Forbidden\r\n\r\n", "", CONFIRMATION] {
        assert_reads(&site, response, false);
    }
}
