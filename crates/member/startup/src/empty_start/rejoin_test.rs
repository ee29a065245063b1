//! When a removed member may set its files aside.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use member_base::Options;
use proto::etcdserverpb::{self as pb, ResponseHeader};
use types::MemberId;

use super::{Call, CallError, Connection, Host, Joiner, Login, Settings};

const PEER_URL: &str = "http://own:2380";

/// The client URLs that respond, each with its cluster ID and its member ID.
struct Running(Vec<(&'static str, u64, u64)>);

impl Host for Running {
    fn read_credentials(&self) -> Result<(), String> {
        Ok(())
    }

    fn connect<'a>(&'a self, url: &'a str, _: Login) -> Call<'a, Box<dyn Connection>> {
        Box::pin(async move {
            let down =
                CallError { known: None, outage: None, text: String::new(), cause: String::new() };
            let &(_, cluster_id, member_id) = self.0.iter().find(|it| it.0 == url).ok_or(down)?;
            let header = Some(ResponseHeader { cluster_id, member_id, ..Default::default() });
            Ok(Box::new(Server { header }) as Box<dyn Connection>)
        })
    }

    fn sleep(&self, _: Duration) -> env::Task {
        Box::pin(async {})
    }

    fn random(&self) -> u64 {
        1
    }
}

/// Lists member 9 with the name and the peer URL of the removed member.
struct Server {
    header: Option<ResponseHeader>,
}

impl Connection for Server {
    fn status(&self) -> Call<'_, pb::StatusResponse> {
        let status = pb::StatusResponse { header: self.header, leader: 2, ..Default::default() };
        Box::pin(async { Ok(status) })
    }

    fn member_list(&self) -> Call<'_, pb::MemberListResponse> {
        let members = vec![pb::Member {
            id: 9,
            name: "own".to_owned(),
            peer_urls: vec![PEER_URL.to_owned()],
            client_urls: vec!["http://own:2379".to_owned()],
            is_learner: false,
        }];
        Box::pin(async { Ok(pb::MemberListResponse { header: self.header, members }) })
    }

    fn add(&self, _: Vec<String>, _: bool) -> Call<'_, pb::MemberAddResponse> {
        panic!("a removed member adds no member")
    }

    fn remove(&self, _: MemberId) -> Call<'_, ()> {
        panic!("a removed member removes no member")
    }

    fn promote(&self, _: MemberId) -> Call<'_, ()> {
        panic!("a removed member promotes no member")
    }
}

fn rejoins(running: Running) -> Result<bool, String> {
    let options = Options {
        name: "own".to_owned(),
        peer_urls: vec![PEER_URL.parse().unwrap()],
        paths: data_dir::Paths::new(Path::new("/data"), None),
        ..Options::default()
    };
    let settings = Settings {
        urls: membership::Url::parse_list("http://a:2379,http://b:2379").unwrap(),
        as_learner: false,
        has_store: false,
        restore: None,
        initial_cluster: None,
        probe_timeout: Duration::ZERO,
    };
    let disk = simenv::SimDisk::new();
    disk.put_dir(options.paths.member());
    let joiner = Joiner::new(settings, &options, Box::new(running), Arc::new(disk)).unwrap();
    joiner.rejoins(MemberId(1)).now_or_never().unwrap().map_err(|error| error.to_string())
}

#[test]
fn a_removed_member_rejoins_only_if_one_cluster_shows_a_stopped_successor() {
    let peer = ("http://a:2379", 1, 2);
    let successor = ("http://own:2379", 1, 9);
    let foreign = ("http://b:2379", 2, 3);
    assert_eq!(rejoins(Running(vec![peer])), Ok(true));
    assert_eq!(rejoins(Running(vec![peer, successor])), Ok(false));
    assert_eq!(rejoins(Running(vec![])), Ok(false));
    assert!(rejoins(Running(vec![peer, foreign])).unwrap_err().contains("different clusters"));
}
