//! The author of each change, from the members' audit files.
//!
//! Invariant: without an audit log or the root role, the output has no authors at all.

use audit::{Authors, REVISIONS_MAX, author_name, author_time};
use client::{Client, Safety};
use futures_util::future::join_all;
use proto::mvccpb::Event;
use proto::oxetcd::v1::AuthorsRequest;

use crate::context::Context;
use crate::members::{self, Link};
use crate::print::json::{Object, string};
use crate::split;

/// The members that can be queried, and the authors of the events that are printed next.
#[derive(Default)]
pub struct Attribution {
    links: Vec<Link>,
    /// `None` if no authors are shown.
    authors: Option<Authors>,
}

impl Attribution {
    /// Finds the members, if the client's member has an audit log and lets the user search it.
    pub async fn connect(context: &Context, client: &Client) -> Self {
        let probe = context.timed(client.send(Safety::Read, &AuthorsRequest::default())).await;
        if !probe.is_ok_and(|response| response.enabled) {
            return Self::default();
        }

        let members = async {
            split::warn(context).await?;
            members::discover(context, &context.dialer(context.globals.endpoints.clone())?).await
        };
        let members = members.await.inspect_err(|failure| warn("the members", failure.message()));

        let links = members.into_iter().flatten().filter_map(|member| {
            let label = member.label();
            member.link.inspect_err(|it| warn(&label, &it.reason)).ok()
        });
        Self { links: links.collect(), authors: Some(Authors::default()) }
    }

    /// Fetches the authors of `events`. A member that fails is not queried again.
    pub async fn fetch(&mut self, events: &[Event]) {
        let Some(authors) = &mut self.authors else { return };
        *authors = Authors::default();

        let mut revisions =
            Vec::from_iter(events.iter().flat_map(|it| &it.kv).map(|kv| kv.mod_revision));
        revisions.dedup();
        for revisions in revisions.chunks(REVISIONS_MAX) {
            // Only the members that respond are put back.
            let links = std::mem::take(&mut self.links);
            let requests = links.iter().map(|link| link.client.authors(&link.endpoint, revisions));
            let responses = join_all(requests).await;
            for (link, response) in links.into_iter().zip(responses) {
                match response {
                    Ok(response) => {
                        authors.add(response.authors);
                        self.links.push(link);
                    }
                    Err(error) if error.is_unimplemented() => {}
                    Err(error) => warn(&display::name(&link.endpoint), &members::describe(&error)),
                }
            }
        }
    }

    /// The end of a revision's line. `time` is used unless the audit log has the time.
    pub fn text(&self, revision: i64, time: &str) -> String {
        match self.authors.as_ref().map(|authors| authors.get(revision)) {
            None => time.to_owned(),
            Some(None) => format!(", by unknown{time}"),
            Some(Some(it)) => format!(", by {} at {}", author_name(it), author_time(it)),
        }
    }

    /// Adds the field `author`, which is null if it is unknown.
    pub fn json(&self, revision: i64, event: Object) -> Object {
        let Some(authors) = &self.authors else { return event };
        let Some(author) = authors.get(revision) else { return event.always("author", "null") };
        let fields = [
            ("time", &author.time),
            ("user", &author.user),
            ("certificate", &author.certificate),
            ("address", &author.address),
            ("method", &author.method),
        ];
        let author = fields
            .into_iter()
            .fold(Object::new(), |it, (name, text)| it.always(name, string(text)));
        event.always("author", author.finish())
    }
}

fn warn(member: &str, reason: &str) {
    cli::errln!("Warning: cannot search the audit log of {member}: {reason}");
}
