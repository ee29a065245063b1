//! The cause of a slow put or get, at the leader and at a follower: in the request's log line, and
//! as `etcdctl top --cluster` finds it.

use std::any::Any;
use std::time::Duration;

use activity::{Counter, CpuSample, Examined, Period};
use auth::Identity;
use env::Monotonic;
use node::stepped::Worker;
use proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, ResponseHeader,
};
use proto::oxetcd::v1::{ActivityResponse, SlowRequest};
use service::{Caller, Remote};
use tokio::task::JoinHandle;

use crate::support::put_request;
use crate::support::stepped::WITHOUT_WAL;
use crate::support::trio::{ROUND, Trio};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const OTHER: usize = 2;
const STALL: Duration = Duration::from_millis(600);
/// No tick is due during a stall, so a member whose step takes long is not paused.
const LONG_TICK: Duration = Duration::from_secs(2);
const SHORT_TICK: Duration = Duration::from_millis(100);
const WITHOUT_APPLY: [Worker; 3] = [Worker::Raft, Worker::Log, Worker::Commit];
const WITHOUT_COMMIT: [Worker; 3] = [Worker::Raft, Worker::Log, Worker::Apply];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Op {
    Put,
    Get,
    /// A serializable get, which runs for as long as a stall.
    LocalGet,
    /// A linearizable get that then runs for longer than a stall.
    LargeGet,
}

/// The member that is called, and the request.
const CASES: [(usize, Op); 4] =
    [(LEADER, Op::Put), (LEADER, Op::Get), (FOLLOWER, Op::Put), (FOLLOWER, Op::Get)];

/// What the leader and a follower log for a wait for their peers.
const WAITING: [&str; 2] = ["waiting for a quorum*", "waiting for the leader m*"];

fn connect(trio: &Trio, at: usize, address: &str) -> Caller {
    trio.seats[at].member.node().caller_at(&Remote::new(address))
}

/// Does what a transport does around a call, and takes every call for slow.
async fn timed(
    caller: &Caller,
    request: Box<dyn Any + Send>,
    serve: impl Future<Output = bool>,
) -> SlowRequest {
    let source = caller.source.as_ref().unwrap();
    let mut call = source.begin(&*request, 0);
    let sent_bytes = serve.await.then_some(0);
    let took = source.finish(&mut call, sent_bytes);
    source.record_slow(&call, "", (took, source.waits(&call, took)), sent_bytes).unwrap()
}

fn write(
    trio: &Trio,
    at: usize,
    caller: Caller,
    request: InternalRaftRequest,
) -> JoinHandle<SlowRequest> {
    let node = trio.seats[at].member.node();
    tokio::spawn(async move {
        let serve = async {
            let identity = Identity { user: "bob".to_owned(), revision: 0 };
            let result = node.propose_for(&caller, identity, request).await;
            result.map(|it| caller.source.as_ref().unwrap().applied(it.index.get())).is_ok()
        };
        timed(&caller, Box::new(PutRequest::default()), Box::pin(serve)).await
    })
}

/// Returns once the request has reached its member.
async fn send(trio: &Trio, at: usize, op: Op) -> JoinHandle<SlowRequest> {
    let caller = connect(trio, at, "victim");
    let node = trio.seats[at].member.node();
    let task = match op {
        Op::Put => write(trio, at, caller, put_request("k", "v")),
        _ => tokio::spawn(async move {
            let serializable = op == Op::LocalGet;
            let serve = async {
                let is_served = serializable || node.linearize().await.is_ok();
                match op {
                    Op::LocalGet => node.sleep(STALL).await,
                    Op::LargeGet => node.sleep(STALL + 10 * ROUND).await,
                    Op::Put | Op::Get => {}
                }
                is_served
            };
            timed(&caller, Box::new(RangeRequest { serializable, ..Default::default() }), serve)
                .await
        }),
    };
    tokio::task::yield_now().await;
    task
}

/// Runs all workers until the request has finished, and returns what its log line has.
async fn finish(trio: &mut Trio, task: JoinHandle<SlowRequest>) -> SlowRequest {
    trio.seats.iter_mut().for_each(|seat| seat.workers = &Worker::ALL);
    let deadline = trio.time + Duration::from_secs(60);
    while !task.is_finished() {
        assert!(trio.time < deadline, "the request is stuck");
        trio.round().await;
    }
    task.await.unwrap()
}

