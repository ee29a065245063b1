//! Process control: starts, kills, stops and pauses members, and erases their disks.

use std::time::Duration;

use node::Options;
use node::stepped::{SteppedNode, Worker};
use types::Index;

use super::{Exit, FORGET_INTERVAL, Sim};
use crate::kernel::Owner;
use crate::machine::{Machine, Stage};
use crate::members::Role;
use crate::oracle::wal_first;

/// The interval at which a member that is shutting down is polled.
const STOP_POLL: Duration = Duration::from_millis(2);

impl Sim {
    /// Starts a member that is down, with `drift` ppm of clock drift and a wall clock offset of
    /// `wall_off` nanoseconds.
    pub fn start(&mut self, number: usize, drift: i64, wall_off: i64) {
        if self.machines[number].role == Role::Member {
            self.start_process(number, drift, wall_off);
        }
    }

    /// Like [`start`](Self::start), whatever the machine's role.
    pub(crate) fn start_process(&mut self, number: usize, drift: i64, wall_off: i64) {
        let machine = &mut self.machines[number];
        let is_closing = machine.closed.is_some_and(|(done, _)| done > self.kernel.now());
        if !machine.is_down() || is_closing {
            return;
        }
        self.kernel.trace(&machine.name(), format_args!("starts"));
        machine.options.has_backup |= self.bucket.is_some();
        self.starts.push((number, self.kernel.now()));
        let (task, outcome) = machine.begin(&self.kernel, &self.net, (drift, wall_off));
        let id = self.executor.spawn(machine.owner(), task);
        machine.stage = Stage::Starting(id, outcome);
    }

    /// Kills a member's process, or cuts its machine's power.
    pub fn terminate(&mut self, number: usize, how: Exit) {
        let now = self.kernel.now();
        let machine = &self.machines[number];
        let (is_up, is_down) = (machine.running().is_some(), machine.is_down());
        let is_ahead = machine.running().is_some_and(SteppedNode::is_applying_ahead);
        if is_down && how == Exit::Killed {
            return;
        }
        self.kernel.trace(&machine.name(), format_args!("{how:?}"));
        // A power cut may interrupt a graceful shutdown.
        if machine.closed.is_some_and(|(done, _)| done > now) {
            self.machines[number].closed = None;
        }
        match how {
            _ if is_down || self.machines[number].role == Role::Stranded => {}
            _ if !is_up => self.exits.in_start += 1,
            Exit::Killed => self.exits.kills += 1,
            Exit::PowerCut => self.exits.power_cuts += 1,
        }
        self.drop_process(number, how);
        let mut rng = self.kernel.rng();
        let disk = &self.machines[number].disk;
        let disk = match how {
            Exit::Killed => disk.killed_at(now),
            Exit::PowerCut => disk.crash_at(now).sampled(&mut rng),
        };
        if is_ahead && how == Exit::PowerCut && self.oracles.corrupted != Some(number) {
            env::cover!("apply ahead: the power is cut");
            let machine = &self.machines[number];
            if let Err(violation) = wal_first::check(&disk, &machine.options.paths) {
                self.oracles.report(format!("{}: {violation}", machine.name()));
            }
        }
        let offsets = self.machines[number].options.paths.wal.join(wal::DURABLE_OFFSETS_FILE);
        if self.keeps_durable_offsets && disk.content(&offsets).is_some() {
            let noted = self.machines[number].disk.killed_at(now).content(&offsets);
            noted.iter().for_each(|noted| disk.put_file(&offsets, noted));
        }
        self.machines[number].set_disk(disk, now);
    }

    /// Shuts a member down gracefully, as soon as it has no write in flight.
    pub(crate) fn stop(&mut self, number: usize) {
        let owner = self.machines[number].owner();
        let Some(node) = self.node(number) else { return };
        self.kernel.trace(&self.machines[number].name(), format_args!("begins shutdown"));
        node.begin_stop();
        self.kernel.after(STOP_POLL, move |sim| sim.stop_now(owner));
    }

    fn stop_now(&mut self, owner: Owner) {
        let Owner::Process(number, _) = owner else { return };
        let now = self.kernel.now();
        let machine = &mut self.machines[number];
        if machine.owner() != owner || machine.running().is_none() {
            return;
        }
        let can_stop = machine.running().is_some_and(SteppedNode::can_stop);
        if !can_stop || machine.paused_until > now {
            self.kernel.after(STOP_POLL, move |sim| sim.stop_now(owner));
            return;
        }
        machine.disk.begin_at(now);
        let Stage::Up(stepped) = std::mem::replace(&mut machine.stage, Stage::Down) else { return };
        let applied = stepped.node().view().index;
        let stopped = stepped.stop();
        let done = machine.disk.time().max(now);
        let disk = machine.disk.killed_at(done);
        // A corrupted member may lose its database's newest transaction, which its WAL has.
        let is_corrupted = self.oracles.corrupted == Some(number);
        let kept = if is_corrupted { Index(0) } else { applied };
        machine.closed = stopped.is_ok().then_some((done, kept));
        if let Err(reason) = stopped {
            self.failed(number, &format!("does not stop: {reason}"));
            return;
        }
        self.exits.stops += 1;
        let name = self.machines[number].name();
        self.kernel.trace(&name, format_args!("stops, applied {applied}"));
        self.drop_process(number, Exit::Killed);
        self.machines[number].set_disk(disk, now);
    }

    /// Kills a member's process and erases its disk.
    pub(crate) fn erase(&mut self, number: usize) {
        self.terminate(number, Exit::Killed);
        let disk = Machine::empty_disk(&self.machines[number].options);
        self.machines[number].set_disk(disk, self.kernel.now());
    }

    /// Replaces all machines with empty ones, and drops all clients and scheduled actions.
    pub(crate) fn replace_machines(&mut self, options: Vec<Options>) {
        (0..self.machines.len()).for_each(|number| self.drop_process(number, Exit::PowerCut));
        self.executor.cancel_all(Owner::External);
        self.kernel.clear_pending();
        self.kernel.after(FORGET_INTERVAL, Self::forget);
        self.machines = (0..).zip(options).map(|(number, it)| Machine::new(number, it)).collect();
        self.net.restore_links();
        self.oracles.fork();
        (self.wiped, self.oracles.corrupted, self.oracles.receipts) = Default::default();
    }

    pub(super) fn drop_process(&mut self, number: usize, how: Exit) {
        if how == Exit::Killed && self.servers.get(number).is_some() {
            self.close_sockets(number);
        }
        let owner = self.machines[number].owner();
        self.net.set_up(number, false);
        self.servers.unregister(number);
        self.oracles.exited(&self.kernel, number);
        self.machines[number].stop();
        self.executor.cancel_all(owner);
        self.work.retain(|(of, _)| *of != owner);
    }

    /// Pauses a member's process.
    pub fn pause(&mut self, number: usize, time: Duration) {
        let machine = &mut self.machines[number];
        if machine.running().is_some() {
            self.kernel.trace(&machine.name(), format_args!("is paused for {time:?}"));
            machine.paused_until = self.kernel.now() + time;
        }
    }

    /// Pauses one thread of a member's process.
    pub(crate) fn pause_part(&mut self, number: usize, part: Worker, time: Duration) {
        let machine = &mut self.machines[number];
        if machine.running().is_some() {
            let message = format_args!("pauses thread {part:?} for {time:?}");
            self.kernel.trace(&machine.name(), message);
            let free_at = &mut machine.free_at[part as usize];
            *free_at = (self.kernel.now() + time).max(*free_at);
        }
    }
}
