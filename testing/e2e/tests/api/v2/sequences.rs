//! Generated sequences of key requests get the same statuses, headers, JSON and indexes from Go
//! etcd and from the server under test, apart from times.
//!
//! `OXETCD_V2_SEQUENCES` sets their number, and `OXETCD_SEED` the first seed. The sequences share
//! the servers, so a long run also overflows the event history.

use std::collections::BTreeMap;

use e2e::{count, runtime};
use serde_json::{Value, json};

use super::client::{Pair, Pending, Reply};
use super::generator::{Generator, NAMES, Step};

const STEPS: usize = 80;

#[test]
fn generated_sequences_match_go() {
    let mut run =
        Run { pair: Pair::start(), seed: 0, history: Vec::new(), outcomes: BTreeMap::new() };
    let first = count("OXETCD_SEED", 1);
    runtime().block_on(async {
        for seed in first..first + count("OXETCD_V2_SEQUENCES", 6) {
            run.sequence(seed).await;
        }
    });
    println!("{} equal responses: {:?}", run.outcomes.values().sum::<u64>(), run.outcomes);
    assert!(run.outcomes.len() >= 12, "too few kinds of outcome: {:?}", run.outcomes);
}

struct Run {
    pair: Pair,
    seed: u64,
    /// The requests of the current sequence.
    history: Vec<String>,
    /// The number of responses by action or error code.
    outcomes: BTreeMap<String, u64>,
}

impl Run {
    async fn sequence(&mut self, seed: u64) {
        (self.seed, self.history) = (seed, Vec::new());
        let (mut generator, mut waits) = (Generator::new(seed), Vec::new());
        for _ in 0..STEPS {
            let step = generator.step();
            if step.is_wait {
                waits.push((self.open(&step.request).await, step));
            } else {
                let (index, json) = self.send(&step.request).await;
                generator.observe(&step, index, &json);
            }
        }
        self.send("GET /v2/keys?recursive=true&sorted=true").await;
        // A wait may start a few indexes ahead.
        for _ in 0..3 {
            self.send("PUT /v2/keys/end").await;
        }
        for (number, (pending, step)) in waits.into_iter().enumerate() {
            self.finish_wait(pending, &step, &format!("end-{number}-")).await;
        }
        let listing = self.send("GET /v2/keys?sorted=true").await.1;
        let keys = listing["node"]["nodes"].as_array().into_iter().flatten();
        let in_order = keys.filter_map(|node| node["key"].as_str().unwrap().strip_prefix("/0"));
        for name in in_order.map(|rest| format!("0{rest}")).chain(NAMES.map(str::to_owned)) {
            self.send(&format!("DELETE /v2/keys/{name}?recursive=true")).await;
        }
    }

    /// Writes `marker` to the key of a wait, and compares the events up to that one.
    async fn finish_wait(&mut self, [go, tested]: [Pending; 2], step: &Step, marker: &str) {
        let key = if step.key.is_empty() { "/end" } else { &step.key };
        let top = key.split('/').nth(1).unwrap();
        self.send(&format!("DELETE /v2/keys/{top}?recursive=true")).await;
        self.send(&format!("PUT /v2/keys{key} value={marker}")).await;
        let replies =
            [go.read_through(Some(marker)).await, tested.read_through(Some(marker)).await];
        self.compare(&step.request, replies);
    }

    async fn open(&mut self, request: &str) -> [Pending; 2] {
        self.history.push(request.to_owned());
        let [go, tested] = &self.pair.clients;
        tokio::join!(go.open(request), tested.open(request)).into()
    }

    /// Returns the store's index and the JSON.
    async fn send(&mut self, request: &str) -> (u64, Value) {
        let [go, tested] = self.open(request).await;
        let replies = [go.read_through(None).await, tested.read_through(None).await];
        let result = (replies[0].headers["x-etcd-index"].parse().unwrap(), replies[0].json());
        self.compare(request, replies);
        result
    }

    fn compare(&mut self, request: &str, replies: [Reply; 2]) {
        let is_sorted = request.contains("sorted=true");
        let [go, tested] = replies.map(|reply| {
            let Reply { status, headers, body } = reply.masked();
            let mut lines: Vec<Value> =
                body.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
            for line in &mut lines {
                for node in line.as_object_mut().unwrap().values_mut() {
                    normalize(node, is_sorted);
                }
            }
            json!({ "status": status, "headers": headers, "lines": lines })
        });
        let (seed, history) = (self.seed, &self.history);
        assert!(
            go == tested,
            "{}\nseed {seed}: {request}\nGo:     {go}\ntested: {tested}",
            history.join("\n")
        );
        let first = &go["lines"][0];
        let outcome =
            first["action"].as_str().map_or(first["errorCode"].to_string(), str::to_owned);
        *self.outcomes.entry(outcome).or_default() += 1;
    }
}

/// Masks a node's times, and orders a listing that was not requested in order.
fn normalize(node: &mut Value, is_sorted: bool) {
    if let Some(expiration) = node.get_mut("expiration") {
        *expiration = expiration.is_string().into();
    }
    if let Some(ttl) = node.get_mut("ttl") {
        *ttl = (ttl.as_i64().unwrap() + 500).div_euclid(1000).into();
    }
    if let Some(Value::Array(children)) = node.get_mut("nodes") {
        if !is_sorted {
            children.sort_by_key(|child| child["key"].to_string());
        }
        children.iter_mut().for_each(|child| normalize(child, is_sorted));
    }
}
