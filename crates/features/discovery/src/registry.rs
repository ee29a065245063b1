//! The protocol that both discovery services share: check that the token has room, register, and
//! wait until the token has `size` registrations.
//!
//! A watch only signals a change; the token is then read again. So deleted registrations, compacted
//! history and reconnects need no handling of their own.

use std::collections::BTreeSet;
use std::time::Duration;

use go_format::GoDuration;
use membership::InitialCluster;
use types::MemberId;

use crate::{Error, ServiceError};

/// The backoff doubles from 2 s up to 2 to this power, as in Go.
const BACKOFF_EXPONENT_MAX: u32 = 8;
/// A watch is restarted after this long, in case its connection died silently.
const WATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before the next watch if the last one signaled no change.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// A member's entry under a token.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The member ID, which is the last segment of the key.
    pub id: String,
    /// `name=URL` for each peer URL, separated by commas.
    pub value: String,
}

impl Registration {
    /// The entry of the only member of `local`. Checks it first: one invalid entry makes the token
    /// useless for all members.
    pub fn of(local: &InitialCluster, token: &str) -> Result<Self, Error> {
        let value = local.to_string();
        let parsed: InitialCluster = value.parse().map_err(Error::setup)?;
        for name in local.urls.keys() {
            parsed.verify_join(name).map_err(Error::setup)?;
        }
        let members = parsed.members(token).map_err(Error::setup)?;
        Ok(Self { id: members.first().map_or(MemberId(0), |member| member.id).to_string(), value })
    }
}

/// The content of a token.
pub struct State {
    /// The number of members that the cluster is to have; at least 1.
    pub size: usize,
    /// The registrations, oldest first.
    pub members: Vec<Registration>,
    /// The store's revision or index when `members` was read.
    pub revision: u64,
}

/// Why a request failed.
#[derive(Debug)]
pub enum Failure {
    /// A later attempt may succeed. The cause has been logged.
    Transient,
    /// Discovery fails.
    Fatal(ServiceError),
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self::Fatal(error)
    }
}

/// One token of a discovery service.
pub trait Registry: Sync {
    /// What Go's log lines call the service.
    const NAME: &str;
    /// Go's text for a registration that is not a list of peer URLs.
    const INVALID_URL: &str;

    /// Reads the size and the registrations.
    fn read(&self) -> impl Future<Output = Result<State, Failure>> + Send;

    /// Adds a registration.
    fn register(&self, own: &Registration) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Returns when the registrations may have changed after `revision`.
    fn changed(&self, revision: u64) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Parses the value of a token's size key.
pub fn parse_size(value: &str) -> Result<usize, ServiceError> {
    value.parse().ok().filter(|size| *size > 0).ok_or(ServiceError::BadSize)
}

/// Registers `own`, if given, and waits for the complete cluster.
pub async fn find<R: Registry>(
    registry: &R,
    own: Option<&Registration>,
) -> Result<InitialCluster, ServiceError> {
    if let Some(own) = own {
        // Fails if the token is full, before the registration would be added to it.
        read(registry, Some(own)).await?;
        retry("register member itself", || registry.register(own)).await?;
        tracing::info!(memberInfo = own.value, "register member itself successfully");
    }

    let mut logged = BTreeSet::new();
    let mut last_revision = None;
    loop {
        let State { size, members, revision } = read(registry, own).await?;
        for Registration { id, value } in &members {
            if logged.insert(id.clone()) {
                tracing::info!(peer = id, memberInfo = value, "found peer from {}", R::NAME);
            }
        }

        let found = members.len();
        if found == size {
            tracing::info!("found-peers" = found, "found all needed peers from {}", R::NAME);
            return to_cluster(&members, R::INVALID_URL);
        }

        // A watch that keeps returning without a change must not cause a busy loop.
        if last_revision == Some(revision) {
            tokio::time::sleep(IDLE_PAUSE).await;
        }
        last_revision = Some(revision);

        let needed = size - found;
        tracing::info!(
            clusterSize = size,
            "found-peers" = found,
            "needed-peers" = needed,
            "waiting for peers from {}",
            R::NAME
        );
        match tokio::time::timeout(WATCH_TIMEOUT, registry.changed(revision)).await {
            Ok(Err(Failure::Fatal(error))) => return Err(error),
            Ok(Err(Failure::Transient)) => back_off("waiting for other nodes", 1).await,
            Ok(Ok(())) | Err(_) => {}
        }
    }
}

/// The first `size` registrations. Fails if they are complete without `own`.
async fn read(registry: &impl Registry, own: Option<&Registration>) -> Result<State, ServiceError> {
    let mut state = retry("cluster status check", || registry.read()).await?;
    state.members.truncate(state.size);
    let is_missing = own.is_some_and(|own| state.members.iter().all(|member| member.id != own.id));
    if is_missing && state.members.len() == state.size {
        return Err(ServiceError::Full);
    }
    Ok(state)
}

async fn retry<T, F>(step: &str, attempt: impl Fn() -> F) -> Result<T, ServiceError>
where
    F: Future<Output = Result<T, Failure>>,
{
    let mut exponent = 0;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(Failure::Fatal(error)) => return Err(error),
            Err(Failure::Transient) => exponent = BACKOFF_EXPONENT_MAX.min(exponent + 1),
        }
        back_off(step, exponent).await;
    }
}

