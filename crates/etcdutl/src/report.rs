//! Prints a result of one row in the format that `--write-out` names.

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Format, Table, write_out};

use crate::error::Result;
use crate::flags::WRITE_OUT;

/// A result in each of its forms.
pub struct Report {
    /// For `simple` and `table`.
    pub table: Table,
    /// The names and values for `fields`.
    pub fields: Vec<(&'static str, String)>,
    /// For `json`.
    pub json: String,
}

/// Makes a report and prints it. An unsupported format fails before the work is done.
pub fn print(arguments: &Arguments, make: impl FnOnce() -> Result<Report>) -> Result<()> {
    let unsupported = |message| Err(Failure::new(BAD_FEATURE, message));
    let render: fn(Report) -> String = match Format::named(&arguments.get(WRITE_OUT)) {
        None => return unsupported("unsupported output format"),
        Some(Format::Protobuf) => return unsupported("protobuf not supported as output format"),
        Some(Format::Simple) => |report| report.table.lines().join("\n") + "\n",
        Some(Format::Table) => |report| report.table.render(),
        Some(Format::Json) => |report| report.json + "\n",
        Some(Format::Fields) => |report| {
            report.fields.iter().map(|(name, value)| format!("\"{name}\" : {value}\n")).collect()
        },
    };
    write_out(render(make()?).as_bytes())
}
