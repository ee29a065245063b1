//! The member's recent events, for operators. They are kept in memory only.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use apply::View;
use env::{Clock, Monotonic};
use membership::{Cluster, Member};
use proto::etcdserverpb::AlarmType;
use proto::oxetcd::v1::Event;
use proto::oxetcd::v1::event::Kind;
use types::{MemberId, Term, locked};

/// The most events, and the most elections, that are kept.
const EVENTS_MAX: usize = 512;
/// The most characters of an event's text. Names and URLs come from users.
const TEXT_CHARS_MAX: usize = 300;

/// The latest events.
#[derive(Default)]
pub(crate) struct Events {
    /// Newest first.
    recent: Mutex<VecDeque<Event>>,
    elections: Mutex<Elections>,
}

#[derive(Default)]
struct Elections {
    /// The last term in which a leader was known.
    term: Option<Term>,
    /// When each leader after the first became known, newest first.
    times: VecDeque<Monotonic>,
}

impl Events {
    pub(crate) fn record(&self, clock: &dyn Clock, kind: Kind, text: &str) {
        let time_unix_ms = clock.wall().unix_millis() as i64;
        let text = text.chars().take(TEXT_CHARS_MAX).collect();
        let mut recent = locked(&self.recent);
        recent.push_front(Event { time_unix_ms, kind: kind.into(), text });
        if recent.len() > EVENTS_MAX {
            drop_most_frequent(&mut recent);
        }
    }

    /// Newest first.
    pub(crate) fn recent(&self) -> Vec<Event> {
        locked(&self.recent).iter().cloned().collect()
    }

    /// The elections in the `period` before `now`, except that of the first known leader.
    pub(crate) fn leader_changes(&self, now: Monotonic, period: Duration) -> usize {
        locked(&self.elections).times.partition_point(|time| now.since(*time) <= period)
    }

    /// Records that `leader` leads in `term`, or with ID 0 that the leader was lost.
    pub(super) fn leader(
        &self,
        clock: &dyn Clock,
        cluster: &Cluster,
        leader: MemberId,
        term: Term,
    ) {
        if leader == MemberId(0) {
            return self.record(clock, Kind::Election, "lost the leader");
        }

        let mut elections = locked(&self.elections);
        let previous = elections.term.replace(term);
        let verb = match previous {
            None => "leads",
            Some(previous) if previous == term => "still leads",
            Some(_) => {
                elections.times.truncate(EVENTS_MAX - 1);
                elections.times.push_front(clock.now());
                "was elected leader"
            }
        };

        let text = format!("{} {verb} in term {}", label(cluster, leader), term.get());
        self.record(clock, Kind::Election, &text);
    }

    /// Records the compaction, alarms and membership changes that lie between two views.
    pub(super) fn applied(&self, clock: &dyn Clock, before: &View, after: &View) {
        let compacted = after.read.compact_revision();
        if compacted != before.read.compact_revision() {
            self.record(clock, Kind::Compaction, &format!("compacted to revision {compacted}"));
        }

        if after.alarms != before.alarms {
            let changes = alarms_only_in(after, before, "raised");
            for text in changes.into_iter().chain(alarms_only_in(before, after, "disarmed")) {
                self.record(clock, Kind::Alarm, &text);
            }
        }

        if after.cluster != before.cluster {
            for text in membership_changes(&before.cluster, &after.cluster) {
                self.record(clock, Kind::Membership, &text);
            }
        }
    }
}

/// Drops the oldest event of the most frequent kind, so that rare events stay.
fn drop_most_frequent(recent: &mut VecDeque<Event>) {
    let mut counts = BTreeMap::<i32, usize>::new();
    for event in &*recent {
        *counts.entry(event.kind).or_default() += 1;
    }

    // Of equal maxima, this returns the last, which is the oldest.
    if let Some(oldest) = (0..recent.len()).max_by_key(|at| counts[&recent[*at].kind]) {
        recent.remove(oldest);
    }
}

/// Describes the alarms that `view` has and `other` has not.
fn alarms_only_in(view: &View, other: &View, verb: &str) -> Vec<String> {
    let others = other.alarms.of_kind(AlarmType::None.into());
    let mut alarms = view.alarms.of_kind(AlarmType::None.into());
    alarms.retain(|alarm| !others.contains(alarm));
    let texts = alarms.iter().map(|alarm| {
        let kind = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name());
        format!(
            "the {kind} alarm of {} was {verb}",
            label(&view.cluster, MemberId(alarm.member_id))
        )
    });
    texts.collect()
}

