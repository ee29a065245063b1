//! Rows of `alarm`: the key is an encoded `AlarmMember` and the value is empty
//! (docs/dev/formats/schema.md).

use prost::Message;
use proto::etcdserverpb::AlarmMember;

use super::{Bucket, Malformed};

/// The row's key; its value is empty.
#[must_use]
pub fn key(alarm: &AlarmMember) -> Vec<u8> {
    alarm.encode_to_vec()
}

/// Decodes a row's key.
///
/// # Errors
/// If the key is not an `AlarmMember` message.
pub fn decode(key: &[u8]) -> Result<AlarmMember, Malformed> {
    AlarmMember::decode(key)
        .map_err(|_| Malformed::new(Bucket::Alarm, key, "an AlarmMember message as key", b""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_key_matches_etcd() {
        let alarm = AlarmMember { member_id: 12345, alarm: 1 };
        assert_eq!(key(&alarm), [0x08, 0xb9, 0x60, 0x10, 0x01]);
        assert_eq!(decode(&key(&alarm)), Ok(alarm));
        assert!(decode(&[0x08]).is_err());
    }
}
