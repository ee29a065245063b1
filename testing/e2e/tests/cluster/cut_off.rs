//! A member without a leader sends its clients on, and without a quorum they still wait.

use std::sync::Arc;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, EtcdError, Keys, Options};
use e2e::clusters::wait_for_leader;
use e2e::gateway_client::{enable_auth, metric, root_token, wait_for_metric};
use e2e::{Process, dial_options, runtime, server_under_test};
use harness::{Cluster, ClusterOptions, Namespaces, Network, Port, poll};
use proto::error::{CUT_OFF, REPEATS_KEY};
use proto::etcdserverpb::{PutRequest, RangeRequest};
use tonic::Request;

const REFUSALS: &str = "oxetcd_cut_off_refusals_total";
const PENDING_PROPOSALS: &str = "etcd_server_proposals_pending";
const REQUESTS: &str = "etcd_server_request_duration_seconds_count";
const FAILED_READS: &str = "etcd_server_read_indexes_failed_total";

fn start(network: Network, election_ms: u32) -> Cluster {
    e2e::require_oxetcd("Go's members refuse nothing");
    let programs = vec![server_under_test(); 3];
    let arguments = vec![format!("--election-timeout={election_ms}"), "--bcrypt-cost=4".to_owned()];
    Cluster::started(&ClusterOptions { programs, arguments, network }).unwrap()
}

/// The calling thread enters the network.
fn start_in_namespaces(election_ms: u32) -> (Cluster, Arc<Namespaces>) {
    let network = Arc::new(Namespaces::new(3).unwrap());
    network.enter().unwrap();
    (start(Network::Namespaces(Arc::clone(&network)), election_ms), network)
}

/// oxetcd's gRPC proxy, and its address.
fn start_proxy(cluster: &Cluster) -> (Process, Port, String) {
    let port = Port::take().unwrap();
    let (endpoints, listen) =
        (cluster.endpoints().join(","), format!("127.0.0.1:{}", port.number()));
    let line = format!("grpc-proxy start --endpoints={endpoints} --listen-addr={listen}");
    let proxy = Process::spawn(&server_under_test(), cluster.folder(), "proxy", &line);
    poll::until("the proxy listens", || std::net::TcpStream::connect(&listen));
    (proxy, port, listen)
}

