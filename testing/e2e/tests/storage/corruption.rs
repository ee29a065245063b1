//! Corrupt data directories. The server either serves all acknowledged data, or exits with an error
//! that names the location. The attempt loses nothing, and the server never crashes.
//!
//! oxetcd writes a directory, the test changes a copy in one place, and oxetcd opens the copy. By
//! default a subset runs. With `OXETCD_DAMAGE=all` every corruption is tried, and Go etcd opens the
//! same bytes: oxetcd may refuse what Go etcd accepts, but must never serve less.

use e2e::corruption::cases::{self, Corruption, Expect};
use e2e::corruption::opened::{Opened, classify_exit, open, open_with_go};
use e2e::corruption::pages::{PAGE, Pages};
use e2e::corruption::segment;
use e2e::corruption::table::Table;
use e2e::corruption::template::{DATABASE, SEGMENT, StopMode, Template};
use e2e::{Api, Member, runtime, server_under_test};
use harness::poll::DEADLINE;
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, RangeRequest};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// Whether to try all corruptions, and with Go etcd too.
fn is_full_run() -> bool {
    std::env::var("OXETCD_DAMAGE").is_ok_and(|value| value == "all")
}

/// The cluster version: one that Go etcd can open, if it takes part.
fn cluster_version() -> &'static str {
    if is_full_run() { "3.5" } else { "3.7" }
}

/// Whether an error names the file and the location in it.
fn names_the_location(reason: &str) -> bool {
    let file = [".wal", "member/snap/db"].iter().any(|file| reason.contains(file));
    let location =
        ["offset ", "bucket ", "up to index "].iter().any(|location| reason.contains(location));
    file && location
}

/// Tries one in `every` corruptions, or all of them.
fn try_all(title: &str, template: &Template, corruptions: &[Corruption], every: usize) {
    let every = if is_full_run() { 1 } else { every };
    let (mut table, mut tried) = (Table::default(), 0);
    for corruption in corruptions.iter().step_by(every) {
        let mut member = template.member(server_under_test());
        let data = member.options.data_dir.clone();
        (corruption.change)(&data);
        let wal = segment::fingerprint(&data.join(SEGMENT));
        let opened = open(&mut member, &template.expected);
        check(corruption, &opened);
        if matches!(opened, Opened::Refused(_)) {
            let left = segment::fingerprint(&data.join(SEGMENT));
            assert!(left == wal, "{}: the attempt changed the WAL", corruption.what);
        }
        table.add(&corruption.class, &opened);
        if is_full_run() {
            compare_with_go(template, corruption, &opened, &mut table);
        }
        tried += 1;
    }
    table.print(title);
    assert!(tried * every >= corruptions.len() && tried >= 8, "{tried} of {}", corruptions.len());
}

/// Asserts that the outcome is allowed for this corruption.
fn check(corruption: &Corruption, opened: &Opened) {
    let what = format!("{}, {}: {opened:?}", corruption.class, corruption.what);
    let fits = match opened {
        Opened::Intact => corruption.expect != Expect::Refused,
        Opened::Refused(_) => corruption.expect != Expect::Intact,
        Opened::Other(_) | Opened::Failed(_) => false,
    };
    assert!(fits, "{what}");
    if let Opened::Refused(reason) = opened {
        assert!(names_the_location(reason), "{what}");
    }
}

/// Opens the same bytes with Go etcd, which may serve less than oxetcd, or nothing.
fn compare_with_go(
    template: &Template,
    corruption: &Corruption,
    oxetcd: &Opened,
    table: &mut Table,
) {
    let mut go = template.member(harness::reference().unwrap().program("etcd"));
    (corruption.change)(&go.options.data_dir);
    // Go etcd hangs on some corruptions. A timeout only changes the printed table.
    let opened = open_with_go(&mut go, &template.expected, Duration::from_secs(6));
    table.add_for(&corruption.class, "etcd 3.5: ", &opened);
    if let Opened::Other(_) = oxetcd {
        assert!(matches!(opened, Opened::Other(_)), "{}: {opened:?}", corruption.what);
    }
}

#[test]
fn a_corrupt_wal_is_recovered_or_refused() {
    let template = Template::new(cluster_version(), StopMode::Killed);
    let corruptions = cases::of_wal(&template.data());
    assert!(corruptions.len() > 120, "{}", corruptions.len());
    try_all("WAL", &template, &corruptions, 7);
}

#[test]
fn a_corrupt_snapshot_file_loses_no_data() {
    for cluster_version in ["3.5", "3.7"] {
        let template = Template::new(cluster_version, StopMode::Terminated);
        let corruptions = cases::of_snapshots(&template.data());
        if cluster_version == "3.7" && is_full_run() {
            // The reference cannot open this version.
            for corruption in &corruptions {
                let mut member = template.member(server_under_test());
                (corruption.change)(&member.options.data_dir);
                let opened = open(&mut member, &template.expected);
                check(corruption, &opened);
            }
        } else {
            try_all(&format!("snapshots at {cluster_version}"), &template, &corruptions, 3);
        }
    }
}

#[test]
fn a_corrupt_database_is_recovered_or_refused() {
    let template = Template::new(cluster_version(), StopMode::Terminated);
    let corruptions = cases::of_database(&template.data());
    assert!(corruptions.len() > 120, "{}", corruptions.len());
    try_all("database", &template, &corruptions, 6);
}

