//! The pages. Each fetches its data from the [`Source`] and renders it inside the [`Frame`].

mod activity;
mod events;
mod frame;
mod hashes;
mod key;
mod keys;
mod leases;
mod login;
mod members;
mod overview;
mod quotas;
mod trends;
mod users;

use std::borrow::Cow;

use http::StatusCode;
use proto::error::{Code, Error as EtcdError};
use proto::outage::Outage;
use service::{Caller, Error, User};

use crate::reply::{self, Reply};
use crate::{Source, link};
pub(crate) use frame::Frame;
pub(crate) use login::{Lapse, login};

const NOT_READY: &str = "This member is not ready. Access may have been restricted while it \
    was down, so it shows no keys until it is current.";

/// A caller whose credentials are valid, or any caller while auth is off.
pub(crate) struct Visitor {
    pub(crate) caller: Caller,
    pub(crate) user: User,
}

/// The reason that a page cannot be shown.
pub(crate) struct Problem {
    status: StatusCode,
    text: Cow<'static, str>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, text: impl Into<Cow<'static, str>>) -> Self {
        Self { status, text: text.into() }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error.code {
            Code::PermissionDenied | Code::Unauthenticated => StatusCode::FORBIDDEN,
            Code::InvalidArgument | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
            Code::OutOfRange => StatusCode::NOT_FOUND,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.message)
    }
}

pub(crate) async fn serve(source: &impl Source, frame: Frame<'_>, visitor: &Visitor) -> Reply {
    let frame = &frame.for_visitor(visitor);
    let caller = &visitor.caller;
    let reply = match frame.path() {
        link::OVERVIEW if !visitor.user.is_root => Ok(reply::redirect(link::KEYS)),
        link::OVERVIEW => overview::serve(source, frame, caller).await,
        link::KEYS => keys::serve(source, frame, visitor).await,
        link::KEY => key::serve(source, frame, visitor).await,
        link::DOWNLOAD => key::download(source, frame, caller).await,
        link::LEASES => leases::list(source, frame, visitor).await,
        link::LEASE => leases::one(source, frame, caller).await,
        link::USERS => users::serve(source, frame, visitor).await,
        link::ACTIVITY => activity::serve(source, frame, caller).await,
        link::EVENTS => events::serve(source, frame, caller).await,
        _ => Err(Problem::new(StatusCode::NOT_FOUND, "The console has no such page.")),
    };
    reply.unwrap_or_else(|mut problem| {
        if EtcdError::from_text(&problem.text) == Some(EtcdError::PermissionDenied) {
            problem.text = missing_permission(frame.path()).into();
        }
        if problem.text == Outage::NotReady.text() {
            problem.text = NOT_READY.into();
        }
        frame.problem(&problem)
    })
}

/// Why a valid user is denied a page. The API's error does not say.
fn missing_permission(path: &str) -> &'static str {
    match path {
        link::KEY | link::DOWNLOAD => "None of your roles may read this key.",
        link::LEASE => "This lease has a key that none of your roles may read, so it is not shown.",
        _ => "This page needs the root role.",
    }
}
