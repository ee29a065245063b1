//! Rows of `authRoles`: the key is the name, and the value an `authpb.Role`
//! (docs/dev/formats/schema.md).

use prost::Message;
use proto::authpb::Role;

use super::{Bucket, Malformed};

/// A row's value; its key is the name.
#[must_use]
pub fn encode(role: &Role) -> Vec<u8> {
    role.encode_to_vec()
}

/// Decodes a row; the name in the value must equal the key.
///
/// # Errors
/// If the value is not a role, or has a different name.
pub fn decode(key: &[u8], value: &[u8]) -> Result<Role, Malformed> {
    let malformed = |expected| Malformed::new(Bucket::AuthRoles, key, expected, value);
    let role = Role::decode(value).map_err(|_| malformed("a Role message"))?;
    if role.name != key {
        return Err(malformed("a Role message of the key's name"));
    }
    Ok(role)
}
