//! Clusters of real servers, also mixed with Go etcd and under network faults.

mod addresses;
mod auto_version;
mod basic;
mod catchup;
mod compaction;
mod discovery;
mod downgrade;
mod elections;
mod faults;
mod golden;
mod handovers;
mod harness;
mod incidents;
mod join;
mod load;
mod manual;
mod member_names;
mod mixed;
mod network_faults;
mod peer_wire;
mod second_voter;
mod swap;
mod swap_releases;
mod takeover;
mod two_sites;
mod unhealthy;
