//! The thread that owns a server. It runs one [`Instance`] after another.
//!
//! A new instance follows if a peer can repair the member's data, or if `--join` can bring back a
//! member that was replaced or has lost its directory. Any other exit stops the server.
//!
//! Invariant: an instance has joined its threads and dropped its runtimes, and with them its files
//! and sockets, before the next one starts.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use config::Config;
use node::Failure;
use tokio::sync::{SetOnce, watch};

use crate::handle::Status;
use crate::listen::peers::PeerWait;
use crate::options::may_restart;
use crate::proxy::{self, Role};
use crate::start::instance::{ExitReason, Instance};
use crate::start::replaced_directory::{DirectoryWait, Outcome, Volumes};
use crate::start::runtimes::Runtimes;
use crate::start::startup_log::log_identity;
use crate::start::takeover_flags;
use crate::{Environment, Error, Handle, memory};

/// The supervisor bootstraps the member, so it gets the stack of a main thread.
const STACK_BYTES: usize = 8 << 20;
/// How long a stop waits for blocking tasks. One can hang, for example in a DNS lookup.
const STOP_TASKS_TIMEOUT: Duration = Duration::from_secs(1);
/// The same before a restart. A task that still reads the database would hold its lock.
const REPAIR_TASKS_TIMEOUT: Duration = Duration::from_secs(30);

/// The entry point of the library.
#[derive(Debug)]
pub struct Server;

impl Server {
    /// Starts a server. Blocks until its listeners are bound and its data is loaded; it does not
    /// wait for a quorum or for the other initial members, see [`Handle::ready`].
    ///
    /// # Errors
    /// If a listener, a certificate, the data directory or the cluster prevents the start.
    pub fn start(config: Config) -> Result<Handle, Error> {
        Self::start_in(config, Environment::default())
    }

    /// Like [`start`](Self::start), in a given environment.
    ///
    /// # Errors
    /// See [`start`](Self::start).
    pub fn start_in(config: Config, environment: Environment) -> Result<Handle, Error> {
        let (status, status_receiver) = watch::channel(Status::default());
        let (stop_sender, stop) = watch::channel(false);
        let (started, has_started) = sync_channel(1);
        let supervisor = Supervisor {
            config,
            environment,
            status,
            stop,
            is_aborted: Arc::default(),
            repair_began: Arc::default(),
            started,
        };
        let is_aborted = Arc::clone(&supervisor.is_aborted);

        let thread = std::thread::Builder::new()
            .name("server".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(|| supervisor.run())
            .map_err(|error| Error::Fatal(format!("start the server's thread: {error}")))?;

        match has_started.recv() {
            Ok(()) => Ok(Handle {
                status: status_receiver,
                stop: stop_sender,
                is_aborted,
                thread: Some(thread),
            }),
            // The supervisor has exited without a start, and has left the reason in the status.
            Err(_) => Err(status_receiver.borrow().error.clone().unwrap_or(Error::Stopped)),
        }
    }
}

struct Supervisor {
    config: Config,
    environment: Environment,
    status: watch::Sender<Status>,
    stop: watch::Receiver<bool>,
    is_aborted: Arc<AtomicBool>,
    /// Set once a repair has begun. It stays set for all later instances.
    repair_began: Arc<SetOnce<()>>,
    /// A message unblocks [`Server::start`]. If this is dropped without one, the start has failed.
    started: SyncSender<()>,
}

impl Supervisor {
    /// The server's thread. Serves one instance after another, each in new runtimes.
    fn run(mut self) {
        if let Err(error) =
            takeover_flags::clear_if_stale(&mut self.config, &*self.environment.disk)
        {
            self.fail(error);
            return;
        }

        let instances = || {
            loop {
                let memory_bytes = memory::planned_bytes(self.config.max_memory_bytes);
                let runtimes = match Runtimes::start(memory_bytes) {
                    Ok(runtimes) => runtimes,
                    Err(error) => {
                        self.fail(Error::Fatal(format!("start the runtime: {error}")));
                        break;
                    }
                };

                let next = runtimes.clients.block_on(self.serve(&runtimes));
                if next == Next::Exit {
                    runtimes.shut_down(STOP_TASKS_TIMEOUT);
                    break;
                }
                runtimes.shut_down(REPAIR_TASKS_TIMEOUT);
            }
        };
        if catch_unwind(AssertUnwindSafe(instances)).is_err() {
            self.fail(Error::Fatal("the server's thread panicked".to_owned()));
        }
    }

