//! Long histories with many concurrent clients: correct ones pass, and a single wrong response is
//! detected. `CHECKER_CALLS` sets their length.

use checker::{Call, Kind, Member, Outcome, Reply, Time};
use proto::etcdserverpb::PutResponse;
use std::time::{Duration, Instant};

use crate::support::{Recorder, all_keys};

/// A deterministic random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

/// A history of calls that take effect sequentially but overlap in time.
fn history(seed: u64, calls: u64) -> Recorder {
    let mut random = Random(seed);
    let mut recorder = Recorder::new();
    for number in 0..calls {
        let effect = Time::millis(1000 + number);
        let key = format!("k{}", random.below(50));
        let value = format!("v{number}");
        let call = match random.below(10) {
            0..5 => {
                recorder.put(&key, &value);
                recorder.history.operations.len() - 1
            }
            5 => recorder.delete(&key),
            6 => {
                // The response is lost.
                recorder.apply_put(&key, &value, 0);
                recorder.record(0, Recorder::put_call(&key, &value), Outcome::Unknown)
            }
            _ => recorder.read(&key),
        };
        let operation = &mut recorder.history.operations[call];
        operation.client = (number % 50) as u32;
        operation.member = Member((number % 3) as u32);
        operation.begin = Time(effect.0 - Duration::from_millis(random.below(20)));
        if let Outcome::Done { end, .. } = &mut operation.outcome {
            *end = effect.after(Duration::from_millis(random.below(20)));
        }
    }
    recorder.now = Time::millis(2000 + calls);
    for member in 0..3 {
        recorder.watch(member, all_keys());
    }
    // A member's headers may be out of order here, because no real process produced them.
    recorder
}

/// The kinds of violation found, except per-member ordering, which these histories do not keep.
fn violations(recorder: &Recorder) -> Vec<Kind> {
    let report = recorder.check();
    report.found.keys().copied().filter(|kind| *kind != Kind::WentBack).collect()
}

#[test]
fn long_correct_history_is_clean() {
    let calls = std::env::var("CHECKER_CALLS").map_or(5_000, |text| text.parse().unwrap());
    let recorder = history(1, calls);
    let start = Instant::now();
    let report = recorder.check();
    let took = start.elapsed();
    assert!(report.is_clean(), "{report}");
    println!("{} in {took:.2?}", report.counts);
    assert!(report.counts.unknown_applied > calls / 20);
}

#[test]
fn any_wrong_response_is_detected() {
    for seed in 0..100 {
        let mut random = Random(seed * 77 + 5);
        let mut recorder = history(seed, 300);
        assert_eq!(violations(&recorder), []);
        let succeeded = |recorder: &Recorder, call: usize| {
            matches!(recorder.history.operations[call].outcome, Outcome::Done { .. })
        };
        let call = loop {
            let call = random.below(300) as usize;
            if succeeded(&recorder, call) {
                break call;
            }
        };
        let is_put = matches!(recorder.history.operations[call].call, Call::Put(_));
        let Outcome::Done { reply, .. } = recorder.outcome(call) else { unreachable!() };
        match reply {
            // A `prev_kv` that was not requested.
            Reply::Put(reply) => {
                let kv = proto::mvccpb::KeyValue { version: 1, ..Default::default() };
                *reply = PutResponse { prev_kv: Some(kv), ..PutResponse::default() };
            }
            Reply::Delete(reply) => reply.deleted += 1,
            Reply::Range(reply) => reply.count += 1,
            _ => unreachable!(),
        }
        assert_ne!(violations(&recorder), [], "seed {seed}");
        // The correct response with the header of another revision.
        let mut recorder = history(seed, 300);
        let Outcome::Done { header: moved, .. } = recorder.outcome(call) else { unreachable!() };
        moved.revision += if moved.revision > 50 { -50 } else { 50 };
        assert_ne!(violations(&recorder), [], "seed {seed}, put {is_put}");
    }
}
