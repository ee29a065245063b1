//! Every RPC with every identity, over gRPC and over each path of the JSON gateway.

use std::collections::BTreeSet;

use prost_reflect::Kind;
use serde_json::Value;

use super::fixture::{Fixture, Listener, Tokens};
use super::grpc;
use super::http1::{self, Until};
use super::identity::{IDENTITIES, Identity, NO_MESSAGE, ROOT_CERTIFICATE, Token};
use super::table::{Call, RPCS, Row};

/// Go's response to a gateway request with a common name while authentication is on.
const COMMON_NAME_REFUSED: &str = "CommonName of client sending a request against gateway";

/// How a request reaches the API.
#[derive(Clone, Copy, Debug)]
pub enum Transport {
    Grpc,
    Gateway(&'static str),
}

pub struct Matrix {
    pub fixture: Fixture,
    identities: Vec<Identity>,
    /// Every error that was returned.
    errors: String,
    mismatches: Vec<String>,
    cells: usize,
}

#[test]
fn every_rpc_has_a_row() {
    let rows: BTreeSet<String> = RPCS.iter().map(|row| row.call.0.to_owned()).collect();
    let methods: BTreeSet<String> = grpc::methods().iter().map(grpc::short_name).collect();
    assert_eq!(methods.len(), grpc::methods().len(), "short names are ambiguous");
    assert_eq!(rows, methods);
}

#[tokio::test]
#[ignore = "long run"]
async fn grpc_follows_the_table_with_jwts() {
    let mut matrix = Matrix::start(Tokens::Jwt).await;
    for row in RPCS {
        matrix.check(row, Transport::Grpc).await;
    }
    matrix.finish();
}

#[tokio::test]
async fn grpc_follows_the_table_with_simple_tokens() {
    let mut matrix = Matrix::start(Tokens::Simple).await;
    // A simple token has no revision, and certificates do not depend on the kind of token.
    matrix
        .identities
        .retain(|identity| identity.token != Token::Stale && identity.common_name.is_none());
    for row in RPCS {
        matrix.check(row, Transport::Grpc).await;
    }
    matrix.finish();
}

#[tokio::test]
#[ignore = "long run"]
async fn gateway_follows_the_table() {
    let mut matrix = Matrix::start(Tokens::Jwt).await;
    for route in json_gateway::ROUTES {
        let method = grpc::short_name(&route.descriptor());
        let rows: Vec<&Row> = RPCS.iter().filter(|row| row.call.0 == method).collect();
        assert!(!rows.is_empty(), "{} has no row in the authorization table", route.path);
        for row in rows {
            matrix.check(row, Transport::Gateway(route.path)).await;
        }
    }
    for row in RPCS.iter().filter(|row| row.call.0 == "KV/Put") {
        matrix.check(row, Transport::Gateway("/v3beta/kv/put")).await;
    }
    matrix.finish();
}

impl Matrix {
    pub async fn start(tokens: Tokens) -> Self {
        let (fixture, identities) = (Fixture::start(tokens).await, IDENTITIES.to_vec());
        Self { fixture, identities, errors: String::new(), mismatches: Vec::new(), cells: 0 }
    }

    fn finish(self) {
        println!("{} requests checked", self.cells);
        assert!(self.mismatches.is_empty(), "{}", self.mismatches.join("\n"));
        self.fixture.assert_no_secret_leaked(&self.errors);
    }

    /// The refused callers must leave the database as it is, and each allowed caller of a write must
    /// change it, which shows that the comparison would notice.
    async fn check(&mut self, row: &Row, transport: Transport) {
        let refusal = |identity: Identity| match transport {
            Transport::Grpc => identity.refusal(row.rule),
            Transport::Gateway(_) if identity.common_name.is_some_and(|name| !name.is_empty()) => {
                Some(COMMON_NAME_REFUSED)
            }
            Transport::Gateway(_) => identity.without_certificate().refusal(row.rule),
        };
        let (refused, allowed): (Vec<Identity>, Vec<Identity>) =
            self.identities.iter().partition(|identity| refusal(**identity).is_some());
        let writers = allowed.iter().map(std::slice::from_ref);
        let groups = match row.is_write {
            true => [&refused[..]].into_iter().chain(writers).collect(),
            false => vec![&refused[..], &allowed[..]],
        };
        for (position, group) in groups.into_iter().enumerate() {
            self.as_root(row.setup).await;
            let request = self.fixture.expand(row.call.1).await;
            let before = self.fixture.database_hash().await;
            for &identity in group {
                let error = self.send(identity, (row.call.0, &request), transport).await.err();
                self.compare((row, transport, identity), refusal(identity).or(row.error), error);
            }
            let has_changed = self.fixture.database_hash().await != before;
            if has_changed != (row.is_write && position > 0) {
                let call = row.call;
                self.mismatches.push(format!("{call:?} {group:?}: has_changed is {has_changed}"));
            }
            self.as_root(row.cleanup).await;
        }
    }

    fn compare(
        &mut self,
        (row, transport, identity): (&Row, Transport, Identity),
        expected: Option<&str>,
        error: Option<String>,
    ) {
        let is_expected = match (&error, expected) {
            (Some(error), Some(expected)) => error.contains(expected),
            (error, expected) => error.is_none() && expected.is_none(),
        };
        if !is_expected {
            let cell = format!("{:?} {transport:?} {identity:?}", row.call);
            self.mismatches.push(format!("{cell}: expected {expected:?}, got {error:?}"));
        }
        self.errors.extend(error.map(|error| error + "\n"));
        self.cells += 1;
    }

    pub async fn as_root(&mut self, calls: &[Call]) {
        for (method, request) in calls {
            let request = self.fixture.expand(request).await;
            let _ = self.fixture.call(ROOT_CERTIFICATE, (method, &request)).await;
        }
    }

    pub async fn send(
        &mut self,
        identity: Identity,
        (method, request): (&str, &str),
        transport: Transport,
    ) -> Result<(), String> {
        let Transport::Gateway(path) = transport else {
            return self.fixture.call(identity, (method, request)).await.map(drop);
        };
        let input = Kind::Message(grpc::method(method).input());
        let body = grpc::to_gateway_json(&input, &serde_json::from_str(request).unwrap());
        let mut request = http::Request::post(path);
        if let Some(token) = self.fixture.token(identity.token).await {
            request = request.header("authorization", token);
        }
        let address = self.fixture.address(Listener::Client, identity);
        let (status, line) =
            http1::send(address, request, &body.to_string(), Until::FirstLine).await;
        match serde_json::from_str::<Value>(&line) {
            _ if line.is_empty() => Err(NO_MESSAGE.to_owned()),
            Ok(json) if status == 200 && json["error"].is_null() => {
                if json["result"]["canceled"] == true { Err(line) } else { Ok(()) }
            }
            _ => Err(line),
        }
    }
}
