//! Calls that fail, ordered so that each finds the state that makes it fail.

mod auth;
mod cluster;
mod keys;
mod recipes;

use client::grpc::v3electionpb::election_client::ElectionClient;
use client::grpc::v3lockpb::lock_client::LockClient;
use client::{Channel, connect};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::StatusRequest;
use tonic::{Response, Status};

use crate::Api;

/// The versions that return an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Since {
    /// 3.5 and all later versions.
    Always,
    /// Only versions after the reference, 3.5.
    Later,
}

/// The expected and actual error of a call.
#[derive(Clone, Debug)]
pub struct CallResult {
    /// Describes the call in failure messages.
    pub call: &'static str,
    /// The expected error.
    pub error: EtcdError,
    /// The error's own code, except for locks and elections.
    pub code: Code,
    /// The versions that must return it.
    pub since: Since,
    /// The code and message; `None` if the call succeeded.
    pub found: Option<(Code, String)>,
}

/// The clients of one server, and the results recorded so far.
pub struct Calls {
    /// The server's `host:port`.
    pub endpoint: String,
    /// The server's version is 3.`minor`.
    pub minor: u32,
    /// Clients of the core services.
    pub api: Api,
    /// The `Lock` service.
    pub lock: LockClient<Channel>,
    /// The `Election` service.
    pub election: ElectionClient<Channel>,
    results: Vec<CallResult>,
}

impl Calls {
    /// Records the result of a call that must fail with `error`.
    pub fn fails<T>(
        &mut self,
        call: &'static str,
        error: EtcdError,
        result: Result<Response<T>, Status>,
    ) {
        self.note(call, error, error.code(), Since::Always, result);
    }

    /// Like [`fails`](Self::fails), for an error introduced after 3.5.
    pub fn fails_later<T>(
        &mut self,
        call: &'static str,
        error: EtcdError,
        result: Result<Response<T>, Status>,
    ) {
        self.note(call, error, error.code(), Since::Later, result);
    }

    /// Like [`fails`](Self::fails), for lock and election calls, whose errors lose their codes.
    pub fn fails_without_code<T>(
        &mut self,
        call: &'static str,
        error: EtcdError,
        result: Result<Response<T>, Status>,
    ) {
        self.note(call, error, Code::Unknown, Since::Always, result);
    }

    fn note<T>(
        &mut self,
        call: &'static str,
        error: EtcdError,
        code: Code,
        since: Since,
        result: Result<Response<T>, Status>,
    ) {
        let found = result.err().map(|status| (code_of(&status), status.message().to_owned()));
        self.results.push(CallResult { call, error, code, since, found });
    }
}

fn code_of(status: &Status) -> Code {
    const CODES: [Code; 17] = [
        Code::Ok,
        Code::Canceled,
        Code::Unknown,
        Code::InvalidArgument,
        Code::DeadlineExceeded,
        Code::NotFound,
        Code::AlreadyExists,
        Code::PermissionDenied,
        Code::ResourceExhausted,
        Code::FailedPrecondition,
        Code::Aborted,
        Code::OutOfRange,
        Code::Unimplemented,
        Code::Internal,
        Code::Unavailable,
        Code::DataLoss,
        Code::Unauthenticated,
    ];
    CODES[status.code() as usize]
}

/// Triggers every error that a fresh single-member server can return.
pub async fn trigger_all(endpoint: &str) -> Vec<CallResult> {
    let channel = connect(endpoint, &crate::dial_options()).await.unwrap();
    let api = Api::connect(endpoint, None).await;
    let status = api.maintenance.clone().status(StatusRequest {}).await.unwrap().into_inner();
    let mut calls = Calls {
        endpoint: endpoint.to_owned(),
        minor: status.version.split('.').nth(1).unwrap().parse().unwrap(),
        api,
        lock: LockClient::new(channel.clone()),
        election: ElectionClient::new(channel),
        results: Vec::new(),
    };
    keys::ranges_and_writes(&mut calls).await;
    keys::leases(&mut calls).await;
    keys::alarms(&mut calls).await;
    recipes::locks(&mut calls).await;
    recipes::elections(&mut calls).await;
    cluster::downgrades(&mut calls).await;
    auth::while_off(&mut calls).await;
    auth::while_on(&mut calls, endpoint).await;
    cluster::members(&mut calls).await;
    calls.results
}
