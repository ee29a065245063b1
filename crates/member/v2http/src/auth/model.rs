//! Users and roles as they are stored and sent, and the rules for changing and matching them.
//!
//! A missing list is `null` in JSON and differs from an empty one, as in Go.

use std::collections::BTreeSet;

use http::StatusCode;
use serde::{Deserialize, Serialize};

use crate::reply::Failure;

/// The name of the administrator, and of the built-in role that may do everything.
pub(super) const ROOT: &str = "root";
/// The role of requests without credentials.
pub(super) const GUEST: &str = "guest";

type List = Option<Vec<String>>;

/// A user, or a request to change one. Not `Debug`, since it holds a password.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct User {
    pub(super) user: String,
    /// Plain text in a request, and a bcrypt hash in the store.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) password: String,
    pub(super) roles: List,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) grant: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) revoke: Vec<String>,
}

/// A role, or a request to change one.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) role: String,
    pub(super) permissions: Permissions,
    #[serde(skip_serializing_if = "Option::is_none")]
    grant: Option<Permissions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revoke: Option<Permissions>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    kv: Patterns,
}

/// A pattern is a key, or a prefix followed by `*`.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
struct Patterns {
    read: List,
    write: List,
}

/// What a request does with a key.
#[derive(Clone, Copy)]
pub(crate) struct KeyUse<'a> {
    pub(crate) key: &'a str,
    pub(crate) writes: bool,
    pub(crate) recursive: bool,
}

/// An error of the auth API.
pub(super) fn refusal(status: StatusCode, text: impl AsRef<str>) -> Failure {
    Failure::Http(status, format!("auth: {}", text.as_ref()))
}

fn items(list: &List) -> &[String] {
    list.as_deref().unwrap_or_default()
}

/// The sorted union of a list and `added`, or the first item that is added twice.
fn union<'a>(list: &List, added: &'a [String]) -> Result<BTreeSet<String>, &'a String> {
    let mut set: BTreeSet<String> = items(list).iter().cloned().collect();
    for item in added {
        if !set.insert(item.clone()) {
            return Err(item);
        }
    }
    Ok(set)
}

impl User {
    pub(super) fn roles(&self) -> &[String] {
        items(&self.roles)
    }

    pub(super) fn has_root_role(&self) -> bool {
        self.roles().iter().any(|role| role == ROOT)
    }

    /// The user `root` always has the root role.
    pub(super) fn with_implied_role(mut self) -> Self {
        if self.user == ROOT && !self.has_root_role() {
            self.roles.get_or_insert_default().push(ROOT.to_owned());
        }
        self
    }

    /// The user after the grants and revocations of `change`.
    pub(super) fn merge(&self, change: &Self) -> Result<Self, Failure> {
        let conflict = |what, role| {
            refusal(StatusCode::CONFLICT, format!("{what} role {role} for user {}", self.user))
        };

        let mut roles = union(&self.roles, &change.grant)
            .map_err(|role| conflict("Granting duplicate", role))?;
        for role in &change.revoke {
            let was_granted = roles.remove(role);
            if !was_granted {
                return Err(conflict("Revoking ungranted", role));
            }
        }

        Ok(Self {
            user: self.user.clone(),
            password: self.password.clone(),
            roles: Some(roles.into_iter().collect()),
            ..Self::default()
        })
    }
}

impl Role {
    /// A role that may read and write every key.
    pub(super) fn unrestricted(name: &str) -> Self {
        let all = Some(vec!["/*".to_owned()]);
        let permissions = Permissions { kv: Patterns { read: all.clone(), write: all } };
        Self { role: name.to_owned(), permissions, grant: None, revoke: None }
    }

    /// Whether this request grants or revokes anything.
    pub(super) fn is_change(&self) -> bool {
        self.grant.iter().chain(&self.revoke).any(|permissions| !permissions.is_empty())
    }

    /// The role after the grants and revocations of `change`. Revoking an ungranted permission is
    /// not an error.
    pub(super) fn merge(&self, change: &Self) -> Result<Self, Failure> {
        let [grant, revoke] =
            [&change.grant, &change.revoke].map(|given| given.clone().unwrap_or_default().kv);
        let merge = |kind: &str, old: &List, grant: &List, revoke: &List| {
            let mut set = union(old, items(grant)).map_err(|pattern| {
                let text = format!("Granting duplicate {kind} permission {pattern}");
                refusal(StatusCode::CONFLICT, text)
            })?;
            for pattern in items(revoke) {
                set.remove(pattern);
            }
            Ok::<List, Failure>(Some(set.into_iter().collect()))
        };

        let old = &self.permissions.kv;
        let kv = Patterns {
            read: merge("read", &old.read, &grant.read, &revoke.read)?,
            write: merge("write", &old.write, &grant.write, &revoke.write)?,
        };
        Ok(Self { role: self.role.clone(), permissions: Permissions { kv }, ..Self::default() })
    }

    /// Only a prefix pattern permits a recursive request.
    pub(super) fn permits(&self, key_use: KeyUse<'_>) -> bool {
        let Patterns { read, write } = &self.permissions.kv;
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => key_use.key.starts_with(prefix),
            None => !key_use.recursive && !pattern.is_empty() && key_use.key == pattern,
        };
        self.role == ROOT || items(if key_use.writes { write } else { read }).iter().any(matches)
    }
}

impl Permissions {
    pub(super) fn is_empty(&self) -> bool {
        items(&self.kv.read).is_empty() && items(&self.kv.write).is_empty()
    }
}