/// The cause that `top` prints for the victim, if it examines the members at these positions.
async fn top_of(trio: &mut Trio, positions: &[usize]) -> String {
    trio.run(STALL).await;
    let responses = Vec::from_iter(positions.iter().map(|at| {
        let node = trio.seats[*at].member.node();
        let header =
            Some(ResponseHeader { member_id: node.member_id().get(), ..Default::default() });
        ActivityResponse { header, ..node.activity().report(0).activity.unwrap() }
    }));

    let call = Period::before(Monotonic(0) + Duration::from_hours(100), ROUND);
    let all = Vec::from_iter(responses.iter().map(|response| Examined { response, call }));
    let mut causes = all.iter().filter_map(|member| {
        let victim = member.response.slow_requests.iter().find(|it| it.client == "victim")?;
        Some(member.cause(victim, &all))
    });
    causes.next().unwrap()
}

async fn top(trio: &mut Trio) -> String {
    top_of(trio, &[LEADER, FOLLOWER, OTHER]).await
}

/// Sends a request while these members are paused.
async fn during_pause(paused: &[usize], at: usize, op: Op) -> (Trio, SlowRequest) {
    let mut trio = Trio::start(SHORT_TICK, |_| ()).await;
    paused.iter().for_each(|it| trio.seats[*it].workers = &[]);
    let task = send(&trio, at, op).await;
    trio.run(STALL).await;
    let logged = finish(&mut trio, task).await;
    (trio, logged)
}

/// Adds two CPU samples, between which a counter has grown by a stall. Returns the pauses to log.
fn sample(trio: &Trio, at: usize, counter: Counter) -> Vec<(Duration, String)> {
    let node = trio.seats[at].member.node();
    let add = |time, value| {
        let mut sample = CpuSample::default();
        sample[counter as usize] = Some(value);
        node.activity().stalls().add_sample(time, sample)
    };
    add(Period::before(node.now(), 3 * STALL).start, 0);
    add(node.now(), STALL.as_nanos() as u64)
}

/// Compares with a pattern, in which `*` stands for any text.
#[track_caller]
fn assert_like(text: &str, pattern: &str) {
    let mut parts = pattern.split('*');
    let start = text.strip_prefix(parts.next().unwrap());
    let rest =
        parts.try_fold(start.unwrap_or_default(), |rest, part| Some(rest.split_once(part)?.1));
    let is_like = start.is_some() && rest.is_some_and(|it| it.is_empty() || pattern.ends_with('*'));
    assert!(is_like, "{text:?} is not like {pattern:?}");
}

#[tokio::test]
async fn own_pause_is_named_and_gets_its_reason_from_the_next_sample() {
    for (at, op) in CASES {
        let (mut trio, logged) = during_pause(&[at], at, op).await;
        assert_like(&logged.cause, "this member was paused for 5* ms");

        let pauses = sample(&trio, at, Counter::Throttled);
        assert_eq!(pauses.last().unwrap().1, "throttled");
        assert_like(&top(&mut trio).await, "this member was paused for 5* ms: throttled");
    }
}

#[tokio::test]
async fn short_pauses_add_up() {
    let mut trio = Trio::start(SHORT_TICK, |_| ()).await;
    let task = send(&trio, LEADER, Op::Put).await;
    for _ in 0..4 {
        trio.seats[LEADER].workers = &[];
        trio.run(STALL / 2).await;
        trio.seats[LEADER].workers = &WITHOUT_WAL;
        trio.round().await;
    }
    assert_like(&finish(&mut trio, task).await.cause, "this member was paused for 2* ms");
}

#[tokio::test]
async fn paused_leader_is_named_by_the_follower_and_explained_by_top() {
    for op in [Op::Put, Op::Get] {
        let (mut trio, logged) = during_pause(&[LEADER], FOLLOWER, op).await;
        let leader = trio.name(LEADER);
        assert_eq!(logged.cause, format!("waiting for the leader {leader}"));

        sample(&trio, LEADER, Counter::Raft);
        assert_like(&top(&mut trio).await, &format!("{leader} (leader): paused for 5* ms: no CPU"));
        let expected = format!("unknown, {}; not examined: {leader}", logged.cause);
        assert_eq!(top_of(&mut trio, &[FOLLOWER, OTHER]).await, expected);
    }
}

#[tokio::test]
async fn leader_names_the_follower_that_completed_its_quorum() {
    for op in [Op::Put, Op::Get] {
        let mut trio = Trio::start(SHORT_TICK, |_| ()).await;
        trio.seats[FOLLOWER].workers = &[];
        trio.seats[OTHER].workers = &[];
        let task = send(&trio, LEADER, op).await;
        trio.run(STALL).await;
        trio.seats[OTHER].workers = &Worker::ALL;
        trio.run(10 * ROUND).await;

        let expected = format!("waiting for a quorum, which {} completed", trio.name(OTHER));
        assert_eq!(finish(&mut trio, task).await.cause, expected);
        assert_like(&top(&mut trio).await, "m*: paused for * ms; m*: paused for * ms");
    }
}

