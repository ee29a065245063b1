//! Renders every page from sample data in which each untrusted field contains markup.

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use proto::authpb;
use proto::etcdserverpb::{HashKvResponse, Member, ResponseHeader, StatusResponse};
use proto::mvccpb::KeyValue;
use proto::oxetcd::v1::{self, ActivityResponse, ReportResponse};
use service::{Caller, Child, Children, Error, KeyHistory, KeyRevision, Remote, Sample, User};

use crate::{Console, Lease, Outage, Source, Unconnected};

const MARKUP: &str = "\"><img src=x>\u{202e}";
const NOW_MS: i64 = 1_800_000_000_000;

struct Samples;

impl Source for Samples {
    fn outage(&self) -> Option<Outage> {
        Some(Outage::NoLeader(vec![Unconnected { id: 3, name: MARKUP.into() }]))
    }

    async fn try_read(&self) -> Result<(), Error> {
        Ok(())
    }

    async fn self_check(&self, _: &Caller) -> Result<v1::SelfCheckResponse, Error> {
        let mut check = v1::SelfCheckResponse::default();
        let file = MARKUP.to_owned();
        let reason = MARKUP.to_owned();
        check.tls_defects.push(v1::TlsDefect { file, reason, fails_handshakes: false });
        check.data_dir = MARKUP.into();
        check.force_new_cluster = true;
        let backup = check.backup.insert(v1::Backup::default());
        backup.url = MARKUP.into();
        backup.timeline = MARKUP.into();
        backup.error = MARKUP.into();
        backup.revision = 7;
        backup.age_ms = 3000;
        check.trial.get_or_insert_default().build = MARKUP.into();
        Ok(check)
    }

    async fn authors(&self, _: &Caller, revisions: Vec<i64>) -> Result<v1::AuthorsResponse, Error> {
        let author = v1::Author {
            user: MARKUP.into(),
            address: MARKUP.into(),
            time: MARKUP.into(),
            revision: revisions[0],
            ..Default::default()
        };
        Ok(v1::AuthorsResponse { header: None, enabled: true, authors: vec![author] })
    }

    async fn login(&self, _: &Caller, _: String, _: String) -> Result<String, Error> {
        Err(proto::error::Error::AuthFailed.into())
    }

    async fn user(&self, _: &Caller) -> Result<User, Error> {
        Ok(User { name: Some(MARKUP.into()), is_root: true })
    }

    async fn report(&self, _: &Caller) -> Result<ReportResponse, Error> {
        let db_size = 600_000_000;
        let db_size_in_use = 400_000_000;
        let db_size_quota = 1 << 31;
        let sizes = StatusResponse { db_size, db_size_in_use, db_size_quota, ..Default::default() };
        let peer =
            |id| v1::Peer { id, connected: id == 2, version: MARKUP.into(), ..Default::default() };
        let event = |kind| v1::Event { time_unix_ms: NOW_MS - 90_000, kind, text: MARKUP.into() };
        Ok(ReportResponse {
            header: Some(ResponseHeader { member_id: 1, ..Default::default() }),
            status: Some(StatusResponse { leader: 1, ..sizes }),
            members: [1, 2, 3]
                .map(|id| Member {
                    id,
                    name: MARKUP.into(),
                    client_urls: vec![MARKUP.into()],
                    ..Default::default()
                })
                .into(),
            peers: [2, 3].map(peer).into(),
            events: (0..6).map(event).collect(),
            now_unix_ms: NOW_MS,
            ..Default::default()
        })
    }

    async fn members(&self, caller: &Caller) -> Result<Vec<Member>, Error> {
        Ok(self.report(caller).await?.members)
    }

    /// An invalid endpoint, so nothing is dialed and the reason has markup.
    fn client_urls(&self, _: &Caller, _: &Member) -> Vec<String> {
        vec![MARKUP.into()]
    }

    fn tls(&self) -> Option<&client::Tls> {
        None
    }

    async fn status(&self, caller: &Caller) -> Result<StatusResponse, Error> {
        Ok(StatusResponse { header: self.report(caller).await?.header, ..Default::default() })
    }

    async fn hash(&self, _: &Caller, _: i64) -> Result<HashKvResponse, Error> {
        Ok(HashKvResponse::default())
    }

    async fn leases(&self, by: &Caller, _: i64, _: usize) -> Result<(usize, Vec<Lease>), Error> {
        Ok((2000, Vec::from_iter(self.lease(by, -1, Bytes::new(), 1).await?)))
    }

    async fn lease(&self, _: &Caller, id: i64, _: Bytes, n: usize) -> Result<Option<Lease>, Error> {
        Ok(Some(Lease { id, granted_ttl: 60, key_count: 300, keys: vec![MARKUP.into(); n] }))
    }

    async fn remaining(&self, _: &Caller, _: i64) -> Result<i64, Error> {
        Err(proto::error::Error::NoLeader.into())
    }

    async fn accounts(&self, _: &Caller) -> Result<(Vec<authpb::User>, Vec<authpb::Role>), Error> {
        let name = Bytes::from(MARKUP);
        let roles = vec![MARKUP.to_owned(); 31];
        let range = authpb::Permission { perm_type: 0, key: name.clone(), range_end: name.clone() };
        let role = authpb::Role { name: name.clone(), key_permission: vec![range] };
        Ok((vec![authpb::User { name, roles, ..Default::default() }], vec![role; 51]))
    }

