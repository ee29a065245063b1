//! gRPC on the wire: metadata, message framing, encoding and statuses.

pub(crate) mod codec;
pub(crate) mod framing;
pub(crate) mod go_compat;
pub(crate) mod gzip;
pub(crate) mod inbox;
pub(crate) mod metadata;
pub(crate) mod spliced;
