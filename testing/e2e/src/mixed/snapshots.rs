//! Makes a lagging follower need a raft snapshot, and detects that it received one.

use harness::{GoRelease, Member, http_get_at, poll};
use std::time::Duration;

/// How often a follower is left behind. A Go leader does not compact its raft log for 30 s after
/// it sent a snapshot to any member, so these attempts must outlast that.
pub const ATTEMPTS_MAX: usize = 8;

/// How long each attempt waits for the snapshot.
const ATTEMPT: Duration = Duration::from_secs(5);

/// Flags that keep the raft log short. Both `release` and oxetcd accept them.
pub const fn flags(release: GoRelease) -> &'static [&'static str] {
    const COUNT: &str = "--snapshot-count=100";
    match release {
        GoRelease::V3_4 | GoRelease::V3_5_1 => &[COUNT],
        GoRelease::V3_5 | GoRelease::V3_5Newest => {
            &[COUNT, "--experimental-snapshot-catchup-entries=50"]
        }
        GoRelease::V3_6 | GoRelease::V3_7 => &[COUNT, "--snapshot-catchup-entries=50"],
    }
}

/// With [`flags`], a follower that lags by more entries than this gets a snapshot.
pub const fn lag(release: GoRelease) -> i64 {
    match release {
        GoRelease::V3_4 | GoRelease::V3_5_1 => 5_200,
        GoRelease::V3_5 | GoRelease::V3_5Newest | GoRelease::V3_6 | GoRelease::V3_7 => 150,
    }
}

/// The id of a peer that has sent `member` a snapshot since the member started.
pub fn sender_to(member: &Member) -> Option<u64> {
    let sender = |line: &str| {
        let rest = line.strip_prefix("etcd_network_snapshot_receive_success{From=\"")?;
        let (id, count) = rest.split_once("\"} ")?;
        u64::from_str_radix(id, 16).ok().filter(|_| count != "0")
    };
    let received = || {
        let metrics = http_get_at(member.address.client, "/metrics").unwrap();
        metrics.body.lines().find_map(sender)
    };
    poll::within(ATTEMPT, "a snapshot arrives", received).ok()
}