    /// Starts a member or a proxy, like Go's `startEtcdOrProxyV2`, and runs it until it has to exit
    /// or to restart.
    async fn serve(&self, runtimes: &Runtimes) -> Next {
        // Go's `identifyDataDirOrDie`: an existing data directory decides the role.
        let role = match Role::choose(&self.config, &*self.environment.disk) {
            Ok(Role::Proxy) => return self.serve_proxy().await,
            Ok(role) => role,
            Err(error) => return self.fail(error),
        };

        let peer_wait = Arc::default();
        let starting = Instance::start(
            &self.config,
            &self.environment,
            runtimes.peers.handle(),
            &self.repair_began,
            &peer_wait,
        );
        // A repair can wait minutes for its peers. Abandoning it is as safe as a crash.
        let started = tokio::select! {
            biased;
            () = self.stop_requested() => return Next::Exit,
            started = Box::pin(starting) => started,
            never = self.report_wait(&peer_wait) => match never {},
        };
        let mut instance = match started {
            Ok(instance) => instance,
            Err(error) if role.falls_back(&error) => return self.serve_proxy().await,
            Err(error) => return self.fail(error),
        };

        takeover_flags::forget_if_removed(&self.config, &*self.environment.disk);
        // Recorded now, because after an unmount the paths lead to another file system.
        let volumes = Volumes::of(&*self.environment.disk, &self.config.paths());

        // Only the first instance has a receiver.
        let _ = self.started.try_send(());
        let set_ready = |is_ready| self.status.send_modify(|status| status.is_ready = is_ready);
        let reason = instance.run(self.stop_requested(), || set_ready(true)).await;
        set_ready(false);

        Box::pin(self.stop_instance(instance, reason, volumes)).await
    }

    /// Tells the caller of a wait for peers, because the caller may be about to start them.
    async fn report_wait(&self, wait: &PeerWait) -> Infallible {
        wait.began.wait().await;
        let _ = self.started.try_send(());

        wait.has_quorum.wait().await;
        self.status.send_modify(|status| status.waits_with_quorum = true);
        std::future::pending().await
    }

    /// Stops an instance in the way that the `reason` allows, and decides whether another follows.
    async fn stop_instance(
        &self,
        mut instance: Instance,
        reason: ExitReason,
        volumes: Volumes,
    ) -> Next {
        let next = match reason {
            // `Handle::abort` skips the graceful steps.
            ExitReason::Requested if self.is_aborted.load(Ordering::SeqCst) => Next::Exit,
            ExitReason::Requested | ExitReason::Removed => {
                return Box::pin(self.stop_gracefully(instance, reason)).await;
            }
            ExitReason::LostDirectory(failure) => {
                let wait = self.wait_for_directory(failure, instance.member_id(), volumes);
                return instance.abort_and_wait(wait).await;
            }
            ExitReason::Failed(Failure::Repair(reason)) if may_restart(&self.config) => {
                tracing::error!(error = %reason,
                    "the data is corrupt; restarting to repair it from another member");
                self.restart_for_repair(&mut instance).await
            }
            ExitReason::Failed(Failure::Resync) => {
                tracing::warn!("restarting to copy another member's database, as requested");
                self.restart_for_repair(&mut instance).await
            }
            ExitReason::Failed(Failure::Repair(reason) | Failure::Fatal(reason)) => {
                self.fail(Error::Fatal(reason))
            }
        };

        instance.abort().await;
        next
    }

