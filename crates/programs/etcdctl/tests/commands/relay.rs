//! A TCP relay that breaks its connections, on demand or in the middle of a chosen request. It can
//! also freeze or delay them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use harness::poll::until;

/// The reads that wait for their delay on one connection.
const DELAYED_READS_MAX: usize = 1024;

/// While the relay is cut, it accepts connections and hangs up.
pub struct Relay {
    pub endpoint: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_cut: bool,
    clients: Vec<TcpStream>,
    /// The bytes of the request at which to cut, and how many such requests pass first.
    trigger: Option<(Vec<u8>, usize)>,
    /// That request, and its connection to the server.
    withheld: Option<(Vec<u8>, TcpStream)>,
    hang_ups: usize,
    /// A connection drops its requests once this has changed.
    freezes: usize,
    response_delay: Duration,
}

impl State {
    fn cut(&mut self) {
        (self.is_cut, self.hang_ups) = (true, 0);
        for client in self.clients.drain(..) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    fn is_triggered_by(&mut self, bytes: &[u8]) -> bool {
        let is_in = |marker: &[u8]| bytes.windows(marker.len()).any(|window| window == marker);
        let Some((marker, passes)) = self.trigger.take_if(|it| is_in(&it.0)) else { return false };
        self.trigger = passes.checked_sub(1).map(|passes| (marker, passes));
        self.trigger.is_none()
    }
}

impl Relay {
    /// Starts a relay to `target`.
    pub fn to(target: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock().unwrap();
                if state.is_cut {
                    state.hang_ups += 1;
                } else if let Ok(server) = TcpStream::connect(&target) {
                    state.clients.push(client.try_clone().unwrap());
                    let shared = shared.clone();
                    spawn(move || forward(&shared, client, server));
                }
            }
        });
        Self { endpoint, state }
    }

    /// Breaks all connections until [`restore`](Self::restore).
    pub fn cut(&self) {
        self.state.lock().unwrap().cut();
    }

    /// Drops all further requests of the open connections, as a firewall that forgets them does.
    pub fn freeze(&self) {
        self.state.lock().unwrap().freezes += 1;
    }

    /// Delays all further responses.
    pub fn delay_responses(&self, delay: Duration) {
        self.state.lock().unwrap().response_delay = delay;
    }

    /// Lets `passes` requests that contain `marker` through. Withholds the next one, and cuts.
    pub fn cut_at(&self, marker: &[u8], passes: usize) {
        self.state.lock().unwrap().trigger = Some((marker.to_vec(), passes));
    }

    /// Waits for the cut, and passes the withheld request on. Its response is lost.
    pub fn deliver(&self) {
        let (request, mut server) = until("the cut", || self.state.lock().unwrap().withheld.take());
        server.write_all(&request).unwrap();
    }

    /// Whether the relay is cut, and has hung up on `count` new connections since.
    pub fn has_hung_up(&self, count: usize) -> bool {
        let state = self.state.lock().unwrap();
        state.is_cut && state.hang_ups >= count
    }

    /// Forwards new connections again.
    pub fn restore(&self) {
        self.state.lock().unwrap().is_cut = false;
    }
}

fn forward_responses(state: &Mutex<State>, mut server: TcpStream, mut client: TcpStream) {
    let (sender, receiver) = sync_channel::<(Instant, Vec<u8>)>(DELAYED_READS_MAX);
    spawn(move || {
        for (due, bytes) in receiver {
            sleep(due.saturating_duration_since(Instant::now()));
            // Closing the server's connection after a failure would cancel a withheld request.
            let _ = client.write_all(&bytes);
        }
    });

    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = server.read(&mut buffer) {
        let due = Instant::now() + state.lock().unwrap().response_delay;
        let _ = sender.send((due, buffer[..count].to_vec()));
    }
}

fn forward(state: &Arc<Mutex<State>>, mut client: TcpStream, mut server: TcpStream) {
    let (from, to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    let shared = state.clone();
    spawn(move || forward_responses(&shared, from, to));

    let freezes = state.lock().unwrap().freezes;
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = client.read(&mut buffer) {
        let mut state = state.lock().unwrap();
        if state.freezes != freezes {
            continue;
        }
        if state.is_triggered_by(&buffer[..count]) {
            state.withheld = Some((buffer[..count].to_vec(), server));
            return state.cut();
        }
        let _ = server.write_all(&buffer[..count]);
    }
    let _ = server.shutdown(Shutdown::Both);
}
