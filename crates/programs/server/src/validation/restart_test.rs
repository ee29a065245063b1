//! What `--check-config` and the doctor's trial predict, against what a real restart then does.

use client::EtcdError;
use env::RealDisk;
use harness::pki::{Ca, Profile, Usage};
use harness::poll::until;
use harness::{Port, http_get};
use proto::oxetcd::v1::Trial;

use super::*;
use crate::fixture_test::Fixture;
use crate::options::is_first_start;

const SEPARATE_WAL: &str = "wal-dir=$/wal";

/// What a restart has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    Harmless,
    Fails,
    LosesKeys,
    RemovesMembers,
    RejectsPuts,
}

fn check(fixture: &Fixture) -> ConfigCheck {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    check_config(&fixture.config(), &disk)
}

async fn trial(fixture: &Fixture) -> Trial {
    let check = fixture.client().await.self_check(&fixture.client_port.url()).await;
    check.unwrap().trial.unwrap()
}

/// Starts a member with a key and a learner. The learner never runs.
async fn start_with_data(fixture: &Fixture, learner: &Port) -> crate::Handle {
    let server = fixture.start().await.unwrap();
    until("the cluster has a version", || {
        let version = http_get(fixture.client_port.number(), "/version").unwrap();
        version.body.contains(r#""etcdcluster":"3.7"#)
    });

    let client = fixture.client().await;
    client.put("key", "value").await.unwrap();
    client.member_add_learner([learner.url()]).await.unwrap();
    server
}

/// Restarts the stopped member of [`start_with_data`].
async fn restart(fixture: &Fixture) -> Effect {
    let Ok(mut server) = fixture.start().await else { return Effect::Fails };
    let client = fixture.client().await;

    let effect = if client.get("key").await.unwrap().count == 0 {
        Effect::LosesKeys
    } else if client.member_list().await.unwrap().members.len() == 1 {
        Effect::RemovesMembers
    } else if let Err(error) = client.put("key", "value").await {
        assert_eq!(error.known(), Some(EtcdError::NoSpace));
        Effect::RejectsPuts
    } else {
        Effect::Harmless
    };

    // A hazard that the member already runs with does not count.
    let trial = trial(fixture).await;
    assert_eq!((trial.hazards, trial.start_errors), (vec![], vec![]));
    server.abort();
    effect
}

#[tokio::test]
async fn restart_is_called_harmful_exactly_if_the_real_one_does_harm() {
    for (layout, edit, effect) in [
        // Only a first start requires the name to be in `initial-cluster`.
        ("", "quota-backend-bytes=100000000 name=renamed", Effect::Harmless),
        ("", "quota-backend-bytes=1000", Effect::RejectsPuts),
        ("", "force-new-cluster=true", Effect::RemovesMembers),
        ("", "data-dir=$/other", Effect::LosesKeys),
        ("", SEPARATE_WAL, Effect::Fails),
        (SEPARATE_WAL, "", Effect::Harmless),
        (SEPARATE_WAL, "quota-backend-bytes=1000", Effect::RejectsPuts),
        (SEPARATE_WAL, "force-new-cluster=true", Effect::RemovesMembers),
    ] {
        let case = format!("{layout:?} with {edit:?}");
        let learner = Port::take().unwrap();
        let mut fixture = Fixture::new();
        fixture.edit(layout);
        let running_config = fixture.config();
        let mut server = start_with_data(&fixture, &learner).await;

        fixture.edit(edit);
        let running = check(&fixture);
        let trial = trial(&fixture).await;
        server.abort();
        let stopped = check(&fixture);
        let is_first_start = is_first_start(&fixture.config(), &RealDisk);
        assert_eq!(restart(&fixture).await, effect, "{case}");

        let is_harmful = effect != Effect::Harmless;
        let finds_no_wal = matches!(effect, Effect::LosesKeys | Effect::Fails);
        assert_eq!(is_first_start, finds_no_wal, "{case}");
        assert_eq!(!running.hazards.is_empty(), is_harmful, "{case}: {running:?}");
        assert_eq!(!stopped.hazards.is_empty(), is_harmful, "{case}: {stopped:?}");
        assert!(running.errors.is_empty() && stopped.errors.is_empty(), "{case}: {stopped:?}");

        // The check finds a running member by its lock in the directories that the new settings
        // name. It must never keep a stopped member from starting.
        let finds_member =
            !env::os::IS_PORTABLE && running_config.data_dir == fixture.config().data_dir;
        assert_eq!(running.is_restart_harmful, is_harmful && finds_member, "{case}");
        assert!(!stopped.is_restart_harmful, "{case}");

        let moves_data = trial.pending_changes.iter().any(|name| name.ends_with("-dir"));
        assert_eq!(moves_data, finds_no_wal, "{case}");
        assert_eq!(trial.keeps_members, effect != Effect::RemovesMembers, "{case}");
        assert_eq!(!trial.hazards.is_empty(), effect == Effect::RejectsPuts, "{case}");
        assert_eq!(trial.start_errors, [""; 0], "{case}");
    }
}

#[tokio::test]
async fn trial_finds_the_error_of_each_real_start_that_fails() {
    // The edit, a part of the error, and whether `--check-config` can find it without the data.
    let faults = [
        ("max-learners=0", "learner", false),
        ("max-cluster-version=3.5", "3.5", false),
        ("quota-file=$/missing", "/missing", true),
        ("auth-token=jwt,sign-method=RS256,priv-key=$/missing", "/missing", true),
        ("peer-transport-security={cert-file:%$/missing,%key-file:%$/missing}", "/missing", true),
    ];

    for layout in ["", SEPARATE_WAL] {
        let learner = Port::take().unwrap();
        let mut fixture = Fixture::new();
        fixture.edit(layout);
        let mut server = start_with_data(&fixture, &learner).await;
        let undo = |edit: &str| format!("{}=", edit.split_once('=').unwrap().0);

        for (edit, text, is_checked) in faults {
            fixture.edit(edit);
            let errors = trial(&fixture).await.start_errors;
            assert!(errors.concat().contains(text), "{edit}: {errors:?}");
            assert_eq!(check(&fixture).errors.concat().contains(text), is_checked, "{edit}");
            fixture.edit(&undo(edit));
        }

        // The member holds its WAL open, so only a start would miss it.
        let wal = fixture.config().wal_path();
        let segment = wal.join("0000000000000000-0000000000000000.wal");
        let moved = fixture.folder.path().join("segment");
        std::fs::rename(&segment, &moved).unwrap();
        assert!(trial(&fixture).await.start_errors.concat().contains("has no WAL file"));
        server.abort();
        assert_eq!(restart(&fixture).await, Effect::Fails);
        std::fs::create_dir_all(&wal).unwrap();
        std::fs::rename(&moved, &segment).unwrap();

        for (edit, text, _) in faults {
            fixture.edit(edit);
            let error = fixture.start().await.unwrap_err().to_string();
            assert!(error.contains(text), "{edit}: {error}");
            fixture.edit(&undo(edit));
        }
        assert_eq!(restart(&fixture).await, Effect::Harmless);
    }
}

#[tokio::test]
async fn flags_of_a_takeover_are_a_hazard_exactly_if_a_restart_takes_over_again() {
    const BUMP: i64 = 1000;
    for has_peer in [false, true] {
        let learner = Port::take().unwrap();
        let mut fixture = Fixture::new();
        fixture.start().await.unwrap().abort();
        fixture.edit(&format!("force-new-cluster=true force-new-cluster-bump-amount={BUMP}"));
        let mut server = fixture.start().await.unwrap();
        let revision =
            async || fixture.client().await.get("key").await.unwrap().header.unwrap().revision;
        if has_peer {
            fixture.client().await.member_add_learner([learner.url()]).await.unwrap();
        }

        let revision_before = revision().await;
        let keeps_members = trial(&fixture).await.keeps_members;
        server.stop().await.unwrap();
        let hazards = check(&fixture).hazards;

        // Without a file, the trial has only the running settings, whose flags the start clears.
        server = crate::Server::start(Config { file: None, ..fixture.config() }).unwrap();
        server.ready().await.unwrap();
        let takes_over = revision().await >= revision_before + BUMP;
        assert_eq!(takes_over, !has_peer);
        assert_eq!(keeps_members, !takes_over);
        assert_eq!(hazards.is_empty(), !takes_over, "{hazards:?}");
        assert_eq!(trial(&fixture).await.keeps_members, !takes_over);
        server.abort();
    }
}

#[tokio::test]
async fn trial_reports_only_what_it_can_know_and_a_restart_would_change() {
    let mut fixture = Fixture::new();
    fixture.edit("backup-url=file://$/backup backup_retention=30d");
    let mut server = fixture.start().await.unwrap();
    assert_eq!(fixture.config().hazards.len(), 1);
    assert_eq!(trial(&fixture).await.hazards, [""; 0]);

    fixture.edit("backup-retention=2ms");
    assert_eq!(trial(&fixture).await.hazards.len(), 1);
    fixture.edit("backup-url= backup-retention= backup_retention=");

    // The file is relative to a working directory that the member has not entered.
    fixture.edit("work-dir=$ quota-file=quotas");
    assert_eq!(trial(&fixture).await.start_errors, [""; 0]);
    fixture.edit("work-dir= quota-file=");

    let database = fixture.config().paths().database();
    let moved = fixture.folder.path().join("moved");
    std::fs::rename(&database, &moved).unwrap();
    assert!(trial(&fixture).await.start_errors.concat().contains("snap/db"));
    std::fs::rename(&moved, &database).unwrap();

    fixture.edit("snapshot-count=secret");
    let errors = trial(&fixture).await.start_errors.concat();
    assert!(errors.contains("no longer a valid") && !errors.contains("secret"), "{errors}");
    server.abort();
}

/// The setting for peers of a member with this certificate, this CA and any `further` keys.
fn peer_tls(certificate: &str, ca: &str, further: &str) -> String {
    format!(
        "peer-transport-security={{cert-file:%$/{certificate}.crt,%key-file:%$/{certificate}.key,\
         %trusted-ca-file:%$/{ca}.crt{further}}}"
    )
}

#[tokio::test]
async fn trial_reports_the_files_that_the_running_member_has_not_proven() {
    let mut fixture = Fixture::new();
    let [issuer, _, _] =
        ["issuer", "ca", "other-ca"].map(|name| Ca::new(fixture.folder.path(), name).unwrap());
    for (name, usage) in [("used", Usage::Both), ("new", Usage::Both), ("bad", Usage::Client)] {
        issuer.issue(name, &Profile::loopback(name).usage(usage)).unwrap();
    }
    let quota_file = fixture.folder.path().join("quotas");
    std::fs::write(&quota_file, "[]").unwrap();
    let has_error = async |fixture: &Fixture, text: &str| {
        trial(fixture).await.start_errors.concat().contains(text)
    };

    // The member's CA file lacks its own issuer. Only connections over TLS can show that its peers
    // accept the certificate anyway.
    let used = peer_tls("used", "ca", "");
    fixture.edit(&format!("{used} quota-file=$/quotas"));
    let mut server = fixture.start().await.unwrap();
    let https = fixture.peer_port.url().replace("http", "https");
    fixture.edit(&format!("listen-peer-urls={https}"));
    assert!(has_error(&fixture, "unknown authority").await);
    server.abort();

    server = fixture.start().await.unwrap();
    let dials_with_new = ",%client-cert-file:%$/new.crt,%client-key-file:%$/new.key";
    for (edit, is_reported) in [
        (peer_tls("used", "ca", ",%client-cert-auth:%true"), false),
        (peer_tls("new", "ca", ""), true),
        (peer_tls("used", "other-ca", ""), true),
        (peer_tls("used", "ca", dials_with_new), true),
    ] {
        fixture.edit(&edit);
        assert_eq!(has_error(&fixture, "unknown authority").await, is_reported, "{edit}");
    }
    fixture.edit(&peer_tls("bad", "issuer", ""));
    assert!(has_error(&fixture, "incompatible key usage").await);

    // The member reports the files that it reloads by itself, unless their settings change.
    fixture.edit(&used);
    std::fs::remove_file(&quota_file).unwrap();
    std::fs::remove_file(fixture.folder.path().join("used.key")).unwrap();
    assert_eq!(trial(&fixture).await.start_errors, [""; 0]);
    let metrics = Port::take().unwrap();
    for (key, value) in [
        ("client-transport-security", "{auto-tls:%true}"),
        ("self-signed-cert-validity", "2"),
        ("listen-metrics-urls", &metrics.url()),
    ] {
        fixture.edit(&format!("{key}={value}"));
        assert!(has_error(&fixture, "used.key").await, "{key}");
        fixture.edit(&format!("{key}="));
    }
    server.abort();
}
