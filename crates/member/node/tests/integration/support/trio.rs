//! Three stepped members that exchange their raft messages. Their clocks differ by hours.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::{Monotonic, WallTime};
use node::Options;
use node::stepped::Worker;
use peer_api::Incoming;
use simenv::{Operation, SimDisk};

use super::follower::Recorder;
use super::stepped::SteppedMember;

/// The time of one round.
pub const ROUND: Duration = Duration::from_millis(10);

/// A member of the trio.
pub struct Seat {
    pub member: SteppedMember,
    /// The workers that step.
    pub workers: &'static [Worker],
    network: Recorder,
    /// Its clock when the trio's time was zero.
    origin: Monotonic,
}

/// The members, with the leader first.
pub struct Trio {
    pub seats: Vec<Seat>,
    pub time: Duration,
    /// The position of a member whose messages are lost.
    pub cut_off: Option<usize>,
}

impl Trio {
    /// Returns just after a tick of each member, once all know the leader.
    pub async fn start(tick: Duration, change: impl Fn(&mut Options)) -> Self {
        let url = |number| format!("http://127.0.0.{number}:2380");
        let mut trio = Self { seats: Vec::new(), time: Duration::ZERO, cut_off: None };
        for number in 1..=3 {
            let mut options = Options {
                name: format!("m{number}"),
                peer_urls: vec![url(number).parse().unwrap()],
                initial_cluster: [1, 2, 3].map(|it| format!("m{it}={}", url(it))).join(","),
                enforce_agreement: false,
                snapshot_count: 10_000,
                ..super::options(Path::new("/data"))
            };
            options.settings.tick = tick;
            options.settings.election = tick * options.election_ticks;
            change(&mut options);

            let network = Recorder::default();
            let opening = SteppedMember::open(SimDisk::new(), Arc::new(network.clone()), &options);
            let member = opening.await.unwrap();
            network.respond_not_found();
            member.skip(Duration::from_hours(number));
            member.clock().set_wall(WallTime((500_000 - number) * 3_600_000_000_000));
            trio.seats.push(Seat { origin: member.now(), member, workers: &Worker::ALL, network });
        }

        let step = tick / 10 - ROUND;
        while trio.seats.iter().any(|seat| seat.member.node().raft().leader.get() == 0) {
            assert!(trio.time < 60 * tick, "no leader is elected");
            trio.round().await;
            trio.seats.iter().for_each(|seat| seat.member.skip(step));
            trio.time += step;
        }
        trio.run(tick).await;
        trio.seats.sort_by_key(|seat| !seat.member.node().raft().is_leader);

        // The members tick together, because their first steps were simultaneous.
        trio.run(
            tick + ROUND - Duration::from_nanos((trio.time.as_nanos() % tick.as_nanos()) as u64),
        )
        .await;
        trio
    }

    /// The name of the member at a position.
    pub fn name(&self, at: usize) -> String {
        let node = self.seats[at].member.node();
        node.view().cluster.member(node.member_id()).unwrap().attributes.name.clone()
    }

    /// Lets the next sync of a member's WAL take `time`.
    pub fn delay_sync(&self, at: usize, mut time: Duration) {
        let member = &self.seats[at].member;
        let clock = member.clock();
        member.disk.set_fault(move |operation, path| {
            if operation == Operation::Sync && path.to_string_lossy().contains("/wal") {
                clock.advance(std::mem::take(&mut time));
            }
            None
        });
    }

    /// Lets `time` pass.
    pub async fn run(&mut self, time: Duration) {
        let end = self.time + time;
        while self.time < end {
            self.round().await;
        }
    }

    /// A member whose work has taken long is ahead of the others, and rests until they catch up.
    pub async fn round(&mut self) {
        for at in 0..self.seats.len() {
            let seat = &mut self.seats[at];
            if seat.member.now() > seat.origin + self.time {
                continue;
            }

            seat.member.work(seat.workers).await;
            self.deliver(at);
        }
        self.time += ROUND;
    }

    fn deliver(&self, from: usize) {
        for message in self.seats[from].network.take_all() {
            let is_receiver = |seat: &Seat| seat.member.node().member_id().get() == message.to;
            let to = self.seats.iter().position(is_receiver).unwrap();
            if self.cut_off.is_none_or(|at| at != from && at != to) {
                self.seats[to].member.node().receive(Incoming::Message(Box::new(message)));
            }
        }
    }
}
