//! Formats messages, entries and states as etcd-raft prints them.

use std::fmt::Write;

use proto::raftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, HardState, Message, Snapshot,
};
use types::MemberId;

use crate::confchange::ConfChangeEntry;
use crate::raft::SoftState;
use crate::ready::Ready;
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE};

/// Formats a message on one line, with extra lines for multiple entries, a snapshot or responses.
#[must_use]
pub fn message(m: &Message) -> String {
    indented_message("", m)
}

fn indented_message(indent: &str, m: &Message) -> String {
    let from = target(MemberId(m.from));
    let to = target(MemberId(m.to));
    let mut out = format!(
        "{indent}{from}->{to} {} Term:{} Log:{}/{}",
        m.message_type, m.term, m.log_term, m.index
    );
    if m.reject {
        let _ = write!(out, " Rejected (Hint: {})", m.reject_hint);
    }
    if m.commit != 0 {
        let _ = write!(out, " Commit:{}", m.commit);
    }
    if m.vote != 0 {
        let _ = write!(out, " Vote:{}", m.vote);
    }

    match m.entries.as_slice() {
        [] => {}
        [one] => {
            let _ = write!(out, " Entries:[{}]", entry(one));
        }
        many => {
            let lines: String = many.iter().map(|e| format!("\n{indent}  {}", entry(e))).collect();
            let _ = write!(out, " Entries:[{lines}\n{indent}]");
        }
    }

    if let Some(snapshot) = m.snapshot.as_deref().filter(|snapshot| !snapshot.is_empty()) {
        let _ = write!(out, "\n{indent}  Snapshot: {}", self::snapshot(snapshot));
    }
    if !m.responses.is_empty() {
        let deeper = format!("{indent}  ");
        let lines = m.responses.iter().map(|r| format!("\n{}", indented_message(&deeper, r)));
        let _ = write!(out, " Responses:[{}\n{indent}]", lines.collect::<String>());
    }
    out
}

fn target(id: MemberId) -> String {
    match id {
        NONE => "None".to_owned(),
        LOCAL_APPEND_THREAD => "AppendThread".to_owned(),
        LOCAL_APPLY_THREAD => "ApplyThread".to_owned(),
        id => id.to_string(),
    }
}

/// Formats an entry as `term/index type payload`.
#[must_use]
pub fn entry(e: &Entry) -> String {
    let content = match ConfChangeEntry::decode(e) {
        Ok(None) => quote(&e.data),
        Ok(Some(change)) => conf_changes(&change.into_v2().changes),
        Err(error) => error.to_string(),
    };
    let space = if content.is_empty() { "" } else { " " };
    format!("{}/{} {}{space}{content}", e.term, e.index, e.entry_type)
}

/// Formats entries, one per line.
#[must_use]
pub fn entries(entries: &[Entry]) -> String {
    entries.iter().map(|e| entry(e) + "\n").collect()
}

/// Formats the steps of a configuration change: `v1 l2 r3 u4` for voter, learner, remove, update.
#[must_use]
pub fn conf_changes(changes: &[ConfChangeSingle]) -> String {
    let step = |change: &ConfChangeSingle| {
        let letter = match change.change_type {
            ConfChangeType::AddNode => 'v',
            ConfChangeType::AddLearnerNode => 'l',
            ConfChangeType::RemoveNode => 'r',
            ConfChangeType::UpdateNode => 'u',
        };
        format!("{letter}{}", change.node_id)
    };
    changes.iter().map(step).collect::<Vec<_>>().join(" ")
}

/// Formats a configuration change with all its fields.
#[must_use]
pub fn conf_change(change: &ConfChangeV2) -> String {
    let mut out = format!("transition:{}", change.transition);
    for step in &change.changes {
        let _ = write!(out, " changes:{{type:{} node_id:{}}}", step.change_type, step.node_id);
    }
    if !change.context.is_empty() {
        let _ = write!(out, " context:{}", quote(&change.context));
    }
    out
}

/// Formats the voter and learner lists of a configuration.
#[must_use]
pub fn conf_state(state: &ConfState) -> String {
    format!(
        "Voters:{} VotersOutgoing:{} Learners:{} LearnersNext:{} AutoLeave:{}",
        numbers(&state.voters),
        numbers(&state.voters_outgoing),
        numbers(&state.learners),
        numbers(&state.learners_next),
        state.auto_leave
    )
}

fn numbers<T: ToString>(numbers: &[T]) -> String {
    let numbers: Vec<_> = numbers.iter().map(ToString::to_string).collect();
    format!("[{}]", numbers.join(" "))
}

