//! Prints a result in the format that `--write-out` names.

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Format, Table, write_out};
use offline::error::Result;
use serde_json::{Map, Value};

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

/// A value in a row.
pub struct Cell {
    /// For `simple` and `table`.
    pub text: String,
    /// For `json` and `fields`.
    pub json: Value,
}

impl Cell {
    /// A value that looks the same in all formats.
    pub fn of(value: impl ToString + Into<Value>) -> Self {
        Self { text: value.to_string(), json: value.into() }
    }
}

impl Report {
    /// A result of several rows. `head` names the table's columns, and `keys` those in JSON.
    pub fn of_rows(head: &'static [&str], keys: &[&'static str], rows: Vec<Vec<Cell>>) -> Self {
        let mut fields = Vec::new();
        let mut objects = Vec::new();
        for row in &rows {
            let named = keys.iter().zip(row);
            fields.extend(named.clone().map(|(key, cell)| (*key, cell.json.to_string())));
            let members = named.map(|(key, cell)| ((*key).to_owned(), cell.json.clone()));
            objects.push(members.collect::<Map<_, _>>());
        }

        let rows = rows.into_iter().map(|row| row.into_iter().map(|cell| cell.text).collect());
        let table = Table { head, rows: rows.collect() };
        Self { table, fields, json: Value::from(objects).to_string() }
    }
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
