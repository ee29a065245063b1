//! A member whose system calls fail with `EINTR`, as they can on a network file system.

use std::fs::{self, File};

use e2e::{Member, runtime, server_under_test};
use harness::poll::until;
use harness::{Background, Tool};
use proto::etcdserverpb::DefragmentRequest;

/// The names of the last two differ between architectures.
const CALLS: &str = "pwritev,flock,statfs,/^rename,/^unlink";

#[test]
#[ignore = "needs strace, and permission to trace"]
fn interrupted_calls_are_repeated() {
    let member = Member::started("interrupted", server_under_test(), &[]);
    let log = member.folder().join("strace.log");
    let mut strace = Tool::find("strace", "strace").unwrap().command(None);
    strace.args(["-f", "-p", &member.server().pid().to_string()]);
    strace.args(["-e", &format!("trace={CALLS}")]);
    strace.args(["-e", &format!("inject={CALLS}:error=EINTR:when=1+2")]);
    let _strace = Background(strace.stderr(File::create(&log).unwrap()).spawn().unwrap());
    let trace = || fs::read_to_string(&log).unwrap();
    until("strace attaches", || trace().contains("attached"));

    runtime().block_on(async {
        let mut api = member.api().await;
        api.put(b"key", b"value").await.unwrap();
        api.maintenance.defragment(DefragmentRequest {}).await.unwrap();
        assert_eq!(api.all_at(0).await.unwrap().kvs.len(), 1);
    });
    for call in ["pwritev", "flock", "rename"] {
        until(call, || trace().lines().any(|it| it.contains(call) && it.contains("(INJECTED)")));
    }
}
