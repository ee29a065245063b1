//! Generates requests for `/v2/keys` over a few keys, so that they often meet each other's nodes.

use std::collections::BTreeMap;

use env::{Rng, SeededRng};
use serde_json::Value;

/// The percent-encoded components of keys. One is hidden.
pub const NAMES: [&str; 5] = ["a", "b", "ab", "_h", "%C3%A4%20%3C"];
const VALUES: [&str; 5] = ["1", "2", "", "x+y%26%22%0A", "%E2%80%A8%3E"];
/// Far longer than a test, so that nothing expires.
const TTLS: [&str; 4] = ["100000", "200000", "300000", ""];
#[rustfmt::skip]
const INVALID: [&str; 16] = [
    "prevIndex=x", "prevIndex=", "waitIndex=-1", "recursive=yes", "sorted=", "wait=2", "dir=no",
    "quorum=x", "stream=x", "prevValue=", "noValueOnSuccess=x", "ttl=1.5", "prevExist=x",
    "refresh=x", "value=%zz", "a;b",
];

pub struct Generator {
    rng: SeededRng,
    /// The store's index.
    index: u64,
    /// The index of the last write to each key, for conditions that hold.
    written: BTreeMap<String, u64>,
}

pub struct Step {
    /// `METHOD PATH [BODY]`.
    pub request: String,
    /// The percent-encoded key; empty for the root.
    pub key: String,
    pub is_wait: bool,
}

impl Generator {
    pub const fn new(seed: u64) -> Self {
        Self { rng: SeededRng::new(seed), index: 0, written: BTreeMap::new() }
    }

    /// Takes note of the response to a step.
    pub fn observe(&mut self, step: &Step, index: u64, json: &Value) {
        self.index = self.index.max(index);
        if let Some(modified) = json["node"]["modifiedIndex"].as_u64() {
            self.written.insert(step.key.clone(), modified);
        }
    }

    pub fn step(&mut self) -> Step {
        let key = self.key();
        let (method, mut parameters, is_wait) = match self.rng.below(20) {
            0..8 => ("PUT", self.put(&key), false),
            8..10 => ("POST", self.contents(), false),
            10..13 => ("DELETE", self.delete(&key), false),
            13..17 => ("GET", self.flags(&["recursive", "sorted", "quorum"], 2), false),
            17 => ("HEAD", self.flags(&["recursive", "quorum", "wait"], 3), false),
            _ => ("GET", self.wait(&key), true),
        };
        if !is_wait && self.one_in(15) {
            parameters.insert(0, self.pick(&INVALID).to_owned());
        }
        let has_body = matches!(method, "PUT" | "POST");
        let in_body = if has_body { self.rng.below(parameters.len() as u64 + 1) } else { 0 };
        let (body, query) = parameters.split_at(usize::try_from(in_body).unwrap());
        let slash = if self.one_in(10) { "/" } else { "" };
        let request =
            format!("{method} /v2/keys{key}{slash}?{} {}", query.join("&"), body.join("&"));
        Step { request, key, is_wait }
    }

    fn key(&mut self) -> String {
        if !self.written.is_empty() && self.one_in(2) {
            let position = usize::try_from(self.rng.below(self.written.len() as u64)).unwrap();
            return self.written.keys().nth(position).unwrap().clone();
        }
        let depth = if self.one_in(20) { 0 } else { 1 + self.rng.below(3) };
        (0..depth).map(|_| format!("/{}", self.pick(&NAMES))).collect()
    }

    fn contents(&mut self) -> Vec<String> {
        let mut parameters = self.flags(&["dir", "noValueOnSuccess"], 6);
        if !self.one_in(6) {
            parameters.push(format!("value={}", self.pick(&VALUES)));
        }
        if self.one_in(4) {
            parameters.push(format!("ttl={}", self.pick(&TTLS)));
        }
        parameters
    }

    fn put(&mut self, key: &str) -> Vec<String> {
        let mut parameters = self.contents();
        if self.one_in(6) {
            if !self.one_in(5) {
                parameters = self.flags(&["dir"], 4);
                parameters.push(format!("ttl={}", self.pick(&TTLS)));
            }
            parameters.push("refresh=true".to_owned());
        }
        if self.one_in(3) {
            parameters.push(format!("prevExist={}", self.pick(&["true", "false", "1", "F"])));
        }
        parameters.extend(self.conditions(key));
        parameters
    }

    fn delete(&mut self, key: &str) -> Vec<String> {
        [self.flags(&["dir", "recursive"], 3), self.conditions(key)].concat()
    }

    fn conditions(&mut self, key: &str) -> Vec<String> {
        let mut parameters = Vec::new();
        if self.one_in(6) {
            parameters.push(format!("prevValue={}", self.pick(&VALUES)));
        }
        if self.one_in(6) {
            let index = self.written.get(key).copied().unwrap_or(0) + u64::from(self.one_in(3));
            parameters.push(format!("prevIndex={index}"));
        }
        parameters
    }

    /// A wait that a later write to `key` is sure to finish, or to any key if `key` is the root.
    fn wait(&mut self, key: &str) -> Vec<String> {
        let recursive = key.is_empty() || self.one_in(2);
        let start = match self.rng.below(6) {
            // A stream that starts in the history delivers only one event.
            0 | 1 => "stream=true".to_owned(),
            2 => String::new(),
            3 => format!("waitIndex={}", self.index.saturating_sub(990 + self.rng.below(20))),
            _ => format!("waitIndex={}", (self.index + 3).saturating_sub(self.rng.below(20))),
        };
        vec![format!("wait=true&recursive={recursive}"), start]
    }

    /// Sets each flag with a probability of one in `odds`.
    fn flags(&mut self, names: &[&str], odds: u64) -> Vec<String> {
        names.iter().filter(|_| self.one_in(odds)).map(|name| format!("{name}=true")).collect()
    }

    fn one_in(&mut self, odds: u64) -> bool {
        self.rng.below(odds) == 0
    }

    fn pick<'a>(&mut self, items: &[&'a str]) -> &'a str {
        items[usize::try_from(self.rng.below(items.len() as u64)).unwrap()]
    }
}