#[tokio::test]
async fn slow_disks_of_the_other_members_delay_a_put() {
    for (at, slow) in [(LEADER, [FOLLOWER, OTHER]), (FOLLOWER, [LEADER, OTHER])] {
        let mut trio = Trio::start(LONG_TICK, |_| ()).await;
        slow.iter().for_each(|it| trio.delay_sync(*it, STALL));
        let task = send(&trio, at, Op::Put).await;
        assert_like(&finish(&mut trio, task).await.cause, WAITING[at]);

        let cause = top(&mut trio).await;
        assert_like(&cause, "m*: syncing * of the WAL for 600 ms; m*: syncing * for 600 ms");
        assert!(!cause.contains(&format!("{}:", trio.name(at))), "{cause}");
    }
}

#[tokio::test]
async fn slow_disks_are_innocent_of_a_slow_get() {
    for (at, slow) in [(LEADER, [FOLLOWER, OTHER]), (FOLLOWER, [LEADER, OTHER])] {
        // A stepped member does nothing else during its sync, which makes the get slow.
        let mut trio = Trio::start(LONG_TICK, |_| ()).await;
        slow.iter().for_each(|it| trio.delay_sync(*it, STALL));
        write(&trio, at, connect(&trio, at, "writer"), put_request("k", "v"));
        trio.run(6 * ROUND).await;

        let task = send(&trio, at, Op::Get).await;
        assert!(finish(&mut trio, task).await.took_nanos > STALL.as_nanos() as u64 / 2);
        assert_like(&top(&mut trio).await, &format!("unknown, {}", WAITING[at]));
    }
}

#[tokio::test]
async fn own_sync_is_named_alone_unless_its_thread_lacked_a_cpu() {
    for at in [LEADER, FOLLOWER] {
        let mut trio = Trio::start(LONG_TICK, |_| ()).await;
        (0..3).for_each(|it| trio.delay_sync(it, if it == at { STALL } else { STALL + 5 * ROUND }));
        let task = send(&trio, at, Op::Put).await;
        assert_like(&finish(&mut trio, task).await.cause, "syncing * B of the WAL for 600 ms");
        assert!(
            trio.seats[at]
                .member
                .metrics()
                .contains("oxetcd_stall_seconds_total{kind=\"sync\"} 0.6\n")
        );

        sample(&trio, at, Counter::Wal);
        let expected = "syncing * B of the WAL for 600 ms, or its thread's wait for a CPU";
        assert_like(&top(&mut trio).await, expected);
    }
}

/// The request is slow for a reason that leaves no stall: another member's WAL does not run, or its
/// messages are lost.
#[tokio::test]
async fn one_stalled_follower_of_three_is_innocent() {
    for (at, op) in CASES {
        let mut trio = Trio::start(SHORT_TICK, |_| ()).await;
        trio.seats[OTHER].workers = &[];
        let late = if at == LEADER { FOLLOWER } else { LEADER };
        match op {
            Op::Put => trio.seats[late].workers = &WITHOUT_WAL,
            _ => trio.cut_off = Some(late),
        }
        let task = send(&trio, at, op).await;
        trio.run(STALL).await;
        trio.cut_off = None;

        assert!(finish(&mut trio, task).await.took_nanos >= STALL.as_nanos() as u64);
        assert_like(&top(&mut trio).await, &format!("unknown, {}", WAITING[at]));
        let stalls = trio.seats[OTHER].member.node().activity().report(0).activity.unwrap().stalls;
        assert_like(&activity::describe(&stalls[0]), "paused for 5* ms");
    }
}

/// Commits another client's delete of two keys, which the member at `at` does not apply yet.
async fn before_large_delete(at: usize) -> Trio {
    let mut trio = Trio::start(LONG_TICK, |_| ()).await;
    for key in ["big/1", "big/2"] {
        let task = write(&trio, OTHER, connect(&trio, OTHER, "filler"), put_request(key, "secret"));
        finish(&mut trio, task).await;
    }
    trio.run(3 * ROUND).await;

    trio.seats[at].workers = &WITHOUT_APPLY;
    let delete = DeleteRangeRequest { key: "big/".into(), range_end: "big0".into(), prev_kv: true };
    let delete = InternalRaftRequest { delete_range: Some(delete), ..Default::default() };
    write(&trio, OTHER, connect(&trio, OTHER, "deleter"), delete);
    trio.run(10 * ROUND).await;
    trio
}

#[tokio::test]
async fn large_delete_is_named_with_its_sender() {
    for (at, op) in CASES {
        let mut trio = before_large_delete(at).await;
        let task = send(&trio, at, op).await;
        trio.run(10 * ROUND).await;
        trio.seats[at].member.apply_slowly(STALL);

        let logged = finish(&mut trio, task).await.cause;
        assert_like(&logged, "behind DeleteRange big/ (2 keys, user bob, index *)");
        assert_eq!(top(&mut trio).await, format!("{logged}, sent by deleter"));
    }
}

