//! `snapshot restore`, `list` and `verify` on the continuous backup of one member, intact and with
//! unusable objects.

use backup::layout::{
    self, Head, Identities, LogHeader, LogReader, Object, Recipients, Timeline, format_time,
};
use backup::store::{Location, Remote};
use backup::{Plan, Target};
use harness::{Cluster, Finished, Folder, oxetcd, poll};
use membership::{Change, Member};
use offline::continuous::source::Source;
use offline::continuous::{replay, restore_newest};
use offline::restore::{Destination, NewCluster, note};
use proto::raftpb::{Entry, EntryType};
use serde_json::Value;
use std::io::{Cursor, Read as _, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};
use types::MemberId;

use crate::fixture::{
    Etcd, assert_failed, etcdctl, etcdutl, json, restore_all, run, status, succeeded, text, tree,
};

/// Keys that protect nothing but these tests.
const RECIPIENT: &str = "age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";
const IDENTITY: &str = "AGE-SECRET-KEY-1KGDLX4W73GT89HY5K68UDC8WMY56UT7UUEUC022DWY58UJMLYMSS6RG0YP";
const OTHER: &str = "AGE-SECRET-KEY-1DS65XUTU0DXCCLP7UJ3S7R30YYMPQ5KS2TNYMULXFCX4SP7QKN4SM9NCF2";

const NO_BUMP: &str = "--bump-revision=0";

/// A backup with full snapshots at the revisions 1 and 3, and a log for each revision from 2 to 5.
struct Sample {
    folder: Folder,
    /// For each of those revisions, a time in milliseconds at which it was the newest.
    times: Vec<(i64, u64)>,
}

impl Sample {
    fn empty() -> Self {
        let folder = Folder::new("continuous").unwrap();
        std::fs::write(folder.path().join("key"), IDENTITY).unwrap();
        Self { folder, times: Vec::new() }
    }

    /// A copy of the sample, which is recorded once.
    fn new(is_encrypted: bool) -> Self {
        type Recorded = (Vec<(String, Vec<u8>)>, Vec<(i64, u64)>);
        static RECORDED: [OnceLock<Recorded>; 2] = [const { OnceLock::new() }; 2];
        let (files, times) = RECORDED[usize::from(is_encrypted)].get_or_init(|| {
            let sample = Self::record(is_encrypted);
            let read = |name: String| std::fs::read(sample.path(&name)).ok().map(|it| (name, it));
            (
                tree(sample.folder.path()).into_keys().filter_map(read).collect(),
                sample.times.clone(),
            )
        });
        let copy = Self { times: times.clone(), ..Self::empty() };
        for (name, bytes) in files {
            std::fs::create_dir_all(copy.path(name).parent().unwrap()).unwrap();
            std::fs::write(copy.path(name), bytes).unwrap();
        }
        copy
    }

    fn record(is_encrypted: bool) -> Self {
        let mut sample = Self::empty();
        let mut cluster = sample.cluster();
        let recipient = is_encrypted.then(|| format!("--backup-recipient={RECIPIENT}"));
        cluster.member(0).options.arguments.extend(recipient);
        cluster.start().unwrap();
        let endpoint = cluster.members()[0].endpoint();
        sample.wait_for(0, 1);
        for revision in 2..=5 {
            succeeded(etcdctl(&endpoint, &["put", &format!("key/{revision}"), "value"]));
            sample.wait_for(0, revision);
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            sample.times.push((revision, now.as_millis() as u64));
            if revision == 3 {
                let words = ["--endpoints", &endpoint, "--command-timeout=60s", "backup", "now"];
                succeeded(run(&oxetcd().unwrap().join("etcdctl"), &words));
            }
        }
        poll::until("the head has the last hash, and a time after the last write", || {
            let head = Head::read(&sample.store(), sample.timeline()).unwrap();
            head.hash.is_some_and(|it| it.revision == 5) && head.time_ms >= sample.times[3].1
        });
        sample
    }

    /// A stopped member that backs up to this store.
    fn cluster(&self) -> Cluster {
        let mut cluster = Etcd::Oxetcd37.cluster(1);
        let flags = [format!("--backup-url={}", self.url()), "--backup-log-interval=100ms".into()];
        cluster.member(0).options.arguments.extend(flags);
        cluster
    }

