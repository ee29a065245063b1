//! `defrag` directly after `compact`.

use crate::fixture::{Etcd, Member, etcdctl, run};

#[test]
#[ignore = "outlasts the default --command-timeout"]
fn defrag_waits_for_a_compaction_unless_a_timeout_is_given() {
    for (pause, flag, code) in [("7s", "--dial-timeout=30s", 0), ("1h", "--command-timeout=1s", 1)]
    {
        let pause = format!("--compaction-sleep-interval={pause}");
        let flags = ["--compaction-batch-limit=1", &pause];
        let member = Member::with_flags(Etcd::Oxetcd.program(), &flags);
        for _ in 0..3 {
            member.ok("put k v");
        }
        member.ok("compact 4");

        let finished = run(member.command(&etcdctl(), &format!("defrag {flag}")));
        assert_eq!(finished.code, code, "{flag}: {}", finished.err());
    }
}
