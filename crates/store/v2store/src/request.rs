//! Requests, and their encoding in the raft log as `etcdserverpb.Request`.

use prost::Message;

use crate::error::Malformed;

/// The operation of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Method {
    /// Reads a node from the local store.
    #[default]
    Get,
    /// Reads a node in raft log order.
    QuorumGet,
    /// Creates an in-order key in a directory.
    Post,
    /// Creates, replaces or changes a node.
    Put,
    /// Removes a node.
    Delete,
    /// Removes the nodes that have expired by the request's time.
    Sync,
}

impl Method {
    const LOGGED: [Self; 5] = [Self::QuorumGet, Self::Post, Self::Put, Self::Delete, Self::Sync];

    /// The name in the raft log.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::QuorumGet => "QGET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
            Self::Sync => "SYNC",
        }
    }
}

/// A request to the store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Request {
    /// The operation.
    pub method: Method,
    /// The full path, such as `/1/key`.
    pub path: String,
    /// The new value.
    pub value: String,
    /// Create a directory, or allow an empty one to be removed.
    pub dir: bool,
    /// The value that the key must have; empty for any.
    pub prev_value: String,
    /// The modified index that the key must have; 0 for any.
    pub prev_index: u64,
    /// Whether the node must exist or must not.
    pub prev_exist: Option<bool>,
    /// When the node expires; 0 for never.
    pub expiration: i64,
    /// Keep the value and do not notify watchers.
    pub refresh: bool,
    /// List or remove a whole subtree.
    pub recursive: bool,
    /// The leader's time, for [`Method::Sync`].
    pub time: i64,
}

/// The fields of `etcdserverpb.Request` that affect the store. Texts are bytes, because Go members
/// propose them without checking that they are UTF-8.
#[derive(Message)]
struct Logged {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(bytes = "vec", tag = "3")]
    path: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    value: Vec<u8>,
    #[prost(bool, tag = "5")]
    dir: bool,
    #[prost(bytes = "vec", tag = "6")]
    prev_value: Vec<u8>,
    #[prost(uint64, tag = "7")]
    prev_index: u64,
    #[prost(bool, optional, tag = "8")]
    prev_exist: Option<bool>,
    #[prost(int64, tag = "9")]
    expiration: i64,
    // Unused, but declared so that a wrong wire type is rejected: Go members crash on it.
    #[prost(bool, tag = "10")]
    wait: bool,
    #[prost(uint64, tag = "11")]
    since: u64,
    #[prost(bool, tag = "12")]
    recursive: bool,
    #[prost(bool, tag = "13")]
    sorted: bool,
    #[prost(bool, tag = "14")]
    quorum: bool,
    #[prost(int64, tag = "15")]
    time: i64,
    #[prost(bool, tag = "16")]
    stream: bool,
    #[prost(bool, tag = "17")]
    refresh: bool,
}

impl Request {
    /// Encodes the request as the data of a raft entry. The proposer waits on `id`.
    #[must_use]
    pub fn encode(self, id: u64) -> Vec<u8> {
        let logged = Logged {
            id,
            method: self.method.name().to_owned(),
            path: self.path.into(),
            value: self.value.into(),
            dir: self.dir,
            prev_value: self.prev_value.into(),
            prev_index: self.prev_index,
            prev_exist: self.prev_exist,
            expiration: self.expiration,
            recursive: self.recursive,
            time: self.time,
            refresh: self.refresh,
            ..Logged::default()
        };
        logged.encode_to_vec()
    }

    /// Decodes the data of a raft entry into the ID and the request. The request is `None` if its
    /// method is not one that is applied.
    ///
    /// # Errors
    /// If the data is not an `etcdserverpb.Request`.
    pub fn decode(data: &[u8]) -> Result<(u64, Option<Self>), Malformed> {
        let logged = Logged::decode(data).map_err(|error| Malformed::new("a v2 request", error))?;
        let method = Method::LOGGED.into_iter().find(|method| method.name() == logged.method);
        let request = method.map(|method| Self {
            method,
            path: lossy(&logged.path),
            value: lossy(&logged.value),
            dir: logged.dir,
            prev_value: lossy(&logged.prev_value),
            prev_index: logged.prev_index,
            prev_exist: logged.prev_exist,
            expiration: logged.expiration,
            refresh: logged.refresh,
            recursive: logged.recursive,
            time: logged.time,
        });
        Ok((logged.id, request))
    }

    pub(crate) fn has_condition(&self) -> bool {
        self.prev_index != 0 || !self.prev_value.is_empty()
    }
}

/// Converts bytes to text as Go's JSON encoder does: each invalid byte becomes U+FFFD.
#[must_use]
pub fn lossy(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}