async fn back_off(step: &str, exponent: u32) {
    let backoff = Duration::from_secs(1 << exponent);
    tracing::warn!(reason = step, backoff = %GoDuration::from(backoff),
        "retry connecting to discovery service");
    tokio::time::sleep(backoff).await;
}

fn to_cluster(members: &[Registration], invalid: &str) -> Result<InitialCluster, ServiceError> {
    let values: Vec<&str> = members.iter().map(|member| member.value.as_str()).collect();
    let parsed = values.join(",").parse::<InitialCluster>();
    let cluster = parsed.map_err(|error| {
        tracing::warn!(%error, "the discovery token has an invalid registration");
        ServiceError::Other(invalid.to_owned())
    })?;
    if cluster.urls.len() == members.len() { Ok(cluster) } else { Err(ServiceError::DuplicateName) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    /// A token of size 2. Each read returns the next list; a letter stands for a registration.
    struct Script(Mutex<Vec<&'static str>>);

    fn registration(id: char) -> Registration {
        let name = id.to_ascii_lowercase();
        Registration { id: id.to_string(), value: format!("{name}=http://h:{}", u32::from(id)) }
    }

    impl Registry for Script {
        const NAME: &str = "script";
        const INVALID_URL: &str = "invalid";

        async fn read(&self) -> Result<State, Failure> {
            let mut reads = self.0.lock().unwrap();
            let members = reads.remove(0).chars().map(registration).collect();
            Ok(State { size: 2, members, revision: 100 - reads.len() as u64 })
        }

        async fn register(&self, _: &Registration) -> Result<(), Failure> {
            Ok(())
        }

        async fn changed(&self, _: u64) -> Result<(), Failure> {
            Ok(())
        }
    }

    async fn names(reads: &[&'static str], own: Option<char>) -> Result<String, ServiceError> {
        let cluster = find(&Script(reads.to_vec().into()), own.map(registration).as_ref()).await?;
        Ok(cluster.urls.into_keys().collect())
    }

    #[tokio::test]
    async fn the_first_registrations_win_a_race() {
        assert_eq!(names(&["", "cab"], Some('a')).await.unwrap(), "ac");
        assert_eq!(names(&["", "cab"], Some('b')).await, Err(ServiceError::Full));
        assert_eq!(names(&["ca"], Some('b')).await, Err(ServiceError::Full));
        assert_eq!(names(&["c", "cab"], None).await.unwrap(), "ac");
    }

    #[tokio::test]
    async fn a_deleted_registration_does_not_count() {
        assert_eq!(names(&["", "a", "", "b", "bc"], Some('a')).await, Err(ServiceError::Full));
    }

    #[tokio::test]
    async fn invalid_registrations_are_refused() {
        assert_eq!(names(&["aA"], None).await, Err(ServiceError::DuplicateName));
        assert_eq!(names(&["a="], None).await, Err(ServiceError::Other("invalid".to_owned())));
    }

    #[test]
    fn a_name_that_would_corrupt_the_token_is_not_registered() {
        for (name, is_valid) in [("a", true), ("a,b", false), ("a=b", false), (",a", false)] {
            let config = config::from_flags([format!("--name={name}")]).unwrap();
            let own = Registration::of(&crate::local_member(&config), "t");
            assert_eq!(own.is_ok(), is_valid, "{name}");
        }
    }
}
