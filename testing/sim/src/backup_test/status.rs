//! Each state of the store: what a restore of the newest point gives, what `etcdctl backup status`
//! says, and which alert fires if the state lasts.

use std::rc::Rc;
use std::time::Duration;

use backup::Target;
use backup::layout::Choice;
use backup::store::Location;
use offline::continuous::Restore;
use offline::continuous::source::Source;
use proto::backup_state::BackupState::{self, Failing, NotShared, Ok, Replaced, Stale, Starting};

use self::Restores::{Earlier, LastWrite, Nothing};
use super::world::{LOG_INTERVAL, World};
use super::{FOR_EVER, catalog, catalogs, reader};

const MEMBERS: usize = 2;
const RULES: &str = include_str!("../../../../packaging/helm/oxetcd/monitoring/alerts.yaml");

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Restores {
    LastWrite,
    Earlier,
    Nothing,
}

/// A state, how a new cluster gets there, and the restore, the status, the alert and the gaps.
type Row = (&'static str, fn(&Rc<World>), Restores, BackupState, &'static str, usize);

#[rustfmt::skip]
const TABLE: &[Row] = &[
    ("intact", back_up, LastWrite, Ok, "", 0),
    ("the first full snapshot is slow", first_full_is_slow, Nothing, Starting, "EtcdBackupFailing", 0),
    ("out of order", |it| outage(it, 4), Earlier, Failing, "EtcdBackupFailing", 0),
    ("out of order for long", |it| outage(it, 32), Earlier, Failing, "EtcdBackupStale", 0),
    ("uploads hang", uploads_hang, Earlier, Stale, "EtcdBackupStale", 0),
    ("full snapshot removed", |it| lose(it, "/full/", None), Nothing, Failing, "EtcdBackupFailing", 0),
    ("full snapshot cut", |it| lose(it, "/full/", Some(Vec::clear)), Nothing, Failing, "EtcdBackupFailing", 0),
    ("full snapshot altered", |it| lose(it, "/full/", Some(FLIP)), Nothing, Failing, "EtcdBackupFailing", 0),
    ("logs removed", |it| lose(it, "/log/", None), Nothing, Failing, "EtcdBackupFailing", 0),
    ("log cut", |it| lose(it, "/log/", Some(CUT)), Nothing, Failing, "EtcdBackupFailing", 0),
    ("head altered", |it| lose(it, "/head", Some(FLIP)), Nothing, Failing, "EtcdBackupFailing", 0),
    ("logs removed, then a full snapshot", |it| repair(it, "/log/", None), LastWrite, Ok, "", 1),
    ("log cut, then a full snapshot", |it| repair(it, "/log/", Some(CUT)), LastWrite, Ok, "", 1),
    ("full snapshot altered, then another", |it| repair(it, "/full/", Some(FLIP)), LastWrite, Ok, "", 1),
    ("emptied", |it| repair(it, "v1/", None), LastWrite, Failing, "EtcdBackupFailing", 0),
    ("choice corrupt", choice_is_corrupt, LastWrite, Failing, "EtcdBackupFailing", 0),
    ("replaced by an automatic restore", replace, LastWrite, Replaced, "EtcdHistoryReplaced", 0),
    ("one member has no volume", one_lacks_volume, LastWrite, NotShared, "EtcdBackupNotShared", 0),
    ("that volume is mounted", mount_volume, LastWrite, Ok, "", 0),
];

fn start_all(world: &Rc<World>) {
    (0..MEMBERS).for_each(|number| world.start(number));
}

fn back_up(world: &Rc<World>) {
    start_all(world);
    world.run(LOG_INTERVAL * 3);
}

fn first_full_is_slow(world: &Rc<World>) {
    world.holds_jobs.set(true);
    back_up(world);
}

fn outage(world: &Rc<World>, seconds: u64) {
    back_up(world);
    world.bucket.failure_percent.set(100);
    world.run(Duration::from_secs(seconds));
}

fn uploads_hang(world: &Rc<World>) {
    back_up(world);
    world.holds_rounds.set(true);
    world.run(Duration::from_secs(32));
}

const CUT: fn(&mut Vec<u8>) = |content| content.truncate(content.len() - 1);
const FLIP: fn(&mut Vec<u8>) = |content| content[100] ^= 1;

/// Changes or removes objects while the members are stopped. The store then takes no full snapshot.
fn lose(world: &Rc<World>, part: &str, change: Option<fn(&mut Vec<u8>)>) {
    back_up(world);
    (0..MEMBERS).for_each(|number| world.stop_backup(number));
    world.bucket.objects.borrow_mut().retain(|path, content| {
        let is_hit = path.contains(part);
        if let Some(change) = change.filter(|_| is_hit) {
            change(content);
        }
        !is_hit || change.is_some()
    });
    world.bucket.refuses_fulls.set(true);
    back_up(world);
}

