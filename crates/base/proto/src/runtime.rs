//! prost as this crate's derived code sees it: the same, but without the limit of 100 levels.
//!
//! A valid transaction can be deeper than that, and [`decode`](crate::decode) has its own limit.
//! prost's feature `no-recursion-limit` is no alternative, because Cargo would apply it to every
//! message type of a program that depends on this crate.

pub use prost::*;

pub mod encoding {
    use ::bytes::Buf;
    use prost::DecodeError;
    pub use prost::encoding::*;

    /// Skips an unknown field. Groups do not count towards prost's limit.
    pub fn skip_field(
        wire_type: WireType,
        tag: u32,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        if wire_type != WireType::StartGroup {
            return prost::encoding::skip_field(wire_type, tag, buffer, context);
        }
        loop {
            match decode_key(buffer)? {
                (inner, WireType::EndGroup) if inner == tag => return Ok(()),
                (inner, wire_type) => skip_field(wire_type, inner, buffer, context.clone())?,
            }
        }
    }

    pub mod message {
        use bytes::Buf;
        pub use prost::encoding::message::*;
        use prost::encoding::{DecodeContext, WireType};
        use prost::{DecodeError, Message};

        /// Decodes a singular or `oneof` sub-message, and restarts prost's count of levels. Every
        /// cycle among etcd's messages has such a field.
        #[inline(always)]
        pub fn merge(
            wire_type: WireType,
            message: &mut impl Message,
            buffer: &mut impl Buf,
            _: DecodeContext,
        ) -> Result<(), DecodeError> {
            prost::encoding::message::merge(wire_type, message, buffer, DecodeContext::default())
        }
    }
}