/// A record torn in the middle of a sector cannot come from a disk with atomic sector writes, so
/// both Go etcd and oxetcd refuse it and name the location. A record that is lost entirely, or cut
/// off by the end of the file, is an ordinary torn write.
#[test]
fn a_record_torn_within_a_sector_is_handled_like_go_etcd() {
    let template = Template::new("3.5", StopMode::Terminated);
    let frames = segment::frames(&template.data().join(SEGMENT));
    let last = *frames.iter().rfind(|frame| frame.kind == segment::STATE).unwrap();
    let torn = |what: &str, expect, from: usize, to: usize| {
        Corruption::new("torn", what, expect, move |data| {
            cases::overwrite(&data.join(SEGMENT), from, &vec![0; to - from]);
        })
    };
    let (at, end) = (last.at, last.end());
    let inside = at / segment::SECTOR == (end - 1) / segment::SECTOR;
    let expect = if inside { Expect::Refused } else { Expect::Either };
    let corruptions = [
        torn("all of it is lost", Expect::Intact, at, end),
        torn("after its type", expect, at + 10, end),
        torn("its last bytes", expect, end - last.padding - 3, end),
        Corruption::new("torn", "the file ends in it", Expect::Intact, move |data| {
            cases::truncate(&data.join(SEGMENT), at + 12);
        }),
    ];
    let mut table = Table::default();
    for corruption in &corruptions {
        let mut noted = template.member(server_under_test());
        (corruption.change)(&noted.options.data_dir);
        let opened = open(&mut noted, &template.expected);
        assert!(matches!(opened, Opened::Refused(_)), "the record was marked durable: {opened:?}");
        // Without the durable offset, as in a WAL written by Go, oxetcd must decide like Go etcd.
        let mut oxetcd = template.member(server_under_test());
        (corruption.change)(&oxetcd.options.data_dir);
        std::fs::remove_file(oxetcd.options.data_dir.join("member/wal/end.tmp")).unwrap();
        let opened = open(&mut oxetcd, &template.expected);
        check(corruption, &opened);
        let mut go = template.member(harness::reference().unwrap().program("etcd"));
        (corruption.change)(&go.options.data_dir);
        let by_go = open_with_go(&mut go, &template.expected, DEADLINE);
        assert_eq!(opened.name(), by_go.name(), "{}: {opened:?}, {by_go:?}", corruption.what);
        table.add(&corruption.what, &opened);
    }
    table.print("torn records, as etcd 3.5 has it");
}

/// The operation that reads a page that was corrupted while the server was running.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reader {
    Range,
    HashKv,
    /// A HashKV request from another member.
    PeerHashKv,
    Compaction,
    Defragmentation,
}

/// Values of this length are too large to stay in memory.
const LONG: usize = 700_000;

/// Sends a request that reads the page with this revision's record, and returns the result.
async fn read_by(reader: Reader, member: &Member, api: &Api, revision: i64) -> Result<(), String> {
    let status = |status: tonic::Status| status.message().to_owned();
    match reader {
        Reader::Range => {
            let request = RangeRequest { key: "k".into(), revision, ..RangeRequest::default() };
            api.kv.clone().range(request).await.map(drop).map_err(status)
        }
        Reader::HashKv => api.hash_kv(0).await.map(drop).map_err(status),
        Reader::PeerHashKv => Err(peer_hash(member.peer_port())),
        Reader::Compaction => {
            let request = CompactionRequest { revision: revision + 1, physical: true };
            api.kv.clone().compact(request).await.map(drop).map_err(status)
        }
        Reader::Defragmentation => {
            let request = DefragmentRequest {};
            api.maintenance.clone().defragment(request).await.map(drop).map_err(status)
        }
    }
}

/// The response may be lost, since the process exits at once.
fn peer_hash(port: u16) -> String {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let request = "GET /members/hashkv HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
                   Content-Length: 14\r\n\r\n{\"revision\":0}";
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    let _ = stream.read_to_string(&mut response);
    response
}

/// Corrupts a page that holds an older record, and returns that record's revision.
fn corrupt_a_page(member: &Member) -> i64 {
    let database = member.options.data_dir.join(DATABASE);
    let pages = Pages::read(&database);
    for page in pages.leaves(pages.bucket("key").expect("the keys have pages of their own")) {
        for revision in 3..8 {
            if pages.holds(page, format!("value of {revision} ").as_bytes()) {
                // This makes the page flags invalid.
                cases::flip(&database, page * PAGE + 8, 0x40);
                return revision;
            }
        }
    }
    panic!("no record is at the start of a page");
}

/// Whichever operation reads the page first, no client gets wrong data, and the process exits with
/// the location.
#[test]
fn a_page_corrupted_at_runtime_stops_the_server() {
    for reader in [
        Reader::Range,
        Reader::HashKv,
        Reader::PeerHashKv,
        Reader::Compaction,
        Reader::Defragmentation,
    ] {
        let mut member = Member::started("damaged-page", server_under_test(), &[]);
        let runtime = runtime();
        runtime.block_on(async {
            let api = member.api().await;
            for revision in 2..10 {
                let mut value = format!("value of {revision} ").into_bytes();
                value.resize(LONG, b'.');
                api.put(b"k", &value).await.unwrap();
            }
        });
        // Restart, so that the records are read from the file.
        assert_eq!(member.terminate(), 128 + 15);
        member.start();
        let revision = corrupt_a_page(&member);
        runtime.block_on(async {
            let api = member.api().await;
            let response = read_by(reader, &member, &api, revision).await;
            if reader != Reader::Compaction {
                response.unwrap_err();
            }
        });
        let code = member.wait(DEADLINE);
        assert_refused(&classify_exit(&member, code), &format!("{reader:?}"));
        std::fs::remove_file(&member.options.log).unwrap();
        let code = member.start_and_fail(DEADLINE);
        assert_refused(&classify_exit(&member, code), &format!("{reader:?}, the next start"));
    }
}

fn assert_refused(opened: &Opened, what: &str) {
    let Opened::Refused(reason) = opened else { panic!("{what}: {opened:?}") };
    assert!(names_the_location(reason), "{what}: {reason}");
}