fn membership_changes(before: &Cluster, after: &Cluster) -> Vec<String> {
    let mut texts = Vec::new();
    for member in after.members() {
        if let Some(change) = member_change(before.member(member.id), member) {
            texts.push(format!("{} {change}", label(after, member.id)));
        }
    }

    let removed = before.members().filter(|member| after.member(member.id).is_none());
    texts.extend(removed.map(|member| format!("{} was removed", label(before, member.id))));

    if let Some(version) = after.version().filter(|version| Some(*version) != before.version()) {
        texts.push(format!("the cluster version was set to {}.{}", version.major, version.minor));
    }
    texts
}

fn member_change(before: Option<&Member>, after: &Member) -> Option<String> {
    let urls = after.peer_urls.join(",");
    match before {
        None if after.is_learner => Some(format!("was added as a learner at {urls}")),
        None => Some(format!("was added at {urls}")),
        Some(before) if before.is_learner && !after.is_learner => Some("was promoted".to_owned()),
        Some(before) if before.peer_urls != after.peer_urls => Some(format!("moved to {urls}")),
        Some(_) => None,
    }
}

/// A member's ID, and its name once it has one.
fn label(cluster: &Cluster, id: MemberId) -> String {
    match cluster.member(id).map(|member| member.attributes.name.as_str()) {
        None | Some("") => format!("member {id}"),
        Some(name) => format!("member {id} ({name})"),
    }
}

#[cfg(test)]
mod tests {
    use membership::Change;
    use simenv::SimClock;

    use super::*;

    #[test]
    fn only_a_new_term_after_the_first_is_a_leader_change() {
        let events = Events::default();
        let clock = SimClock::new();
        let cluster = Cluster::default();
        for (leader, term) in [(1, 2), (0, 2), (1, 2), (1, 3), (0, 4), (2, 4)] {
            clock.advance(Duration::from_secs(10));
            events.leader(&clock, &cluster, MemberId(leader), Term(term));
        }
        assert_eq!(events.leader_changes(clock.now(), Duration::from_secs(60)), 2);
        assert_eq!(events.leader_changes(clock.now(), Duration::from_secs(19)), 1);
        assert_eq!(events.recent()[0].text, "member 2 was elected leader in term 4");
        assert_eq!(events.recent()[3].text, "member 1 still leads in term 2");
    }

    #[test]
    fn the_oldest_events_and_the_end_of_a_long_text_are_dropped() {
        let events = Events::default();
        let clock = SimClock::new();
        for number in 0..1000 {
            events.record(&clock, Kind::Compaction, &format!("{number}{}", "é".repeat(1000)));
        }
        let recent = events.recent();
        assert_eq!(recent.len(), EVENTS_MAX);
        assert_eq!(recent[0].text, format!("999{}", "é".repeat(TEXT_CHARS_MAX - 3)));
    }

    #[test]
    fn frequent_events_displace_only_their_own_kind() {
        let events = Events::default();
        let clock = SimClock::new();
        events.record(&clock, Kind::Election, "election");
        events.record(&clock, Kind::Alarm, "alarm");
        for number in 0..2 * EVENTS_MAX {
            events.record(&clock, Kind::Compaction, &number.to_string());
        }

        let texts = Vec::from_iter(events.recent().into_iter().map(|event| event.text));
        assert_eq!(texts[EVENTS_MAX - 3..], ["514", "alarm", "election"]);
    }

    #[test]
    fn each_membership_change_is_described() {
        let id = MemberId(10);
        let peer_urls = vec!["http://a:1".to_owned()];
        let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
        let mut cluster = Cluster::default();
        for (change, text) in [
            (Change::Add(learner), "member a was added as a learner at http://a:1"),
            (Change::Promote(id), "member a was promoted"),
            (
                Change::Update { id, peer_urls: vec!["http://b:1".into()] },
                "member a moved to http://b:1",
            ),
            (Change::Remove(id), "member a was removed"),
        ] {
            let before = cluster.clone();
            cluster.apply(&change);
            assert_eq!(membership_changes(&before, &cluster), [text]);
        }
    }
}