fn repair(world: &Rc<World>, part: &str, change: Option<fn(&mut Vec<u8>)>) {
    lose(world, part, change);
    world.bucket.refuses_fulls.set(false);
    world.run(LOG_INTERVAL * 6);
}

fn choice_is_corrupt(world: &Rc<World>) {
    world.bucket.objects.borrow_mut().insert("v1/choice".to_owned(), b"{".to_vec());
    back_up(world);
}

fn replace(world: &Rc<World>) {
    back_up(world);
    let choice = Choice::new(&catalogs(&world.bucket), catalog(world).timeline, Some(1), 0);
    choice.write(&reader(&world.bucket)).unwrap();
    // A start lists the timelines.
    back_up(world);
}

/// That member's timeline is the older one.
fn one_lacks_volume(world: &Rc<World>) {
    world.other_bucket.replace(Some(Rc::default()));
    world.start(1);
    world.run(LOG_INTERVAL * 3);
    world.other_bucket.take();
    world.start(0);
    world.run(LOG_INTERVAL * 3);
}

fn mount_volume(world: &Rc<World>) {
    one_lacks_volume(world);
    world.stop_backup(1);
    world.start(1);
}

/// Restores the newest point with the code of `etcdutl`.
fn restore(world: &World) -> Restores {
    let source = Source::over(Box::new(reader(&world.bucket)), Location::Directory("/".into()));
    let dir = tempfile::tempdir().unwrap();
    let point = source
        .catalogs(None)
        .and_then(|catalogs| Restore::new(source, catalogs, Target::Newest))
        .and_then(|mut restore| restore.build(&dir.path().join("db")));
    let last = world.sim.borrow().node(0).unwrap().view().read.revision();
    point.map_or(Nothing, |point| if point.revision == last { LastWrite } else { Earlier })
}

/// The alerts whose conditions hold. Each condition is asserted to be the shipped one.
fn alerts(world: &World) -> String {
    let pages = Vec::from_iter((0..MEMBERS).map(|number| world.metrics(number)));
    let count = |set: &str, unless: &[&str]| {
        let is_set = |page: &str, name| page.contains(&format!("\noxetcd_backup_{name} 1\n"));
        let holds = |page: &&String| is_set(page, set) && !unless.iter().any(|it| is_set(page, it));
        pages.iter().filter(holds).count()
    };
    let conditions = [
        ("EtcdHistoryReplaced", "replaced == 1 labels", count("replaced", &[]) > 0),
        ("EtcdBackupStale", "stale == 1 for", count("stale", &[]) > 0),
        (
            "EtcdBackupFailing",
            ">- failing == 1 unless stale == 1 unless replaced == 1 for",
            count("failing", &["stale", "replaced"]) > 0,
        ),
        (
            "EtcdBackupNotShared",
            "sum without (instance, pod) (is_uploader unless stale == 1) > 1 for",
            count("is_uploader", &["stale"]) > 1,
        ),
    ];

    let rules = RULES.replace("oxetcd_backup_", "").replace(r#"{job="etcd"}"#, "");
    let rules = Vec::from_iter(rules.split_whitespace()).join(" ");
    let mut firing = Vec::new();
    for (alert, condition, holds) in conditions {
        assert!(rules.contains(&format!("{alert} expr: {condition}")), "{alert} has changed");
        firing.extend(holds.then_some(alert));
    }
    firing.join(" ")
}

#[test]
fn status_fails_if_the_restore_does_and_exactly_when_an_alert_fires() {
    let mut wrong = Vec::new();
    for &(name, prepare, restores, state, alert, gaps) in TABLE {
        assert!(restores == LastWrite || state != Ok, "{name}");
        assert_eq!(state == Ok, alert.is_empty(), "{name}");

        let world = World::new(MEMBERS, &Rc::default(), FOR_EVER, |_| {});
        world.full_interval.set(Duration::from_hours(6));
        prepare(&world);
        world.writes.lock().unwrap().prefix = None;
        world.run(LOG_INTERVAL * 3);

        let reports = Vec::from_iter((0..MEMBERS).map(|number| world.status(number)));
        let found_state = BackupState::of_all(&Vec::from_iter(&reports));
        let found = (restore(&world), found_state, &*alerts(&world), reports[0].gaps.len());
        // An operator may query any one member.
        let is_hidden = reports.iter().any(|it| BackupState::of(it) == Ok) && restores == Nothing;
        if found != (restores, state, alert, gaps) || is_hidden {
            wrong.push(format!("{name}: {found:?} {reports:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