#[tokio::test]
async fn large_entry_is_not_behind_itself_and_shows_no_value() {
    for at in [LEADER, FOLLOWER] {
        let mut trio = Trio::start(LONG_TICK, |_| ()).await;
        trio.seats[at].workers = &WITHOUT_APPLY;
        let task = write(&trio, at, connect(&trio, at, "victim"), put_request("\x1b", "secret"));
        trio.run(10 * ROUND).await;
        trio.seats[at].member.apply_slowly(STALL);

        let logged = finish(&mut trio, task).await;
        assert_eq!(logged.cause, format!(r"applying Put \x1b (user bob, index {})", logged.index));
        sample(&trio, at, Counter::Apply);
        assert_eq!(top(&mut trio).await, logged.cause + ", or its thread's wait for a CPU");
    }
}

#[tokio::test]
async fn large_delete_before_the_request_is_innocent() {
    for (at, op) in CASES {
        let mut trio = before_large_delete(at).await;
        trio.seats[at].member.apply_slowly(STALL);
        trio.run(STALL).await;

        // The request waits for apply too, which does not run.
        write(&trio, OTHER, connect(&trio, OTHER, "writer"), put_request("k", "v"));
        trio.run(10 * ROUND).await;
        let task = send(&trio, at, op).await;
        trio.run(STALL / 2).await;
        let logged = finish(&mut trio, task).await;
        assert!(logged.waits.unwrap().apply_nanos > logged.took_nanos / 2, "{logged:?}");
        assert_eq!([logged.cause, top(&mut trio).await], ["", ""]);
    }
}

#[tokio::test]
async fn large_entry_is_innocent_of_a_get_that_does_not_wait_for_it() {
    for at in [LEADER, FOLLOWER] {
        for op in [Op::LocalGet, Op::LargeGet] {
            let mut trio = Trio::start(LONG_TICK, |_| ()).await;
            let task = send(&trio, at, op).await;
            trio.run(6 * ROUND).await;

            trio.seats[at].workers = &WITHOUT_APPLY;
            write(&trio, OTHER, connect(&trio, OTHER, "writer"), put_request("k", "v"));
            trio.run(10 * ROUND).await;
            trio.seats[at].member.apply_slowly(STALL);
            assert_eq!(finish(&mut trio, task).await.cause, "", "{op:?}");
        }
    }
}

#[tokio::test]
async fn full_write_buffer_is_named() {
    for (at, op) in CASES {
        let mut trio = Trio::start(LONG_TICK, |it| it.limits.buffer_bytes = 64 << 10).await;
        trio.seats[at].workers = &WITHOUT_COMMIT;
        for _ in 0..3 {
            write(
                &trio,
                OTHER,
                connect(&trio, OTHER, "writer"),
                put_request("k", &"v".repeat(70_000)),
            );
            trio.run(10 * ROUND).await;
        }

        let task = send(&trio, at, op).await;
        trio.run(STALL).await;
        assert_eq!(finish(&mut trio, task).await.cause, "behind a full write buffer");
    }
}

#[tokio::test]
async fn full_window_is_named_for_the_put_that_waited_for_it() {
    for at in [LEADER, FOLLOWER] {
        let mut trio = Trio::start(LONG_TICK, |_| ()).await;
        trio.seats[at].workers = &WITHOUT_APPLY;
        let caller = connect(&trio, at, "victim");
        let large = put_request("k", &"v".repeat(1_000_000));
        let mut puts =
            Vec::from_iter((0..14).map(|_| write(&trio, at, caller.clone(), large.clone())));
        trio.run(STALL).await;

        let last = finish(&mut trio, puts.pop().unwrap()).await;
        assert_eq!(last.cause, "the window of proposals was full");
        assert_eq!(finish(&mut trio, puts.remove(0)).await.cause, "");
    }
}

#[tokio::test]
async fn election_is_named() {
    for (at, op) in CASES {
        let mut trio = Trio::start(SHORT_TICK, |_| ()).await;
        trio.cut_off = Some(LEADER);
        // The election comes after 10 to 20 ticks, and its stall has the last 10 of them.
        trio.run(4 * SHORT_TICK).await;

        let task = send(&trio, at, op).await;
        let cause = finish(&mut trio, task).await.cause;
        match at {
            LEADER => assert_eq!(cause, "there was no leader"),
            _ => {
                assert_like(&cause, &format!("the leader was {}, and is now m*", trio.name(LEADER)))
            }
        }
    }
}