    async fn samples(&self, _: &Caller) -> Result<Vec<Sample>, Error> {
        let sample = |age: i64| Sample {
            time_unix_ms: NOW_MS - age * 5000,
            writes_per_second: (age % 90) as f64,
            ..Default::default()
        };
        Ok((0..720).rev().map(sample).collect())
    }

    async fn activity(&self, _: &Caller, _: u32) -> Result<ActivityResponse, Error> {
        let client = MARKUP.to_owned();
        let user = MARKUP.to_owned();
        let key = Bytes::from(MARKUP);
        let total = Some(v1::ActivityCounts { requests: 12_340, ..Default::default() });
        let row = v1::ActivityRow { client, user, prefix: key.clone(), counts: total };
        let slow = v1::SlowRequest { user: MARKUP.into(), key: key.clone(), ..Default::default() };
        let watcher = v1::LaggingWatcher { user: MARKUP.into(), key, ..Default::default() };
        Ok(ActivityResponse {
            window_nanos: 10_000_000_000,
            total,
            clients: vec![row.clone()],
            users: vec![row.clone()],
            prefixes: vec![row],
            slow_requests: vec![slow],
            lagging_watchers: vec![watcher],
            ..Default::default()
        })
    }

    async fn activity_details(
        &self,
        caller: &Caller,
        limit: u32,
    ) -> Result<v1::ActivityDetailsResponse, Error> {
        let row = v1::WatchClient {
            user: MARKUP.into(),
            sample_key: MARKUP.into(),
            watchers: 50_000,
            ..Default::default()
        };
        let hosts = self.activity(caller, limit).await?.clients;
        Ok(v1::ActivityDetailsResponse { hosts, watch_clients: vec![row], ..Default::default() })
    }

    async fn children(
        &self,
        _: &Caller,
        prefix: Bytes,
        _: Bytes,
        _: usize,
    ) -> Result<Children, Error> {
        if prefix == "gone/" {
            let deleted = vec![([b"gone/", MARKUP.as_bytes()].concat().into(), 77)];
            return Ok(Children { deleted, ..Children::default() });
        }

        let child = |is_prefix: bool| Child {
            path: MARKUP.into(),
            is_prefix,
            keys: 1,
            bytes: 900,
            estimate: is_prefix.then_some(9000),
        };
        let children = [true, false].map(child).into();
        let next = Some(MARKUP.into());
        Ok(Children { children, deleted: Vec::new(), next, keys: 1_000_000, revision: 3 })
    }

    async fn history(&self, _: &Caller, _: Bytes, _: i64, _: usize) -> Result<KeyHistory, Error> {
        let revisions = [3, 2].map(|revision| KeyRevision { revision, ..Default::default() });
        Ok(KeyHistory { revisions: revisions.into(), next: None, compact_revision: 2 })
    }

    async fn get(&self, _: &Caller, key: Bytes, at: i64) -> Result<Option<KeyValue>, Error> {
        let value = serde_json::json!({ "apiVersion": MARKUP, "kind": MARKUP, "at": at });
        Ok(Some(KeyValue {
            key,
            mod_revision: at,
            value: value.to_string().into(),
            ..Default::default()
        }))
    }
}

async fn render(path: &str) -> String {
    let console = Console::new(Samples, 1, MARKUP.to_owned());
    let head = http::Request::get(path).body(()).unwrap().into_parts().0;
    let reply = console.call(&head, Empty::<Bytes>::new(), &Remote::new(""), false).await;
    let page = reply.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(page.into()).unwrap()
}

#[tokio::test]
async fn the_members_are_between_the_verdict_and_the_findings() {
    let page = render("/ui/").await;
    let cards: Vec<_> = page.split("<section").skip(1).collect();
    assert!(cards[0].contains("card verdict"), "{page}");
    assert!(cards[1].contains("id=\"members\""), "{page}");
    assert!(cards[2].contains("card finding"), "{page}");
}

#[tokio::test]
async fn every_page_shows_its_data_and_untrusted_text_stays_text() {
    for (path, expected) in [
        ("/ui/", "member-down"),
        ("/ui/?hashes=on", "Could not query"),
        ("/ui/?hashes=on", "not compared: fewer than two members responded"),
        ("/ui/leases", "/ui/lease?id=ffffffffffffffff"),
        ("/ui/lease?id=ffffffffffffffff&from=a", "&amp;from=%22%3E"),
        ("/ui/lease?id=1", "Only the leader knows"),
        ("/ui/users", "users=&amp;roles=%22%3E"),
        ("/ui/keys?prefix=%22%3E%3Cimg", "1,000,000 keys"),
        ("/ui/key?key=%3Cimg%20src=x%3E/a", "Change from revision 2"),
        ("/ui/keys?find=%22%3E%3Cimg+src=x", "value=\"&quot;&gt;&lt;img src=x\""),
        ("/ui/keys", "Start or reconnect <b>&quot;&gt;"),
        ("/ui/activity", "1,234/s"),
        ("/ui/activity", "50,000"),
        ("/ui/activity", "Busiest hosts"),
        ("/ui/keys", "at least 900 B<div class=\"muted\">perhaps 9.0 kB<"),
        ("/ui/keys?find=gone/", "<td class=\"number\">77<"),
        ("/ui/", "revision 7, 3.0 s ago"),
        ("/ui/events", "2027-01-15 07:58:30"),
    ] {
        let page = render(path).await;
        assert!(page.contains(expected), "{path}: {page}");
        assert!(!page.contains("<img src=x") && !page.contains('\u{202e}'), "{path}: {page}");
    }
}
