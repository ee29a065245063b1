//! Lease IDs with the sign bit set, which a client may choose.

use client::{Client, Safety};
use proto::etcdserverpb::LeaseGrantRequest;

use crate::fixture::{Member, TIMEOUTS, command, go, run};
use crate::running::program;

#[tokio::test]
#[ignore = "needs Go etcd"]
async fn negative_id_is_printed_as_in_go_and_accepted_in_both_spellings() {
    const SIGNED: &str = "-0001234abcd5678";
    let member = Member::go();
    let options = client::Options { dial_timeout: harness::poll::DEADLINE, ..Default::default() };
    let client = Client::connect([member.endpoint()]).options(options).await.unwrap();
    let output = |program: &std::path::Path, line: &str| {
        let line = format!("{} {} {line}", member.flags[0], TIMEOUTS.join(" "));
        let finished = run(command(program, &line));
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
        finished.out()
    };
    let etcdctl = |line: &str| output(&program("etcdctl"), line);

    for id in [SIGNED, "ffffedcb5432a988"] {
        let request = LeaseGrantRequest { ttl: 600, id: -0x1234_abcd_5678 };
        client.send(Safety::Write, &request).await.unwrap();
        assert_eq!(etcdctl("lease list"), output(&go("etcdctl"), "lease list"));
        etcdctl(&format!("put k v --lease={id}"));
        for line in [
            "get k -w fields --hex".to_owned(),
            format!("lease timetolive -- {id}"),
            format!("lease keep-alive --once -- {id}"),
            format!("lease revoke -- {id}"),
            format!("lease timetolive -- {id}"),
            format!("lease keep-alive -- {id}"),
        ] {
            let printed = etcdctl(&line);
            assert!(printed.contains(SIGNED), "{line}: {printed}");
        }
    }
}