    /// Waits until the range in this row of the list reaches a revision, and returns the row.
    fn wait_for(&self, row: usize, revision: i64) -> Value {
        poll::until("the backup has the revision", || {
            let listed = etcdutl(&["snapshot", "list", &self.url(), "-w=json"]);
            let range = serde_json::from_str::<Value>(&listed.out()).ok()?[row].clone();
            (range["lastRevision"] == revision).then_some(range)
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn url(&self) -> String {
        format!("file://{}", text(&self.path("store")))
    }

    fn store(&self) -> Remote {
        Remote::new(Location::Directory(self.path("store")), Box::new(|| None)).unwrap()
    }

    fn timeline(&self) -> Timeline {
        Timeline::list(&self.store()).unwrap()[0]
    }

    /// The first object in the folder `full` or `log` that ends at this revision, and its file.
    fn object(&self, folder: &str, revision: i64) -> (Object, PathBuf) {
        let timeline = self.path("store").join(self.timeline().folder());
        let names = tree(&timeline).into_keys().filter(|name| name.starts_with(folder));
        let object = names.filter_map(|it| Object::parse(&it)).find(|it| it.revision == revision);
        (object.unwrap(), timeline.join(object.unwrap().to_string()))
    }

    /// Removes a plain [`object`](Self::object), and returns it with its content.
    fn take(&self, folder: &str, revision: i64) -> (Object, Vec<u8>) {
        let (object, path) = self.object(folder, revision);
        let store = self.store();
        let opened = layout::open(&store, self.timeline(), &object, &Identities::default());
        let mut content = Vec::new();
        opened.unwrap().read_to_end(&mut content).unwrap();
        std::fs::remove_file(path).unwrap();
        (object, content)
    }

    /// Stores any content with a valid label and checksum.
    fn put(&self, object: Object, content: &[u8]) {
        let name = self.timeline().path(object);
        let mut fill = |out: &mut dyn Write| out.write_all(content);
        layout::write(&self.store(), &name, 0, &Recipients::default(), &mut fill).unwrap();
    }

    fn take_log(&self, revision: i64) -> Log {
        let (object, content) = self.take("log", revision);
        let mut reader = LogReader::new(&object, Box::new(Cursor::new(content))).unwrap();
        let entries = std::iter::from_fn(|| reader.next_entry().unwrap()).collect();
        Log { object, header: reader.header, entries }
    }

    fn put_log(&self, log: &Log) {
        let mut content = Vec::new();
        log.header.write(&mut content).unwrap();
        for entry in &log.entries {
            layout::write_entry(&mut content, entry).unwrap();
        }
        self.put(log.object, &content);
    }

    fn etcdutl(&self, command: &str, flags: &[&str]) -> Finished {
        let key = format!("--identity-file={}", text(&self.path("key")));
        etcdutl(&[&["snapshot", command, &self.url(), &key], flags].concat())
    }

    fn restore(&self, flags: &[&str]) -> Finished {
        self.etcdutl("restore", &[&["--data-dir", text(&self.path("new/data"))], flags].concat())
    }

    /// Makes the destination look like that of a member that waits to join. Returns its `member`.
    fn waiting_member(&self) -> PathBuf {
        let member = self.path("new/data/member");
        std::fs::create_dir_all(&member).unwrap();
        std::fs::write(member.join(data_dir::state_file::StateFile::Join.name()), "").unwrap();
        member
    }

    /// The output of a restore, and the status of its database.
    #[track_caller]
    fn restored(&self, flags: &[&str]) -> (Finished, Value) {
        let finished = succeeded(self.restore(flags));
        let status = status(&self.path("new/data/member/snap/db"));
        std::fs::remove_dir_all(self.path("new")).unwrap();
        (finished, status)
    }

    /// Asserts that a restore fails with `parts` and leaves nothing, and that the point that it
    /// offers restores the revision `nearest`.
    #[track_caller]
    fn assert_refused(&self, flags: &[&str], parts: &[&str], nearest: i64) {
        let refused = self.restore(flags);
        let offer = format!("nearest restorable point is revision {nearest} ");
        assert_failed(&refused, 1, &[parts, &[&offer]].concat());
        assert!(!self.path("new").exists());
        assert_eq!(self.restored(&printed_flags(&refused.err())).1["totalKey"], nearest - 1);
    }
}

struct Log {
    object: Object,
    header: LogHeader,
    entries: Vec<Entry>,
}

fn printed_flags(output: &str) -> Vec<&str> {
    output[output.find("--timeline=").unwrap()..].lines().next().unwrap().split(' ').collect()
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

/// The ways to make an object unusable.
const FAULTS: [fn(&Path); 6] = [
    |path| std::fs::remove_file(path).unwrap(),
    |path| edit(path, Vec::clear),
    |path| edit(path, |bytes| bytes.truncate(bytes.len() - 1)),
    |path| edit(path, |bytes| bytes.truncate(bytes.len() - 30)),
    |path| edit(path, |bytes| *bytes.iter_mut().nth_back(2).unwrap() ^= 1),
    |path| edit(path, |bytes| bytes.extend(b"appended")),
];

#[test]
fn revisions_times_and_the_printed_flags_restore_the_same_state() {
    let sample = Sample::new(true);
    for (revision, time_ms) in sample.times.clone() {
        let (finished, status) = sample.restored(&[&format!("--to-revision={revision}"), NO_BUMP]);
        assert_eq!(status["revision"], revision);
        assert_eq!(status["totalKey"], revision - 1);
        let output = finished.out();
        assert!(output.starts_with(&format!("Restored revision {revision} ")), "{output}");
        assert!(output.contains("--bump-revision"), "{output}");
        assert_eq!(sample.restored(&printed_flags(&output)).1["hash"], status["hash"]);
        let by_time = sample.restored(&["--to-time", &format_time(time_ms), NO_BUMP]).1;
        assert_eq!(by_time["revision"], revision);
    }
    let (finished, status) = sample.restored(&["--bump-revision=100", "--mark-compacted"]);
    assert_eq!(status["revision"], 105);
    assert_eq!(sample.restored(&printed_flags(&finished.out())).1["hash"], status["hash"]);
}

#[test]
fn automatic_restore_has_the_newest_keys_at_a_revision_that_it_never_repeats() {
    let sample = Sample::new(false);
    let timeline = sample.timeline();
    let cluster = NewCluster::sole("a", &["unix://a:2380".parse().unwrap()], "token").unwrap();

    for (name, revision) in [("first", 1_000_000_005), ("second", 2_000_000_005)] {
        let store = sample.store();
        let location = Location::Directory(sample.path("store"));
        let source = Source::over(Box::new(sample.store()), location);
        let destination = Destination::new(("", sample.path(name)), ("", None)).unwrap();

        let restored = restore_newest(source, &store, timeline, &cluster, &destination, 0);
        assert_eq!(restored.unwrap().len(), 1);

        let database = destination.member.database();
        assert_eq!(status(&database)["revision"], revision);
        let keys = json(etcdutl(&["get", text(&database), "key/", "--prefix", "-w=json"]));
        assert_eq!(keys["count"], 4);
        let note = note::load(&env::RealDisk, &destination.member.0).unwrap();
        assert!(note.contains("from revision 5 "), "{note}");
    }
}

#[test]
fn replay_returns_the_members_after_the_changes_in_the_logs() {
    let member = |id, url: &str, is_learner| Member {
        id: MemberId(id),
        peer_urls: vec![url.to_owned()],
        is_learner,
        ..Member::default()
    };
    let changes = [
        Change::Add(member(1, "unix://promoted:1", true)),
        Change::Promote(MemberId(1)),
        Change::Add(member(2, "unix://removed:2", false)),
        Change::Remove(MemberId(2)),
        Change::Add(member(3, "unix://old:3", true)),
        Change::Update { id: MemberId(3), peer_urls: vec!["unix://new:3".to_owned()] },
    ];

    // A log ends with a request, so the changes precede the last one.
    let sample = Sample::new(false);
    let mut log = sample.take_log(4);
    let mut request = log.entries.pop().unwrap();
    for change in changes {
        let data = change.to_conf_change(0).encode_to_vec().into();
        log.entries.push(Entry { entry_type: EntryType::ConfChange, data, ..request.clone() });
        request.index += 1;
    }
    log.object.link.index = request.index;
    log.header.marks.last_mut().unwrap().index = request.index;
    log.entries.push(request);
    sample.put_log(&log);

    let source = Source::over(Box::new(sample.store()), Location::Directory(sample.path("store")));
    let catalog = &source.catalogs(None).unwrap()[0];
    let base = sample.object("full", 3).0;
    let plan = Plan { base, logs: vec![log.object], target: Target::Revision(4) };
    let replayed = replay::run(&source, catalog, &plan, &sample.path("db")).unwrap();

    let (initial, added): (Vec<_>, Vec<_>) =
        replayed.members.into_values().partition(Member::is_started);
    assert_eq!(initial.len(), 1);
    assert_eq!(added, [member(1, "unix://promoted:1", false), member(3, "unix://new:3", true)]);
}

#[test]
fn an_unusable_log_is_named_with_the_point_before_it() {
    for (fault, number) in FAULTS.into_iter().zip(0..) {
        for revision in [4, 5] {
            let sample = Sample::new((number + revision) % 2 == 0);
            let (log, path) = sample.object("log", revision);
            fault(&path);
            let name = log.link.to_string();
            sample.assert_refused(&[], &["cannot use file://", &name], revision - 1);
            assert_failed(&sample.etcdutl("verify", &[]), 1, &[&name]);
        }
    }
}

#[test]
fn an_unusable_head_fails_only_a_restore_of_the_newest_point() {
    for fault in FAULTS {
        let sample = Sample::new(false);
        let head = sample.timeline().path(Head::NAME);
        fault(&sample.path("store").join(&head));
        sample.assert_refused(&[], &[&head], 5);
        assert_failed(&sample.etcdutl("verify", &[]), 1, &[&head]);
    }
}

#[test]
fn an_older_full_snapshot_replaces_an_unusable_one() {
    for (fault, number) in FAULTS.into_iter().zip(0..) {
        let sample = Sample::new(number % 2 == 0);
        let (full, path) = sample.object("full", 3);
        fault(&path);
        assert_eq!(sample.restored(&[]).1["totalKey"], 4);
        sample.assert_refused(&["--to-revision=6"], &["revision 6 is outside"], 5);
        assert_failed(&sample.etcdutl("verify", &[]), 1, &[&full.to_string()]);
    }
}

#[test]
fn a_log_with_a_valid_checksum_and_wrong_content_is_refused() {
    let assert_refused = |change: fn(&mut Log), reason| {
        let sample = Sample::new(false);
        let mut log = sample.take_log(4);
        change(&mut log);
        sample.put_log(&log);
        sample.assert_refused(&[], &[&log.object.to_string(), reason], 3);
    };
    assert_refused(|log| log.entries.push(Entry::default()), "bytes follow its last entry");
    assert_refused(|log| log.entries.last_mut().unwrap().term += 1, "does not match its name");
    assert_refused(|log| log.object.revision = 5, "replays to revision 4, and not to 5");
}

#[test]
fn a_full_snapshot_that_contradicts_its_digest_its_name_or_a_log_is_not_used() {
    let assert_replaced = |sample: &Sample, reason| {
        let (finished, status) = sample.restored(&[]);
        assert!(finished.err().contains(reason), "{reason}: {}", finished.err());
        assert_eq!(status["totalKey"], 4);
    };
    let sample = Sample::new(false);
    let (full, content) = sample.take("full", 3);
    let mut changed = content.clone();
    *changed.last_mut().unwrap() ^= 1;
    sample.put(full, &changed);
    assert_replaced(&sample, "SHA-256 digest does not match");

    let (_, older_content) = Sample::new(false).take("full", 1);
    sample.put(full, &older_content);
    assert_replaced(&sample, "it holds revision 1");

    // Inside a log, no name shows that the snapshot's last request differs.
    sample.put(full, &content);
    let mut merged = sample.take_log(3);
    let request = merged.entries.last_mut().unwrap();
    let mut data = request.data.to_vec();
    let position = data.windows(5).position(|bytes| bytes == b"value").unwrap();
    data[position] = b'V';
    request.data = data.into();
    let next = sample.take_log(4);
    merged.object = Object { after: merged.object.after, ..next.object };
    merged.header.marks.extend(next.header.marks);
    merged.entries.extend(next.entries);
    sample.put_log(&merged);
    assert_replaced(&sample, "its history differs");

    // 0.7.0 may have named the snapshot after a login, which a log now holds as an empty entry.
    let named = merged.entries.iter_mut().find(|entry| entry.index == full.link.index);
    named.unwrap().data.clear();
    sample.put_log(&merged);
    succeeded(sample.etcdutl("verify", &[]));
}

#[test]
fn a_timeline_that_has_lost_its_end_is_listed_with_a_warning_and_cannot_be_kept() {
    let sample = Sample::new(false);
    let url = sample.url();
    let timeline = sample.timeline();
    let log = sample.object("log", 5).1;
    let head = sample.path("store").join(timeline.path(Head::NAME));
    for (lost, warning) in [(log, "an object is missing"), (head, "timeline is unknown")] {
        std::fs::remove_file(lost).unwrap();
        let warnings = succeeded(etcdutl(&["snapshot", "list", &url])).err();
        assert!(warnings.contains(warning), "{warning}: {warnings}");

        let before = tree(&sample.path("store"));
        let refused = etcdutl(&["snapshot", "keep", &url, &format!("--timeline={timeline}")]);
        assert_failed(&refused, 1, &["is not restorable"]);
        assert_eq!(tree(&sample.path("store")), before);
    }
}

#[test]
fn a_point_whose_objects_are_lost_is_not_replaced_by_another() {
    let sample = Sample::new(false);
    let (log, path) = sample.object("log", 2);
    std::fs::copy(sample.object("log", 4).1, &path).unwrap();
    sample.assert_refused(&["--to-revision=2"], &[&log.to_string(), "label"], 1);
    std::fs::remove_file(path).unwrap();
    let time = format_time(sample.times[0].1);
    for flags in [["--to-revision", "2"], ["--to-time", &time]] {
        sample.assert_refused(&flags, &["gap", &log.link.to_string()], 1);
    }
    assert_eq!(sample.wait_for(1, 5)["firstRevision"], 3);
    assert_failed(&sample.etcdutl("verify", &[]), 1, &[&log.link.to_string()]);

    let (full, path) = sample.object("full", 1);
    FAULTS[2](&path);
    sample.assert_refused(&["--to-revision=1"], &[&full.to_string()], 3);
}

#[test]
fn a_wrong_key_is_named_and_no_point_is_offered() {
    let sample = Sample::new(true);
    let full = sample.object("full", 3).0.to_string();
    assert_failed(&sample.restore(&["--identity-file="]), 1, &[&full, "is encrypted", "No point"]);
    std::fs::write(sample.path("key"), OTHER).unwrap();
    assert_failed(&sample.restore(&[]), 1, &[&full, "no key in --identity-file", "No point"]);
    assert_failed(&sample.etcdutl("verify", &[]), 1, &["no key in --identity-file"]);
    std::fs::write(sample.path("key"), &OTHER[..60]).unwrap();
    let refused = sample.restore(&[]);
    assert_failed(&refused, 1, &["--identity-file"]);
    assert!(!refused.err().to_uppercase().contains(&OTHER[20..40]), "{}", refused.err());
    assert!(!sample.path("new").exists());
}

#[test]
fn points_outside_the_backup_and_malformed_flags_are_refused() {
    let sample = Sample::new(false);
    sample.assert_refused(&["--to-revision=6"], &["revision 6 is outside"], 5);
    sample.assert_refused(&["--to-time=2999-01-01T00:00:00Z"], &["outside"], 5);
    sample.assert_refused(&["--to-time=1000h"], &["outside"], 1);
    let cases: [(&[&str], _, _); 4] = [
        (&["--to-time=2026-01-02T03:04:05"], 128, "2026-01-02T03:04:05Z"),
        (&["--to-revision=0"], 128, "at least 1"),
        (&["--to-revision=2", "--to-time=1s"], 128, "only one of"),
        (&["--timeline=7-1"], 1, &*sample.timeline().to_string()),
    ];
    for (flags, code, part) in cases {
        assert_failed(&sample.restore(flags), code, &[part]);
    }
    let data = format!("--data-dir={}", text(&sample.path("new")));
    let restore =
        |source: &str| etcdutl(&["snapshot", "restore", source, &data, "--to-revision=2"]);
    assert_failed(&restore("backup.db"), 128, &["--to-revision needs the URL"]);
    assert_failed(&restore("file://relative"), 128, &["invalid backup URL"]);
    assert_failed(&restore(&format!("{}/none", sample.url())), 1, &["is it mounted?"]);
    assert!(!sample.path("new").exists() && !sample.path("store/none").exists());
}

#[test]
fn an_empty_store_a_directory_and_a_file_each_get_their_own_error() {
    let folder = harness::Folder::new("no-backup").unwrap();
    let directory = folder.path().canonicalize().unwrap();
    let url = format!("file://{}", directory.display());
    let file = directory.join("backup.db");
    std::fs::write(&file, "").unwrap();
    for (argument, code, part) in [
        (url.clone(), 1, "holds no backup"),
        (directory.display().to_string(), 128, &*url),
        (file.display().to_string(), 128, "etcdutl snapshot status"),
    ] {
        let failed = etcdutl(&["snapshot", "verify", &argument]);
        assert!(failed.code == code && failed.err().contains(part), "{}", failed.err());
    }
}

#[test]
fn a_time_at_which_the_member_was_stopped_restores_with_a_warning() {
    let sample = Sample::new(false);
    let mut log = sample.take_log(5);
    // The same entries, as if they were uploaded after a restart an hour later.
    let late = Object { time_ms: log.object.time_ms + 3_600_000, ..log.object };
    log.header.marks.iter_mut().for_each(|mark| mark.time_ms = late.time_ms);
    sample.put_log(&Log { object: late, ..log });
    let (finished, status) =
        sample.restored(&["--to-time", &format_time(late.time_ms - 1), NO_BUMP]);
    assert_eq!(status["revision"], 4);
    assert!(finished.err().contains("no exact times"), "{}", finished.err());
}

#[test]
fn verify_compares_with_the_recorded_hash() {
    let sample = Sample::new(true);
    let start = std::time::Instant::now();
    let verified = &json(sample.etcdutl("verify", &["-w=json"]))[0];
    assert_eq!(verified["revision"], 5);
    let took_ms = verified["restore_ms"].as_u64().unwrap();
    assert!(u128::from(took_ms) <= start.elapsed().as_millis(), "{verified}");
    assert!(sample.etcdutl("verify", &["-w=table"]).out().contains("RESTORE TIME"));

    let mut head = Head::read(&sample.store(), sample.timeline()).unwrap();
    head.hash.as_mut().unwrap().keys ^= 1;
    head.write(&sample.store(), sample.timeline()).unwrap();
    assert_failed(&sample.etcdutl("verify", &[]), 1, &["differs", "revision 5 in its keys"]);
    head.hash.as_mut().unwrap().keys ^= 1;
    head.write(&sample.store(), sample.timeline()).unwrap();
    let newer = Timeline { generation: 2, id: 1 };
    Head { log: None, full: None, hash: None, ..head }.write(&sample.store(), newer).unwrap();
    assert_failed(&sample.etcdutl("verify", &[]), 1, &["newest timeline", "no recorded hash"]);
}

#[test]
fn a_restored_member_starts_a_timeline_and_a_shared_revision_needs_a_choice() {
    let sample = Sample::new(false);
    let old = tree(&sample.path("store"));
    let mut cluster = sample.cluster();
    restore_all(&cluster, Path::new(&sample.url()), &["--to-revision=3", NO_BUMP]);
    cluster.start().unwrap();
    sample.wait_for(1, 3);
    succeeded(etcdctl(&cluster.members()[0].endpoint(), &["del", "--prefix", "key/"]));
    let ranges = [sample.wait_for(0, 5), sample.wait_for(1, 4)];
    drop(cluster);
    let all = tree(&sample.path("store"));
    assert!(old.iter().all(|(name, bytes)| all.get(name) == Some(bytes)));

    let flags = ranges.map(|range| format!("--timeline={}", range["timeline"].as_str().unwrap()));
    for target in [&[][..], &["--to-revision=4"]] {
        assert_failed(&sample.restore(target), 1, &["several timelines", &flags[0], &flags[1]]);
    }
    assert_eq!(sample.restored(&["--to-revision=4", &flags[0]]).1["totalKey"], 3);
    assert_eq!(sample.restored(&["--to-revision=4", &flags[1]]).1["totalKey"], 0);
    assert_eq!(sample.restored(&["--to-revision=5"]).1["totalKey"], 4);

    let hint = format!("Another timeline has that point: {}", flags[0]);
    assert_failed(&sample.restore(&["--to-revision=5", &flags[1]]), 1, &[&hint]);
}

/// Members that start timelines at once all move to the one with the lowest ID.
#[test]
fn an_abandoned_twin_needs_no_choice_unless_it_has_more_or_another_cluster() {
    let sample = Sample::new(false);
    let (store, own) = (sample.store(), sample.timeline());
    let head = Head::read(&store, own).unwrap();
    let twin = Timeline { id: own.id + 1, ..own };
    let (full, path) = sample.object("full", 1);
    let copy = sample.path("store").join(twin.path(full));
    std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
    std::fs::copy(path, copy).unwrap();

    let Object { link, revision, time_ms, .. } = full;
    let empty = Head { full: Some(full), log: None, hash: None, ..head };
    let abandoned = Head { link, applied: link.index, revision, time_ms, ..empty };
    abandoned.write(&store, twin).unwrap();
    assert_eq!(sample.restored(&[NO_BUMP]).1["revision"], 5);
    assert!(sample.restored(&["--to-revision=1"]).0.out().starts_with("Restored revision 1 "));

    let ahead = Head { link: layout::Link { index: head.link.index + 1, ..link }, ..abandoned };
    for rival in [ahead, Head { cluster: head.cluster + 1, ..abandoned }] {
        rival.write(&store, twin).unwrap();
        assert_failed(&sample.restore(&[]), 1, &["several timelines"]);
    }
}

#[test]
fn a_sole_member_starts_far_above_all_revisions_of_the_store() {
    let sample = Sample::new(false);
    for point in ["--to-revision=2", "--to-revision=5"] {
        let before = crate::fixture::clock_floor();
        let (finished, status) = sample.restored(&[point]);
        let revision = status["revision"].as_i64().unwrap();
        assert!((before..=crate::fixture::clock_floor()).contains(&revision), "{revision}");
        // The same bump would repeat the revisions.
        assert!(!finished.out().contains("--bump-revision"), "{}", finished.out());
    }

    // An earlier restore has reserved a revision above the clock's floor.
    std::fs::create_dir_all(sample.path("store/v1/restores")).unwrap();
    std::fs::write(sample.path("store/v1/restores/95000000000000"), "").unwrap();
    for point in ["--to-revision=2", "--to-revision=5"] {
        assert_eq!(sample.restored(&[point]).1["revision"], 95_001_000_000_000_i64);
    }
}

#[test]
fn several_members_need_a_bump_and_get_the_same() {
    let sample = Sample::new(false);
    let members = "--initial-cluster=default=http://localhost:2380,b=unix://b:2380";
    let suggested = "--bump-revision=1000000004 --mark-compacted";
    assert_failed(&sample.restore(&[members]), 1, &[suggested]);
    assert!(!sample.path("new").exists());

    for bump in [suggested, NO_BUMP] {
        let flags = Vec::from_iter(bump.split(' ').chain([members]));
        let (first, status) = sample.restored(&flags);
        assert_eq!(sample.restored(&printed_flags(&first.out())).1["hash"], status["hash"]);
    }
}

#[test]
fn a_bump_that_is_too_small_is_reported_and_refused_for_a_waiting_member() {
    let sample = Sample::new(false);
    let flags = |bump| ["--to-revision=2", "--mark-compacted", bump];
    let larger = "--bump-revision=1000000004";
    let (finished, _) = sample.restored(&flags("--bump-revision=1"));
    assert!(finished.err().contains(larger), "{}", finished.err());

    let member = sample.waiting_member();
    assert_failed(&sample.restore(&flags("--bump-revision=1")), 1, &["backwards", larger]);
    assert!(!member.join("snap").exists());

    let (finished, status) = sample.restored(&flags(larger));
    assert_eq!(status["revision"], 1_000_000_006);
    assert!(finished.out().contains("starts by itself"), "{}", finished.out());
    assert!(!finished.err().contains("chown"), "{}", finished.err());
}

#[test]
#[ignore = "needs root"]
fn a_restore_for_the_waiting_member_of_another_user_prints_the_chown_command() {
    let sample = Sample::new(false);
    std::os::unix::fs::chown(sample.waiting_member(), Some(4711), None).unwrap();
    let (finished, _) = sample.restored(&[]);
    assert!(finished.err().contains("chown -R 4711 "), "{}", finished.err());
}

#[test]
fn verify_reports_the_timelines_after_one_that_fails() {
    let sample = Sample::new(false);
    let (intact, old) = (sample.timeline(), Timeline { generation: 0, id: 1 });
    let (full, path) = sample.object("full", 1);
    let copy = sample.path("store").join(old.path(full));
    std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
    std::fs::copy(path, copy).unwrap();
    let parts =
        [format!("timeline {old}: cannot use"), format!("{intact}: verified at revision 5")];
    assert_failed(&sample.etcdutl("verify", &[]), 1, &["1 of the 2", &parts[0], &parts[1]]);
    succeeded(sample.etcdutl("verify", &[&format!("--timeline={intact}")]));
}

#[test]
fn a_point_between_snapshots_with_no_later_log_is_in_a_gap() {
    let sample = Sample::new(false);
    std::fs::remove_dir_all(sample.path("store").join(sample.timeline().path("log"))).unwrap();
    sample.assert_refused(&["--to-revision=2"], &["revision 2 is in a gap"], 1);
}

#[test]
fn a_directory_in_place_of_its_url_is_refused_with_the_url() {
    let sample = Sample::new(false);
    let (store, data) = (sample.path("store").canonicalize().unwrap(), sample.path("new"));
    let refused = etcdutl(&["snapshot", "restore", text(&store), "--data-dir", text(&data)]);
    assert_failed(&refused, 1, &[&format!("restore file://{}", text(&store))]);
}

/// The log of a server that must refuse these flags. Its listener cannot start in any case.
fn refused_start(flags: &[&str]) -> String {
    let listener = "--listen-peer-urls=https://127.0.0.1:0";
    let finished = run(&oxetcd().unwrap().join("etcd"), &[flags, &[listener]].concat());
    assert_eq!(finished.code, 1, "{}", finished.err());
    finished.err().lines().last().unwrap().to_owned()
}

#[test]
fn a_killed_restore_is_named_by_the_server_and_by_the_next_restore() {
    let sample = Sample::new(false);
    let staged = sample.path("new/data/member.restoring");
    std::fs::create_dir_all(staged.join("snap")).unwrap();
    let log = refused_start(&["--data-dir", text(&sample.path("new/data"))]);
    assert!(log.contains(&format!("{} is an unfinished restore", text(&staged))), "{log}");
    assert_failed(&sample.restore(&[]), 1, &["not empty or could not be read: ", text(&staged)]);
    std::fs::remove_dir_all(staged).unwrap();
    succeeded(sample.restore(&[]));
}

#[test]
fn unusable_backup_flags_fail_the_verification_of_flags() {
    let sample = Sample::empty();
    let (data, wal) = (sample.path("data"), sample.path("wal"));
    std::fs::create_dir(&data).unwrap();
    std::os::unix::fs::symlink(&data, sample.path("link")).unwrap();
    let url = |name| format!("--backup-url=file://{}", text(&sample.path(name)));
    for (flag, cause) in [
        ("--backup-url=/dir".to_owned(), "it has no scheme"),
        ("--backup-recipient=key".to_owned(), "not an age public key"),
        (url("data"), "inside the data directory"),
        (url("link/backup"), "inside the data directory"),
        (url("wal/backup"), "inside the WAL directory"),
    ] {
        let log = refused_start(&["--data-dir", text(&data), "--wal-dir", text(&wal), &flag]);
        assert!(log.contains("failed to verify flags") && log.contains(cause), "{log}");
    }
}

#[test]
fn etcdctl_names_the_reason_that_it_finds_no_backup() {
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    cluster.member(0).options.arguments.push("--bcrypt-cost=4".to_owned());
    cluster.start().unwrap();
    let (endpoint, program) = (cluster.members()[0].endpoint(), oxetcd().unwrap().join("etcdctl"));
    let ctl = |line: &str| {
        let flags = ["--endpoints", &endpoint, "--dial-timeout=60s", "--command-timeout=60s"];
        run(&program, &flags.into_iter().chain(line.split(' ')).collect::<Vec<_>>())
    };
    assert_failed(&ctl("backup now"), 1, &["no endpoint runs with", "learner", "--cluster"]);
    assert_failed(&ctl("backup now --cluster"), 1, &["no member runs with --backup-url"]);
    for line in ["user add root:root", "user add alice:alice", "auth enable"] {
        succeeded(ctl(line));
    }
    for which in ["status", "now"] {
        let refused = ctl(&format!("--user=alice:alice backup {which}"));
        assert_failed(&refused, 1, &["permission denied"]);
        assert!(!refused.err().contains("--backup-url"), "{}", refused.err());
    }
}