fn with_metadata<T>(message: T, keys: &[&'static str]) -> Request<T> {
    let mut request = Request::new(message);
    for key in keys {
        request.metadata_mut().insert(*key, "true".parse().unwrap());
    }
    request
}

#[test]
fn only_calls_that_need_a_leader_and_are_repeated_are_refused() {
    let (cluster, runtime) = (start(Network::Loopback, 500), runtime());
    let leader = runtime.block_on(wait_for_leader(&cluster));
    let [follower, other] = [1, 2].map(|step| &cluster.members()[(leader + step) % 3]);
    let (leader, endpoint) = (&cluster.members()[leader], follower.endpoint());
    let channel = runtime.block_on(client::connect(&endpoint, &dial_options())).unwrap();

    let put = |key: &'static str, metadata| {
        let request = with_metadata(PutRequest { key: key.into(), ..Default::default() }, metadata);
        let mut kv = KvClient::new(channel.clone());
        async move { kv.put(request).await.map(drop).map_err(|it| it.message().to_owned()) }
    };
    let get = |serializable, metadata| {
        let range = RangeRequest { key: "k".into(), serializable, ..Default::default() };
        let (mut kv, request) = (KvClient::new(channel.clone()), with_metadata(range, metadata));
        async move { kv.range(request).await.map(drop).map_err(|it| it.message().to_owned()) }
    };
    let refused = Err(CUT_OFF.to_owned());
    runtime.block_on(get(false, &[])).unwrap();
    assert_eq!(metric(&endpoint, REFUSALS), 0.0);

    leader.pause().unwrap();
    other.pause().unwrap();
    wait_for_metric(&endpoint, "etcd_server_has_leader", 0.0);
    let unannounced = runtime.spawn(get(false, &[]));
    assert_eq!(runtime.block_on(get(false, &[REPEATS_KEY])), refused);

    assert_eq!(runtime.block_on(put("refused", &[REPEATS_KEY])), refused);
    assert_eq!(runtime.block_on(get(true, &[REPEATS_KEY])), Ok(()));
    let no_leader = Err(EtcdError::NoLeader.text().to_owned());
    assert_eq!(runtime.block_on(put("refused", &[REPEATS_KEY, "hasleader"])), no_leader);

    let waiting = runtime.spawn(put("waits", &[]));
    wait_for_metric(&endpoint, PENDING_PROPOSALS, 1.0);
    assert_eq!(metric(&endpoint, REFUSALS), 2.0);

    leader.resume().unwrap();
    other.resume().unwrap();
    runtime.block_on(async {
        assert_ne!(unannounced.await.unwrap(), refused);
        assert_ne!(waiting.await.unwrap(), refused);
        let client = Client::connect([endpoint]).options(dial_options()).await.unwrap();
        assert!(client.get("refused").await.unwrap().kvs.is_empty());
    });
    let is_warning = |line: &&harness::LogLine| format!("{line:?}").contains("may be cut off");
    assert!(follower.log().iter().filter(is_warning).count() == 1);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn clients_and_proxies_leave_a_member_that_is_cut_off() {
    // The other two members must keep their leader on a busy machine.
    let (cluster, network) = start_in_namespaces(2500);
    let (endpoints, runtime) = (cluster.endpoints(), runtime());
    let (_proxy, _port, proxy) = start_proxy(&cluster);

    let away = runtime.block_on(wait_for_leader(&cluster));
    let others = [(away + 1) % 3, (away + 2) % 3];
    let [lost, kept, _] = [away, others[0], others[1]].map(|it| endpoints[it].clone());
    enable_auth(&lost, "pw");
    network.cuts().separate(&[away], &others).unwrap();
    wait_for_metric(&lost, "etcd_server_has_leader", 0.0);

    // The member that is cut off has never seen this token.
    let login = async || Client::connect([&kept]).user("root", "pw").await;
    let healthy = runtime.block_on(poll::until_async("the others have a leader", login));
    let options = Options { token: Some(root_token(&kept, "pw")), ..dial_options() };

    let builders = [
        Client::connect(endpoints.clone()).options(dial_options()).user("root", "pw"),
        Client::connect([&lost, &kept]).sticky().options(dial_options()).user("root", "pw"),
        Client::connect([&lost, &kept]).sticky().options(options.clone()),
        Client::connect([proxy]).options(options),
    ];
    let mut written = 0;
    for (number, builder) in builders.into_iter().enumerate() {
        let before = metric(&lost, REFUSALS);
        let client = runtime.block_on(builder.into_future()).unwrap();
        let mut rounds = 0;
        poll::until(&format!("client {number} is sent on"), || {
            let key = format!("{number}/{rounds}");
            runtime.block_on(async {
                client.get(format!("{key}/local")).serializable().await.unwrap();
                client.put(key.clone(), "v").await.unwrap();
                assert_eq!(client.get(key.clone()).await.unwrap().kvs.len(), 1);
            });
            rounds += 1;
            rounds >= 6 && metric(&lost, REFUSALS) > before
        });
        written += rounds;
    }

    let before = metric(&lost, REFUSALS);
    poll::until("Go's client is sent on", || {
        let mut put = harness::go_etcdctl_at(&endpoints.join(","));
        harness::succeed(put.args(["--user=root:pw", "put", &format!("go/{written}"), "v"]));
        written += 1;
        metric(&lost, REFUSALS) >= before + 3.0
    });

    // No call has waited there for its timeout.
    for kind in ["Put", "Range"] {
        let labels = format!(r#"{{success="false",type="{kind}"}}"#);
        assert_eq!(metric(&lost, &format!("{REQUESTS}{labels}")), 0.0, "{kind}");
    }
    network.cuts().clear().unwrap();
    let kvs = runtime.block_on(healthy.get(Keys::all()).into_future()).unwrap().kvs;
    assert_eq!(Vec::from_iter(kvs.iter().map(|kv| kv.version)), vec![1; written]);
}

/// Go's client gives up after 100 attempts, so its calls must stop being refused.
#[test]
#[ignore = "needs root, for network namespaces"]
fn calls_wait_for_a_lost_quorum() {
    let (cluster, network) = start_in_namespaces(500);
    let (endpoints, runtime) = (cluster.endpoints(), runtime());
    let (_proxy, _port, proxy) = start_proxy(&cluster);
    let total = |name| endpoints.iter().map(|it| metric(it, name)).sum::<f64>();

    network.cuts().set(&[(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)]).unwrap();
    endpoints.iter().for_each(|it| wait_for_metric(it, "etcd_server_has_leader", 0.0));

    let spawn_go = |endpoints: &str, arguments: &[&str]| {
        let mut etcdctl = harness::go_etcdctl_at(endpoints);
        etcdctl.arg("--command-timeout=90s").args(arguments);
        std::thread::spawn(move || harness::finish(etcdctl).into_result())
    };
    let all = endpoints.join(",");
    let puts =
        [spawn_go(&endpoints[0], &["put", "one", "v"]), spawn_go(&all, &["put", "all", "v"])];
    let get = spawn_go(&all, &["get", "k"]);

    // A proposal is pending once its call is no longer refused.
    poll::until("both puts wait", || total(PENDING_PROPOSALS) >= 2.0);
    assert!(total(REFUSALS) >= 2.0);

    // oxetcd's client and proxy wait for the request timeout.
    let put = async |endpoints: Vec<String>| {
        let error = Client::connect(endpoints)
            .options(dial_options())
            .await
            .unwrap()
            .put("own", "v")
            .await
            .unwrap_err();
        assert!(matches!(error, client::Error::Deadline), "{error}");
    };
    runtime.block_on(async { tokio::join!(put(endpoints.clone()), put(vec![proxy])) });
    poll::until("the get has timed out once", || total(FAILED_READS) >= 1.0);

    network.cuts().clear().unwrap();
    get.join().unwrap().unwrap();
    for error in puts.into_iter().filter_map(|put| put.join().unwrap().err()) {
        // Raft may accept a put just before its timeout, or lose it in a second election.
        assert!(error.trim_end().lines().last().unwrap().contains("request timed out"), "{error}");
    }

    let read =
        async { Client::connect(endpoints).options(dial_options()).await?.get(Keys::all()).await };
    let kvs = runtime.block_on(read).unwrap().kvs;
    assert!(kvs.iter().all(|kv| kv.version == 1 && kv.key != "own"), "{kvs:?}");
}
