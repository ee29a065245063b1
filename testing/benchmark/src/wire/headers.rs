//! Request headers, with the fields, order and HPACK encoding of `clientv3` on grpc-go.
//!
//! grpc-go indexes every field, including a `grpc-timeout` that changes with each call. The dynamic
//! table therefore turns over about every 70 calls, and the constant fields are then sent again.

use std::collections::VecDeque;

use super::huffman;

/// The deadline of a call that has one request, in microseconds.
pub const TIMEOUT_MICROS: u64 = 60_000_000;
/// The number of distinct `grpc-timeout` values. The table holds fewer, so each is a literal.
const TIMEOUTS: u64 = 1000;

/// The default size of the dynamic table, which grpc-go never raises.
const TABLE_BYTES: usize = 4096;
/// What HPACK adds to the size of each entry.
const ENTRY_OVERHEAD: usize = 32;
/// The index of the newest entry of the dynamic table.
pub const FIRST_DYNAMIC_INDEX: usize = 62;

/// The RPCs that the workloads call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    Put,
    Range,
    RangeStream,
    Txn,
    LeaseGrant,
    LeaseKeepAlive,
    Watch,
    AuthEnable,
    Authenticate,
    UserAdd,
    UserGrantRole,
    RoleAdd,
    RoleDelete,
    RoleGrantPermission,
}

/// The paths, in the order of [`Method`].
const PATHS: [&str; 14] = [
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/RangeStream",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Auth/AuthEnable",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/UserAdd",
    "/etcdserverpb.Auth/UserGrantRole",
    "/etcdserverpb.Auth/RoleAdd",
    "/etcdserverpb.Auth/RoleDelete",
    "/etcdserverpb.Auth/RoleGrantPermission",
];

impl Method {
    pub fn path(self) -> &'static str {
        PATHS[self as usize]
    }

    /// Whether the client streams its requests. Such a call stays open and has no deadline.
    pub fn is_bidirectional(self) -> bool {
        matches!(self, Self::LeaseKeepAlive | Self::Watch)
    }
}

/// A header field, and its latest entry in the dynamic table.
struct Field {
    name: &'static str,
    /// The index of the name in the static table; 0 if it has none.
    static_index: usize,
    value: String,
    /// The number of entries that were inserted before this field's.
    entry: Option<usize>,
}

/// Omits the value, which may be a token.
impl std::fmt::Debug for Field {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Field").field("name", &self.name).finish_non_exhaustive()
    }
}

fn field(name: &'static str, static_index: usize, value: &str) -> Field {
    Field { name, static_index, value: value.to_owned(), entry: None }
}

/// The sizes of the dynamic table's entries, oldest first.
#[derive(Debug, Default)]
struct Table {
    sizes: VecDeque<usize>,
    bytes: usize,
    bytes_max: usize,
    inserted: usize,
}

impl Table {
    /// The current index of the field's entry; `None` if it was evicted or never inserted.
    fn index(&self, field: &Field) -> Option<usize> {
        let newer = self.inserted - (field.entry? + 1);
        (newer < self.sizes.len()).then_some(FIRST_DYNAMIC_INDEX + newer)
    }

    fn put(&mut self, out: &mut Vec<u8>, field: &mut Field) {
        match self.index(field) {
            Some(index) => put_integer(out, 0x80, 7, index),
            None => self.put_literal(out, field, field.static_index),
        }
    }

    /// Writes a literal with incremental indexing. A `name_index` of 0 writes the name too.
    fn put_literal(&mut self, out: &mut Vec<u8>, field: &mut Field, name_index: usize) {
        put_integer(out, 0x40, 6, name_index);
        if name_index == 0 {
            put_string(out, field.name);
        }
        put_string(out, &field.value);
        let size = field.name.len() + field.value.len() + ENTRY_OVERHEAD;
        field.entry = Some(self.inserted);
        self.inserted += 1;
        self.sizes.push_back(size);
        self.bytes += size;
        self.evict();
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max {
            self.bytes -= self.sizes.pop_front().expect("the bytes belong to entries");
        }
    }
}

/// Encodes the header blocks of one connection.
#[derive(Debug)]
pub struct Encoder {
    table: Table,
    /// Whether the next block must start with the table's new size.
    is_resized: bool,
    is_tls: bool,
    paths: [Field; PATHS.len()],
    /// The fields between the path and the timeout.
    constants: [Field; 4],
    timeout: Field,
    token: Option<Field>,
    api_version: Field,
    calls: u64,
}

impl Encoder {
    pub fn new(authority: &str, is_tls: bool) -> Self {
        Self {
            table: Table { bytes_max: TABLE_BYTES, ..Table::default() },
            is_resized: false,
            is_tls,
            paths: PATHS.map(|path| field(":path", 5, path)),
            constants: [
                field(":authority", 1, authority),
                field("content-type", 31, "application/grpc"),
                field("user-agent", 58, "grpc-go/1.82.1"),
                field("te", 0, "trailers"),
            ],
            timeout: field("grpc-timeout", 0, ""),
            token: None,
            api_version: field("client-api-version", 0, "3.7"),
            calls: 0,
        }
    }

    pub fn set_token(&mut self, token: &str) {
        self.token = Some(field("token", 0, token));
    }

    /// Applies the server's `SETTINGS_HEADER_TABLE_SIZE`.
    pub fn limit_table(&mut self, bytes: usize) {
        if bytes < self.table.bytes_max {
            self.table.bytes_max = bytes;
            self.table.evict();
            self.is_resized = true;
        }
    }

    /// Appends the header block of a new call.
    pub fn encode(&mut self, method: Method, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.is_resized) {
            put_integer(out, 0x20, 5, self.table.bytes_max);
        }
        // `:method: POST` and `:scheme` are in the static table.
        out.extend_from_slice(&[0x83, if self.is_tls { 0x87 } else { 0x86 }]);
        self.table.put(out, &mut self.paths[method as usize]);
        for field in &mut self.constants {
            self.table.put(out, field);
        }
        if !method.is_bidirectional() {
            let name_index = self.table.index(&self.timeout).unwrap_or(0);
            self.timeout.value = format!("{}u", TIMEOUT_MICROS - 1 - self.calls % TIMEOUTS);
            self.calls += 1;
            self.table.put_literal(out, &mut self.timeout, name_index);
        }
        if let Some(token) = &mut self.token {
            self.table.put(out, token);
        }
        self.table.put(out, &mut self.api_version);
    }
}

fn put_integer(out: &mut Vec<u8>, pattern: u8, prefix_bits: u32, value: usize) {
    let prefix_max = (1 << prefix_bits) - 1;
    out.push(pattern | value.min(prefix_max) as u8);
    if value >= prefix_max {
        proto::varint::put(out, (value - prefix_max) as u64);
    }
}

/// Writes a string, Huffman-coded if that is shorter.
fn put_string(out: &mut Vec<u8>, text: &str) {
    let coded = huffman::encode(text.as_bytes()).filter(|coded| coded.len() < text.len());
    let bytes = coded.as_deref().unwrap_or(text.as_bytes());
    put_integer(out, if coded.is_some() { 0x80 } else { 0 }, 7, bytes.len());
    out.extend_from_slice(bytes);
}
