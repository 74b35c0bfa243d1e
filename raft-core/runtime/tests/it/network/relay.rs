//! Relays that stand in front of servers, and can forget, slow down or interrupt connections.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use crate::harness::bind;

/// The state that all relays of one test share.
#[derive(Default)]
pub(crate) struct Relays {
    /// Connections from an earlier epoch stay open, but carry nothing.
    epoch: AtomicU64,
    /// While this is set, new connections carry nothing either, and never will.
    pub(crate) is_down: AtomicBool,
    /// The speed of each direction of each connection, or 0 for no limit.
    pub(crate) bytes_per_second: AtomicU64,
    /// The bytes that all connections have carried.
    pub(crate) carried: AtomicU64,
    /// The value of `carried` from which on all connections are closed.
    close_at: Mutex<Option<u64>>,
}

impl Relays {
    /// Starts a relay to the address `server`, and returns the relay's address.
    pub(crate) fn start(self: &Arc<Self>, server: String) -> String {
        let (listener, address) = bind();
        let relays = Arc::clone(self);

        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let epoch = (!relays.is_down.load(SeqCst)).then(|| relays.epoch.load(SeqCst));
                let back = (server.try_clone().unwrap(), caller.try_clone().unwrap());
                for (from, to) in [(caller, server), back] {
                    let relays = Arc::clone(&relays);
                    thread::spawn(move || relays.carry(from, to, epoch));
                }
            }
        });
        address
    }

    /// Silences all open connections without closing them, as a firewall does that loses its state.
    pub(crate) fn forget(&self) {
        self.epoch.fetch_add(1, SeqCst);
    }

    /// Closes every connection that has data to carry once `carried` has reached `bytes`.
    pub(crate) fn interrupt_at(&self, bytes: u64) {
        *self.close_at.lock().unwrap() = Some(bytes);
    }

    pub(crate) fn end_interruption(&self) {
        *self.close_at.lock().unwrap() = None;
    }

    fn is_interrupted(&self) -> bool {
        self.close_at.lock().unwrap().is_some_and(|bytes| self.carried.load(SeqCst) >= bytes)
    }

    /// Copies one direction of a connection. `epoch` is `None` if it was opened during an outage.
    fn carry(&self, mut from: TcpStream, mut to: TcpStream, epoch: Option<u64>) {
        let is_alive = || epoch == Some(self.epoch.load(SeqCst));
        let mut buffer = [0; 16 << 10];
        let _already_closed = to.set_nodelay(true);

        while let Ok(read @ 1..) = from.read(&mut buffer) {
            if !is_alive() {
                continue;
            }

            if self.is_interrupted() || to.write_all(&buffer[..read]).is_err() {
                break;
            }

            self.carried.fetch_add(read as u64, SeqCst);
            let micros = (read as u64 * 1_000_000).checked_div(self.bytes_per_second.load(SeqCst));
            thread::sleep(Duration::from_micros(micros.unwrap_or(0)));
        }

        if is_alive() {
            // Either end may be closed already.
            let _ = from.shutdown(Shutdown::Both);
            let _ = to.shutdown(Shutdown::Both);
        }
    }
}
