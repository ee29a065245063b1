//! Keeps the transport's peers in sync with the cluster's members.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use membership::{Change, Cluster, Member};
use peer_api::Peers;
use types::{MemberId, locked};

/// The transport, and the peers that have been added to or removed from it.
pub(crate) struct KnownPeers {
    me: MemberId,
    peers: Arc<dyn Peers>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    members: BTreeSet<MemberId>,
    removed: BTreeSet<MemberId>,
    is_disputed: bool,
}

impl KnownPeers {
    /// Adds the current members. The transport already knows the removed ones.
    pub(crate) fn new(me: MemberId, peers: Arc<dyn Peers>, cluster: &Cluster) -> Self {
        let removed = cluster.contents().removed.clone();
        let known = Mutex::new(Known { removed, ..Known::default() });
        let this = Self { me, peers, known };
        this.learn(cluster);
        this
    }

    /// The raft transport.
    pub(crate) fn transport(&self) -> &dyn Peers {
        &*self.peers
    }

    pub(crate) fn set_disputed(&self, is_disputed: bool) {
        self.known().is_disputed = is_disputed;
    }

    /// Whether this member is diverged, or unconfirmed while a peer differs. Its database must not
    /// spread then.
    pub(crate) fn is_disputed(&self) -> bool {
        self.known().is_disputed
    }

    /// Closes all connections.
    pub(crate) fn stop(&self) {
        self.peers.stop();
    }

    /// Connects to the members of a cluster that this member is joining. They may be unable to dial
    /// it, so the log that lists them may arrive only over streams that it opens.
    pub(crate) fn join(&self, members: &[Member]) {
        for member in members {
            self.add(&mut self.known(), member);
        }
    }

    /// Passes an applied configuration change to the transport. The log may hold older URLs than
    /// those fetched when joining, so only an explicit update changes a known peer's URLs.
    pub(crate) fn follow(&self, cluster: &Cluster, change: &Change) {
        self.learn(cluster);
        if let Change::Update { id, .. } = change
            && let Some(member) = cluster.member(*id)
        {
            self.update(member);
        }
    }

    /// Passes an installed snapshot's membership to the transport.
    pub(crate) fn install(&self, cluster: &Cluster) {
        self.learn(cluster);
        cluster.members().for_each(|member| self.update(member));
    }

    fn learn(&self, cluster: &Cluster) {
        let mut known = self.known();
        for id in cluster.contents().removed.iter().filter(|id| **id != self.me) {
            if known.removed.insert(*id) {
                known.members.remove(id);
                self.peers.remove_peer(*id);
            }
        }
        cluster.members().for_each(|member| self.add(&mut known, member));
    }

    fn add(&self, known: &mut Known, member: &Member) {
        if member.id == self.me {
            return;
        }
        let is_new = known.members.insert(member.id);
        if is_new {
            self.peers.add_peer(member.id, &member.peer_urls);
        }
    }

    fn update(&self, member: &Member) {
        if member.id != self.me {
            self.peers.update_peer(member.id, &member.peer_urls);
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        locked(&self.known)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use env::Monotonic;
    use proto::raftpb::Message;
    use proto::version::Version;

    use super::*;
    use peer_api::Database;

    /// Records each peer's URL, and the removed peers.
    #[derive(Default)]
    struct PeerUrls(Mutex<BTreeMap<MemberId, String>>, Mutex<BTreeSet<MemberId>>);

    impl Peers for PeerUrls {
        fn add_peer(&self, id: MemberId, urls: &[String]) {
            self.0.lock().unwrap().entry(id).or_insert_with(|| urls.concat());
        }
        fn update_peer(&self, id: MemberId, urls: &[String]) {
            *self.0.lock().unwrap().get_mut(&id).unwrap() = urls.concat();
        }
        fn remove_peer(&self, id: MemberId) {
            self.0.lock().unwrap().remove(&id);
            assert!(self.1.lock().unwrap().insert(id), "it is removed once");
        }
        fn send(&self, _: Vec<Message>) {}
        fn send_snapshot(&self, _: Message, _: Database) {}
        fn active_since(&self, _: MemberId) -> Option<Monotonic> {
            None
        }
        fn set_advertised_version(&self, _: Version) {}
        fn stop(&self) {}
    }

    fn member(id: u64, url: &str) -> Member {
        Member { id: MemberId(id), peer_urls: vec![url.to_owned()], ..Member::default() }
    }

    /// Member 1 joins a cluster of 2, 3 and 4. Member 3 has changed its URL since it was added.
    fn joined() -> (KnownPeers, Arc<PeerUrls>, Cluster) {
        let places = Arc::new(PeerUrls::default());
        let peers = KnownPeers::new(MemberId(1), Arc::clone(&places) as _, &Cluster::default());
        peers.join(&[member(2, "two"), member(3, "three"), member(4, "four")]);
        (peers, places, Cluster::default())
    }

    fn places(of: &PeerUrls) -> String {
        let places = of.0.lock().unwrap();
        places.iter().map(|(id, url)| format!("{}={url} ", id.get())).collect()
    }

    fn update(id: u64, url: &str) -> Change {
        Change::Update { id: MemberId(id), peer_urls: vec![url.to_owned()] }
    }

    #[test]
    fn joining_member_keeps_its_peers_while_replaying_the_log() {
        let (peers, of, mut cluster) = joined();
        assert_eq!(places(&of), "2=two 3=three 4=four ");
        for old in [member(2, "two"), member(3, "before"), member(1, "one")] {
            let change = Change::Add(old);
            cluster.apply(&change);
            peers.follow(&cluster, &change);
            assert_eq!(places(&of), "2=two 3=three 4=four ");
        }
        for change in [update(3, "after"), Change::Remove(MemberId(2))] {
            cluster.apply(&change);
            peers.follow(&cluster, &change);
        }
        assert_eq!(places(&of), "3=after 4=four ");
    }

    #[test]
    fn changes_applied_in_one_batch_all_reach_the_transport() {
        let (peers, of, mut cluster) = joined();
        let changes = [
            Change::Add(member(2, "two")),
            update(2, "later"),
            Change::Add(member(5, "five")),
            Change::Remove(MemberId(5)),
        ];
        changes.iter().for_each(|change| cluster.apply(change));
        changes.iter().for_each(|change| peers.follow(&cluster, change));
        assert_eq!(places(&of), "2=later 3=three 4=four ");
        assert!(of.1.lock().unwrap().contains(&MemberId(5)), "it is refused from now on");
    }

    #[test]
    fn snapshot_updates_the_peer_urls_of_a_joining_member() {
        let (peers, of, mut cluster) = joined();
        let changes = [
            Change::Add(member(2, "two")),
            Change::Add(member(3, "after")),
            Change::Remove(MemberId(2)),
        ];
        changes.iter().for_each(|change| cluster.apply(change));
        peers.install(&cluster);
        assert_eq!(places(&of), "3=after 4=four ");
    }
}
