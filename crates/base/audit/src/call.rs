//! One call's line, from the request to the result.

use std::sync::{Arc, Mutex};

use proto::error::{Error, Status};
use types::locked;

use crate::fields::{Fields, Request, RevisionField, push_text};
use crate::log::Log;

/// A line's `result`, with its `error`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The request was executed.
    Ok,
    /// The credentials were invalid or insufficient.
    Denied(String),
    /// The request failed for another reason.
    Failed(String),
    /// The request may have been executed.
    Unknown(String),
}

impl Outcome {
    /// Classifies an error by its text, because the Lock and Election services drop the code.
    #[must_use]
    pub fn of(error: Option<&Status>) -> Self {
        use Error::{
            AuthFailed, AuthOldRevision, InvalidAuthToken, NoPasswordUser, PermissionDenied,
            Stopped, Timeout, TimeoutDueToLeaderFail, UserEmpty,
        };
        let Some(text) = error.map(|error| error.message.to_string()) else { return Self::Ok };
        match Error::from_text(&text) {
            Some(AuthFailed | NoPasswordUser | InvalidAuthToken | AuthOldRevision)
            | Some(PermissionDenied | UserEmpty) => Self::Denied(text),
            Some(Timeout | TimeoutDueToLeaderFail | Stopped) => Self::Unknown(text),
            _ => Self::Failed(text),
        }
    }

    fn push(&self, out: &mut String) {
        let (result, error) = match self {
            Self::Ok => ("ok", ""),
            Self::Denied(error) => ("denied", &**error),
            Self::Failed(error) => ("failed", &**error),
            Self::Unknown(error) => ("unknown", &**error),
        };
        push_text(out, "result", result);
        push_text(out, "error", error);
    }
}

/// A call that may get a line. Its clones are the same call.
#[derive(Clone)]
pub struct Call(Arc<Shared>);

struct Shared {
    log: Arc<Log>,
    method: &'static str,
    /// The fields `certificate` and `address`.
    client: String,
    /// The call on whose behalf the member makes this one.
    parent: Option<Call>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    user: String,
    request: Request,
    /// The request ID of a proposal that is not applied yet.
    proposal: Option<u64>,
    /// The result of applying the last proposal, and the revision that it made.
    applied: Option<Outcome>,
    revision: Option<i64>,
    /// The handler has finished before its proposal was applied.
    is_detached: bool,
    has_denied_child: bool,
}

impl PartialEq for Call {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Call {}

impl Call {
    /// Begins a call. The member's own calls have no address and no certificate name.
    pub fn begin(log: &Arc<Log>, method: &'static str, address: &str, certificate: &str) -> Guard {
        let mut client = String::with_capacity(address.len() + certificate.len() + 32);
        push_text(&mut client, "certificate", certificate);
        push_text(&mut client, "address", address);
        let log = Arc::clone(log);
        let state = Mutex::default();
        Guard::new(Shared { log, method, client, parent: None, state })
    }

    /// Begins a call that is a step of this one.
    pub fn child(&self, method: &'static str) -> Guard {
        let log = Arc::clone(&self.0.log);
        let client = self.0.client.clone();
        let state = Mutex::new(State { user: self.user(), ..State::default() });
        Guard::new(Shared { log, method, client, parent: Some(self.clone()), state })
    }

    /// Adds to the description of the request.
    pub fn describe(&self, describe: impl FnOnce(&mut Fields<'_>)) {
        let request = &mut locked(&self.0.state).request;
        describe(&mut Fields { request, reads: &self.0.log.reads });
    }

    /// Records the user that the credentials were verified to name.
    pub fn identify(&self, user: &str) {
        user.clone_into(&mut locked(&self.0.state).user);
        if let Some(parent) = &self.0.parent {
            parent.identify(user);
        }
    }

    /// Empty until the user is [identified](Self::identify).
    #[must_use]
    pub fn user(&self) -> String {
        locked(&self.0.state).user.clone()
    }

    /// Makes the line wait for the entry with this request ID. Call it before raft gets the entry.
    pub fn proposed(&self, id: u64) {
        let mut state = locked(&self.0.state);
        if state.request.is_logged {
            state.proposal = Some(id);
            state.applied = None;
            // Not held while waiting for the table of proposals, which all calls share.
            drop(state);
            self.0.log.add_proposal(id, self.clone());
        }
    }

    /// Records the result of the call's entry, and the revision if the entry made one.
    pub fn applied(&self, revision: Option<i64>, outcome: Outcome) {
        let mut state = locked(&self.0.state);
        state.proposal = None;
        state.revision = revision;
        if state.is_detached {
            self.write(&state, &outcome);
        }
        state.applied = Some(outcome);
    }

    /// Writes a line for a proposal that is overdue.
    pub(crate) fn report_unapplied(&self) {
        let state = locked(&self.0.state);
        if state.proposal.is_some() {
            self.write(&state, &Outcome::Unknown("the member has not applied it".to_owned()));
        }
    }

    fn finish(&self, returned: Option<Outcome>) {
        let mut state = locked(&self.0.state);
        // The entry may still be applied, so its line waits for that result.
        if let Some(id) = state.proposal {
            state.is_detached = true;
            let bytes = size_of::<Shared>() + state.request.bytes() + state.user.len();
            // `detach` may evict this call, and then locks its state.
            drop(state);
            return self.0.log.detach(id, bytes);
        }

        let outcome = match (returned, state.applied.take()) {
            // The change stays, whatever becomes of the response.
            _ if state.revision.is_some() => Outcome::Ok,
            (None | Some(Outcome::Unknown(_)), Some(applied)) => applied,
            (Some(returned), _) => returned,
            (None, None) => Outcome::Unknown("the client left".to_owned()),
        };

        // Every denial is logged, but only once: a parent does not repeat that of its step.
        let is_denied = matches!(outcome, Outcome::Denied(_));
        if state.request.is_logged || (is_denied && !state.has_denied_child) {
            self.write(&state, &outcome);
        }
        if is_denied && let Some(parent) = &self.0.parent {
            locked(&parent.0.state).has_denied_child = true;
        }
    }

    fn write(&self, state: &State, outcome: &Outcome) {
        let Shared { log, method, client, parent, .. } = &*self.0;
        log.push(&log.line(state.revision.map(RevisionField::Revision), method, |out| {
            push_text(out, "via", parent.as_ref().map_or("", |parent| parent.0.method));
            push_text(out, "user", &state.user);
            out.push_str(client);
            state.request.push(out);
            outcome.push(out);
        }));
    }
}

/// Finishes a call when it is dropped, which a handler is when its client leaves.
#[must_use]
pub struct Guard {
    call: Call,
    returned: Option<Outcome>,
}

impl Guard {
    fn new(shared: Shared) -> Self {
        Self { call: Call(Arc::new(shared)), returned: None }
    }

    /// The handle for the code that serves the call.
    #[must_use]
    pub const fn call(&self) -> &Call {
        &self.call
    }

    /// Finishes the call with the result that its client gets.
    pub fn finish(mut self, outcome: Outcome) {
        self.returned = Some(outcome);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.call.finish(self.returned.take());
    }
}
