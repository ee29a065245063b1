//! Response headers.
//!
//! As in Go, a header has the term of the last applied entry. Raft's own term rises before a
//! lagging member has that term's data, and Patroni recognizes a stale member by a term that is too
//! low.
//!
//! Invariant: a read's header has the term of the view that it has read.

use apply::View;
use proto::etcdserverpb::ResponseHeader;
use types::Term;

use crate::Server;

impl Server {
    /// A header with the given revision.
    pub(crate) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        self.header_at(revision, self.node.view().term)
    }

    /// A header with the store's current revision.
    pub(crate) fn header_now(&self) -> Option<ResponseHeader> {
        self.header_of(&self.node.view())
    }

    /// A header with the revision and the term of a view.
    pub(crate) fn header_of(&self, view: &View) -> Option<ResponseHeader> {
        self.header_at(view.read.revision(), view.term)
    }

    /// Completes a header from a view. Keeps its revision if it has one.
    pub(crate) fn fill_header(&self, header: &mut Option<ResponseHeader>, view: &View) {
        *header = match header.map_or(0, |header| header.revision) {
            0 => self.header_of(view),
            revision => self.header_at(revision, view.term),
        };
    }

    /// A header without a revision.
    pub(crate) fn bare_header(&self) -> Option<ResponseHeader> {
        self.header(0)
    }

    pub(crate) fn header_at(&self, revision: i64, term: Term) -> Option<ResponseHeader> {
        let cluster = self.node.cluster_id();
        let member = self.node.member_id();
        Some(ResponseHeader {
            cluster_id: cluster.get(),
            member_id: member.get(),
            revision,
            raft_term: term.get(),
        })
    }
}
