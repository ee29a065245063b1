//! Rows of `authUsers`: the key is the name, and the value an `authpb.User`
//! (docs/dev/formats/schema.md).

use prost::Message;
use proto::authpb::User;

use super::{Bucket, Malformed};

/// A row's value; its key is the name.
#[must_use]
pub fn encode(user: &User) -> Vec<u8> {
    user.encode_to_vec()
}

/// Decodes a row; the name in the value must equal the key.
///
/// # Errors
/// If the value is not a user, or has a different name.
pub fn decode(key: &[u8], value: &[u8]) -> Result<User, Malformed> {
    // The value contains a password hash, so errors quote none of it.
    let malformed = |expected| Malformed::new(Bucket::AuthUsers, key, expected, b"");
    let user = User::decode(value).map_err(|_| malformed("a User message"))?;
    if user.name != key {
        return Err(malformed("a User message of the key's name"));
    }
    Ok(user)
}
