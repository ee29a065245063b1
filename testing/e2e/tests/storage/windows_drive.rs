//! A member on a Windows drive under Docker Desktop, which `windows_drive.c` imitates.

use std::fs;

use e2e::{Member, preload_library, runtime, server_under_test};
use harness::poll::until_async;
use proto::etcdserverpb::DefragmentRequest;

fn member_on_drive() -> Member {
    let mut member = Member::new("windows-drive", server_under_test(), &[]);
    let library = member.folder().join("windows_drive.so");
    member.options.variables.push(preload_library(include_str!("windows_drive.c"), &library));
    member
}

#[test]
#[ignore = "needs a C compiler"]
fn member_starts_and_defragments() {
    let mut member = member_on_drive();
    member.start();
    runtime().block_on(async {
        let mut api = member.api().await;
        api.put(b"before", b"value").await.unwrap();
        api.maintenance.defragment(DefragmentRequest {}).await.unwrap();
        api.put(b"after", b"value").await.unwrap();
    });
    member.terminate();

    member.start();
    let found = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
    assert_eq!(found.kvs.len(), 2);
}

#[test]
#[ignore = "needs a C compiler"]
fn renamed_audit_log_is_created_again() {
    let mut member = member_on_drive();
    let log = member.folder().join("audit.log");
    member.options.arguments.push(format!("--audit-log={}", log.display()));
    member.start();

    fs::rename(&log, log.with_extension("log.1")).unwrap();
    runtime().block_on(async {
        member.api().await.put(b"audited-key", b"value").await.unwrap();
        let has_line = async || fs::read_to_string(&log).is_ok_and(|it| it.contains("audited-key"));
        until_async("the new file has the put", has_line).await;
    });
}

#[test]
#[ignore = "needs a C compiler"]
fn renamed_log_is_created_again_when_it_is_full() {
    let mut member = member_on_drive();
    let log = member.folder().join("rotated.log");
    fs::write(&log, vec![b'\n'; (1 << 20) - (64 << 10)]).unwrap();
    member.options.arguments.extend([
        format!("--log-outputs=stderr,{}", log.display()),
        "--enable-log-rotation".to_owned(),
        r#"--log-rotation-config-json={"maxsize":1}"#.to_owned(),
        "--warning-apply-duration=1ns".to_owned(),
    ]);
    member.start();

    fs::rename(&log, log.with_extension("log.1")).unwrap();
    runtime().block_on(async {
        let api = member.api().await;
        until_async("the log exists again", async || {
            // Each put counts as slow, and is logged.
            for _ in 0..20 {
                api.put(b"key", b"value").await.unwrap();
            }
            log.exists()
        })
        .await;
    });
}
