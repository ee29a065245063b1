//! The members' responses to `Inspect.Authors`, as `etcdctl history` and the console show them.

use std::collections::BTreeMap;

use proto::oxetcd::v1::Author;

/// The most revisions of one request.
pub const REVISIONS_MAX: usize = 10_000;

/// Authors by revision.
#[derive(Default)]
pub struct Authors(BTreeMap<i64, Author>);

impl Authors {
    /// Adds a member's authors. A restore reuses revisions, so the latest author of each counts.
    pub fn add(&mut self, authors: Vec<Author>) {
        for author in authors {
            if self.get(author.revision).is_none_or(|known| known.time < author.time) {
                self.0.insert(author.revision, author);
            }
        }
    }

    /// `None` if no member has the revision's line.
    #[must_use]
    pub fn get(&self, revision: i64) -> Option<&Author> {
        self.0.get(&revision)
    }
}

/// Printable text such as `alice from 10.0.0.7:51234`.
#[must_use]
pub fn author_name(author: &Author) -> String {
    let name = match (&*author.user, &*author.certificate) {
        _ if author.method == "LeaseExpire" => return "lease expiry".to_owned(),
        ("", "") => "a client".to_owned(),
        ("", certificate) => format!("certificate {}", display::name(certificate)),
        (user, _) => display::name(user),
    };
    format!("{name} from {}", display::name(&author.address))
}

/// The printable time, to the second.
#[must_use]
pub fn author_time(author: &Author) -> String {
    display::name(author.time.split('.').next().unwrap_or_default()) + "Z"
}
