//! Counts the outcomes of each class of corruption.

use super::opened::Opened;
use std::collections::BTreeMap;

/// Counts by class.
#[derive(Debug, Default)]
pub struct Table {
    rows: BTreeMap<String, BTreeMap<String, u32>>,
}

impl Table {
    /// Counts an outcome of the server under test.
    pub fn add(&mut self, class: &str, opened: &Opened) {
        self.add_for(class, "", opened);
    }

    /// Counts an outcome of another server, whose name prefixes the column.
    pub fn add_for(&mut self, class: &str, server: &str, opened: &Opened) {
        let column = format!("{server}{}", opened.name());
        *self.rows.entry(class.to_owned()).or_default().entry(column).or_default() += 1;
    }

    /// The total of a column over all classes.
    pub fn count(&self, column: &str) -> u32 {
        self.rows.values().filter_map(|row| row.get(column)).sum()
    }

    /// Prints one line per class.
    pub fn print(&self, title: &str) {
        println!("{title}:");
        for (class, row) in &self.rows {
            let cells: Vec<String> =
                row.iter().map(|(column, count)| format!("{column} {count}")).collect();
            println!("  {class:<28} {}", cells.join(", "));
        }
    }
}