/// Formats a snapshot's index, term and configuration.
#[must_use]
pub fn snapshot(snapshot: &Snapshot) -> String {
    let at = &snapshot.metadata;
    format!("Index:{} Term:{} ConfState:{}", at.index, at.term, conf_state(&at.conf_state))
}

/// Formats the term, the vote (if any) and the commit index.
#[must_use]
pub fn hard_state(state: &HardState) -> String {
    let vote = if state.vote == 0 { String::new() } else { format!(" Vote:{}", state.vote) };
    format!("Term:{}{vote} Commit:{}", state.term, state.commit)
}

/// Formats the leader's id and this member's role.
#[must_use]
pub fn soft_state(state: SoftState) -> String {
    format!("Lead:{} State:{}", state.lead.0, state.role)
}

/// Formats a `Ready` of member `id`. As in etcd-raft, storage jobs appear twice: by their contents
/// and as messages.
#[must_use]
pub fn ready(ready: &Ready, id: MemberId) -> String {
    let append = ready.append.as_ref();
    let apply = ready.apply.as_ref();
    let mut out = String::new();

    if let Some(state) = ready.soft_state {
        let _ = writeln!(out, "{}", soft_state(state));
    }
    if let Some(state) = ready.hard_state.or_else(|| append?.hard_state) {
        let _ = writeln!(out, "HardState {}", hard_state(&state));
    }
    if !ready.read_states.is_empty() {
        let read = |r: &crate::ReadState| format!("{{{} {}}}", r.index, numbers(&r.context));
        let states: Vec<_> = ready.read_states.iter().map(read).collect();
        let _ = writeln!(out, "ReadStates {}", numbers(&states));
    }

    let stored = append.map_or(&ready.entries, |job| &job.entries);
    if !stored.is_empty() {
        let _ = write!(out, "Entries:\n{}", entries(stored));
    }
    if let Some(s) = ready.snapshot.as_ref().or_else(|| append?.snapshot.as_ref()) {
        let _ = writeln!(out, "Snapshot {}", snapshot(s));
    }
    let committed = apply.map_or(&ready.committed_entries, |job| &job.entries);
    if !committed.is_empty() {
        let _ = write!(out, "CommittedEntries:\n{}", entries(committed));
    }

    let append_job = append.map(|job| job.to_message(id));
    let apply_job = apply.map(|job| job.to_message(id));
    let jobs: Vec<_> = [append_job, apply_job].into_iter().flatten().collect();
    if !ready.messages.is_empty() || !jobs.is_empty() {
        out.push_str("Messages:\n");
        for m in ready.messages.iter().chain(&jobs) {
            let _ = writeln!(out, "{}", message(m));
        }
    }

    if out.is_empty() {
        return "<empty Ready>".to_owned();
    }
    format!("Ready MustSync={}:\n{out}", ready.must_sync)
}

/// The line that etcd-raft's node loop logs for a leader change; `None` if the leader is unchanged.
#[must_use]
pub fn leader_change(id: MemberId, before: MemberId, now: SoftState, term: u64) -> Option<String> {
    let lead = now.lead;
    if before == lead {
        None
    } else if lead == NONE {
        Some(format!("raft.node: {id} lost leader {before} at term {term}"))
    } else if before == NONE {
        Some(format!("raft.node: {id} elected leader {lead} at term {term}"))
    } else {
        Some(format!("raft.node: {id} changed leader from {before} to {lead} at term {term}"))
    }
}

/// Quotes bytes like Go's `%q`, with `\x` escapes for invalid UTF-8.
#[must_use]
pub fn quote(bytes: &[u8]) -> String {
    go_format::quote(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quote_matches_go() {
        assert_eq!(quote(b"a\"b\\\n\x00\x7f"), r#""a\"b\\\n\x00\x7f""#);
        assert_eq!(quote("ü\u{80}".as_bytes()), "\"ü\\u0080\"");
        assert_eq!(quote(b"\xff\xfea"), r#""\xff\xfea""#);
    }

    #[test]
    fn leader_change_line_matches_etcd() {
        let now = |lead| SoftState { lead: MemberId(lead), ..SoftState::default() };
        let line = |before, lead| leader_change(MemberId(10), MemberId(before), now(lead), 7);
        assert_eq!(line(0, 11).unwrap(), "raft.node: a elected leader b at term 7");
        assert_eq!(line(11, 12).unwrap(), "raft.node: a changed leader from b to c at term 7");
        assert_eq!(line(11, 0).unwrap(), "raft.node: a lost leader b at term 7");
        assert_eq!(line(11, 11), None);
    }
}
