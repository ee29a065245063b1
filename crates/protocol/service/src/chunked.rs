//! Responses that take a share of a memory budget until they are sent, and those that are too large
//! to be in memory while a client receives them.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use proto::error::{Code, Error as EtcdError};

use crate::{Error, Replies};

/// The response to a request for keys.
#[derive(Debug)]
pub enum Reply<T> {
    /// A response that is in memory.
    Whole(T, Share),
    /// A response that is produced while it is sent.
    Chunked(Chunked),
}

impl<T: Message + Default> Reply<T> {
    /// The response in memory, for a caller inside the server.
    ///
    /// # Errors
    /// If a chunk cannot be read.
    pub async fn into_whole(self) -> Result<T, Error> {
        let mut chunked = match self {
            Self::Whole(response, _) => return Ok(response),
            Self::Chunked(chunked) => chunked,
        };

        let mut encoded = Vec::with_capacity(chunked.bytes);
        while encoded.len() < chunked.bytes {
            let chunk = chunked.chunks.next().await.ok_or(EtcdError::Stopped)??;
            // The rest of the chunk would belong to a second pass.
            let missing = chunked.bytes - encoded.len();
            encoded.extend_from_slice(&chunk[..missing.min(chunk.len())]);
        }

        let response = T::decode(Bytes::from(encoded));
        response.map_err(|error| Error::new(Code::Internal, error.to_string()))
    }
}

impl<T> From<T> for Reply<T> {
    fn from(response: T) -> Self {
        Self::Whole(response, Share::default())
    }
}

/// An encoded response in pieces, which may be cut anywhere.
#[derive(Debug)]
pub struct Chunked {
    /// The `count` of a range, or the `deleted` of a delete, for the logger.
    pub count: i64,
    /// The `succeeded` of a transaction, for the logger.
    pub succeeded: bool,
    /// The length of the encoding. Unless one is an error, the chunks hold it once, or twice for
    /// [`Caller::needs_two_passes`](crate::Caller::needs_two_passes).
    pub bytes: usize,
    /// The pieces, in order. One is read ahead of the caller.
    pub chunks: Replies<Bytes>,
    /// Covers the pieces that the transport has not written yet.
    pub share: Share,
}

/// A share of a budget, which is returned when its last clone is dropped. The default is none.
#[derive(Clone, Default, Debug)]
pub struct Share(Option<Arc<dyn Any + Send + Sync>>);

impl Share {
    /// A share that is returned by dropping `permit`.
    #[must_use]
    pub fn new(permit: impl Any + Send + Sync) -> Self {
        Self(Some(Arc::new(permit)))
    }

    /// The same bytes, which keep the share until they are dropped.
    #[must_use]
    pub fn attach(&self, bytes: Bytes) -> Bytes {
        match self.0 {
            Some(_) => Bytes::from_owner(Covered { bytes, _share: self.clone() }),
            None => bytes,
        }
    }
}

struct Covered {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for Covered {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
