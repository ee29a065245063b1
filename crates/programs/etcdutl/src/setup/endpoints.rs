//! Updates the lists of endpoints: those in the users' `.env` files, and the members' `join`.

use std::ops::Range;
use std::path::PathBuf;

use offline::error::Result;

use super::config_file;
use super::files::{self, Edit};
use super::folders::{Folders, word};

const VARIABLE: &str = "ETCDCTL_ENDPOINTS=";

/// Maps the URLs of a list to the new list, with commas. `None` leaves the list to the operator.
type Change<'a> = &'a dyn Fn(&[&str]) -> Option<String>;

/// The outcome of an update in each file, for the report to the operator.
pub struct Edits(Vec<(Edit, PathBuf)>);

impl Edits {
    /// `heading` and the files with this outcome. Empty if there are none.
    pub fn describe(&self, outcome: Edit, heading: &str) -> Result<String> {
        let mut lines = String::new();
        for (_, path) in self.0.iter().filter(|(edit, _)| *edit == outcome) {
            lines += &format!("- {}\n", word(path)?);
        }
        Ok(if lines.is_empty() { lines } else { format!("{heading}\n{lines}") })
    }
}

/// Applies `change` to every list.
pub fn update(folders: &Folders, change: Change<'_>) -> Result<Edits> {
    let mut edits = Vec::new();
    for user in &folders.inventory.users {
        let dir = if user == "root" { folders.dir.clone() } else { folders.user_dir(user) };
        let path = dir.join(format!("{user}.env"));
        edits.push((files::edit(&path, |file| update_variable(file, change))?, path));
    }
    for member in &folders.inventory.members {
        let path = folders.config_path(member);
        edits.push((files::edit(&path, |file| update_join(file, change))?, path));
    }
    Ok(Edits(edits))
}

/// Applies `change` to one list. A list whose URLs stay the same keeps its spelling.
fn update_list(list: &str, change: Change<'_>) -> Option<String> {
    let urls = list.split(',').map(|url| url.trim().trim_end_matches('/'));
    let urls = Vec::from_iter(urls.filter(|url| !url.is_empty()));
    let new = change(&urls)?;
    Some(if new == urls.join(",") { list.to_owned() } else { new })
}

fn update_join(file: &str, change: Change<'_>) -> Option<String> {
    let Some(old) = config::file_values(file)?.remove("join") else {
        return Some(file.to_owned());
    };
    let new = update_list(&old, change)?;
    if new == old { Some(file.to_owned()) } else { config_file::set_join(file, &new) }
}

fn update_variable(file: &str, change: Change<'_>) -> Option<String> {
    let mut updated = String::new();
    for line in file.split_inclusive('\n') {
        let mut line = line.to_owned();
        if line.contains(VARIABLE) && !line.trim_start().starts_with('#') {
            let value = literal_value(&line)?;
            let new = update_list(&line[value.clone()], change)?;
            line.replace_range(value, &new);
        }
        updated += &line;
    }
    Some(updated)
}

/// The position of the assigned value, without its quotes. `None` unless it is one word in which
/// a shell expands nothing.
fn literal_value(line: &str) -> Option<Range<usize>> {
    let assignment = line.trim_start().trim_start_matches("export ");
    let word = assignment.strip_prefix(VARIABLE)?;
    let quote = ["'", "\""].into_iter().find(|quote| word.starts_with(quote)).unwrap_or("");
    let value = &word[quote.len()..];

    let is_literal = |it: char| {
        it.is_ascii_alphanumeric() || "-_.:/,[]".contains(it) || (it == ' ' && !quote.is_empty())
    };
    let after_value = value.trim_start_matches(is_literal);
    let rest = after_value.strip_prefix(quote)?;
    let is_last = rest.trim().is_empty() || (rest.starts_with(' ') && rest.trim().starts_with('#'));
    is_last.then_some(line.len() - value.len()..line.len() - after_value.len())
}
