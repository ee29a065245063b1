//! Tests the lookups against a table of records.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use env::SeededRng;

use crate::{Dns, Endpoint, Record, discover_endpoints, get_client, get_cluster};

/// Rows of service, target and port in the domain `test`. `hN.test` is `127.0.0.N`.
struct Table(Vec<(&'static str, &'static str, u16)>);

fn record(target: &str, port: u16, priority: u16, weight: u16) -> Record {
    Record { target: target.to_owned(), port, priority, weight }
}

impl Dns for Table {
    async fn srv(&self, name: &str) -> Result<Vec<Record>, String> {
        let rows = self.0.iter().filter(|row| name == format!("_{}._tcp.test", row.0));
        Ok(rows.map(|&(_, target, port)| record(target, port, 0, 0)).collect())
    }

    async fn resolve(&self, host: &str) -> Result<Vec<SocketAddr>, String> {
        let address = host.replace(".:", ":").replace(".test", "").replace('h', "127.0.0.");
        Ok(address.parse().into_iter().collect())
    }
}

async fn cluster(table: &Table, scheme: &str, own: &str) -> Result<Vec<(String, bool)>, String> {
    let peers = get_cluster(table, scheme, "test", "", &[own.to_owned()]).await;
    let peers = peers.map_err(|error| error.to_string())?;
    Ok(peers.into_iter().map(|peer| (peer.url, peer.is_local)).collect())
}

fn urls(endpoints: Vec<Endpoint>) -> Vec<String> {
    endpoints.into_iter().map(|endpoint| endpoint.url).collect()
}

#[tokio::test]
async fn the_local_member_is_recognized_by_address_and_unusable_records_are_skipped() {
    let targets = ["h1.test.", "h2.test.", "gone.test.", ".", "h3.test,a=b."];
    let table = Table(targets.map(|target| ("etcd-server", target, 7)).to_vec());
    let expected = [("http://h1.test:7".to_owned(), false), ("http://h2.test:7".to_owned(), true)];
    assert_eq!(cluster(&table, "http", "http://127.0.0.2:7").await.unwrap(), expected);
}

#[tokio::test]
async fn cluster_errors_name_the_cause() {
    let table = Table(vec![("etcd-server-ssl", "h1.test.", 7)]);
    assert_eq!(
        cluster(&table, "http", "http://h1.test:7").await.unwrap_err(),
        "error querying DNS SRV records for _etcd-server lookup _etcd-server._tcp.test: no such host"
    );
    let mismatch = cluster(&table, "https", "http://h1.test:7").await.unwrap_err();
    assert!(mismatch.ends_with("has scheme mismatch with expected peer http://h1.test:7"));
    let own = cluster(&table, "https", "https://gone.test:7").await.unwrap_err();
    assert_eq!(own, "lookup gone.test: no such host");
}

#[tokio::test]
async fn client_endpoints_are_selected_by_service_name_with_https_first() {
    let table = Table(vec![
        ("etcd-client-a", "h1.test.", 7),
        ("etcd-client-ssl-a", "h2.test.", 8),
        ("etcd-client", "h3.test.", 9),
    ]);
    let found = |name| get_client(&table, "test", name);
    assert_eq!(urls(found("a").await.unwrap()), ["https://h2.test.:8", "http://h1.test.:7"]);
    assert_eq!(urls(found("").await.unwrap()), ["http://h3.test.:9"]);
    assert_eq!(
        found("b").await.unwrap_err().to_string(),
        "dns lookup errors: lookup _etcd-client-ssl-b._tcp.test: no such host and lookup \
         _etcd-client-b._tcp.test: no such host"
    );
}

#[tokio::test]
async fn validation_keeps_only_reachable_https_endpoints() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    let table = Table(vec![
        ("etcd-client", "h1.test.", port),
        ("etcd-client-ssl", "h1.test.", port),
        ("etcd-client-ssl", "gone.test.", port),
    ]);
    let found = |insecure| discover_endpoints(&table, "test", "", insecure);
    assert_eq!(urls(found(false).await.unwrap()), [format!("https://h1.test.:{port}")]);
    assert_eq!(found(true).await.unwrap().len(), 3);
}

#[test]
fn records_are_ordered_by_priority_then_drawn_by_weight() {
    let mut rng = SeededRng::new(1);
    let mut heavy_first = 0;
    for _ in 0..1000 {
        let rows = [("backup", 2, 50), ("zero", 1, 0), ("light", 1, 1), ("heavy", 1, 9)];
        let mut records =
            rows.map(|(target, priority, weight)| record(target, 1, priority, weight));
        crate::dns::order(&mut records, &mut rng);
        assert_eq!([&records[2].target, &records[3].target], ["zero", "backup"]);
        heavy_first += u32::from(records[0].target == "heavy");
    }
    assert!((850..950).contains(&heavy_first), "{heavy_first}");
}
