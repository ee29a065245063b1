//! The output formats.

/// The output format, chosen by `--write-out`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// Human-readable text.
    Simple,
    /// One field per line.
    Fields,
    /// One JSON object per response.
    Json,
    /// The encoded protobuf message.
    Protobuf,
    /// A table, for lists of members and endpoints.
    Table,
}

impl Format {
    /// The format called `name`, if there is one.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "simple" => Some(Self::Simple),
            "fields" => Some(Self::Fields),
            "json" => Some(Self::Json),
            "protobuf" => Some(Self::Protobuf),
            "table" => Some(Self::Table),
            _ => None,
        }
    }
}