    /// Stops an instance on request, or after its member's removal.
    async fn stop_gracefully(&self, instance: Instance, reason: ExitReason) -> Next {
        let is_removed = matches!(reason, ExitReason::Removed);
        // A member that has served was removed on purpose. Any other may have been replaced.
        let may_rejoin = is_removed && !instance.has_been_ready() && may_restart(&self.config);
        let member = instance.member_id();

        log_identity(&self.config, "closing etcd server");
        let stopped = instance.stop_gracefully(&reason).await;
        log_identity(&self.config, "closed etcd server");

        let next = match stopped {
            Err(error) => self.fail(error),
            Ok(()) if may_rejoin => self.rejoin(member).await,
            Ok(()) => Next::Exit,
        };
        if is_removed && next == Next::Exit {
            log_removal(&self.config);
        }
        next
    }

    async fn restart_for_repair(&self, instance: &mut Instance) -> Next {
        instance.leave_for_repair().await;
        let _ = self.repair_began.set(());
        Next::Restart
    }

    async fn wait_for_directory(
        &self,
        failure: Failure,
        member: types::MemberId,
        volumes: Volumes,
    ) -> Next {
        let config = &self.config;
        let hint = "With --join, the member can join again once its directories have been empty \
                    for 30 s. If it keeps waiting and no copy is coming, replace it, or restore a \
                    backup if no member has the data. A plain restart can serve an empty store.";
        tracing::error!(error = %failure, hint,
            "the member has stopped, because its directory was replaced or removed; the process \
             exits on a signal, or once the new directory is complete");

        let wait = DirectoryWait::new(config, &self.environment.disk, member, volumes).run();
        let outcome = tokio::select! {
            biased;
            () = self.stop_requested() => return Next::Exit,
            outcome = Box::pin(wait) => outcome,
        };

        match outcome {
            Outcome::Complete => self.fail(Error::Fatal(failure.to_string())),
            Outcome::Unreachable(reason) => self.fail(Error::Fatal(reason)),
            // Not an exit, because a service manager may not restart the process after an error.
            Outcome::Rejoin => {
                tracing::warn!("data-dir" = %config.data_dir.display(),
                    "the directory has stayed empty, and the other members have a quorum; \
                     restarting to join them again");
                Next::Restart
            }
        }
    }

    async fn rejoin(&self, removed: types::MemberId) -> Next {
        let rejoins = crate::start::joining::rejoins(&self.config, &self.environment.disk, removed);
        tokio::select! {
            biased;
            () = self.stop_requested() => Next::Exit,
            rejoins = rejoins => if rejoins { Next::Restart } else { Next::Exit },
        }
    }

    async fn serve_proxy(&self) -> Next {
        let on_ready = || {
            self.status.send_modify(|status| status.is_ready = true);
            let _ = self.started.try_send(());
        };
        let served =
            proxy::serve(&self.config, &self.environment.disk, self.stop.clone(), on_ready);
        let served = Box::pin(served).await;
        self.status.send_modify(|status| status.is_ready = false);
        match served {
            Ok(()) => Next::Exit,
            Err(error) => self.fail(error),
        }
    }

    async fn stop_requested(&self) {
        // A dropped handle is a request too.
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }

    fn fail(&self, error: impl Into<Error>) -> Next {
        self.status.send_replace(Status { error: Some(error.into()), ..Status::default() });
        Next::Exit
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Restart,
    Exit,
}

/// Says how a removed member can return, since a restart on the same data only exits again.
fn log_removal(config: &Config) {
    let steps = match config.join {
        Some(_) => {
            "To add it again, start it with empty data and WAL directories. In Kubernetes, delete \
             its volume claim and then its pod."
        }
        None => {
            "To add it again, start it with empty data and WAL directories, and with --join or the \
             settings that `etcdctl member add` prints. Under kubeadm, use its join instead."
        }
    };
    let hint = format!(
        "{steps} If a takeover removed it, keep a copy first: it may have writes that the others lack."
    );
    tracing::warn!("data-dir" = %config.data_dir.display(), hint,
        "this member was removed, and exits at every start with this data");
}
