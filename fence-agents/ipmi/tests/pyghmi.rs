//! The fence agent against pyghmi's BMC behind a relay that delays responses. Unlike OpenIPMI's simulator, pyghmi
//! does not tolerate retransmissions during the login.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use crate::common;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::{sleep, spawn};
use std::time::Duration;

use common::agent;

/// A BMC script that prints its port and reports busy for every second power command.
const BMC: &str = r#"
import pyghmi.ipmi.bmc

class Bmc(pyghmi.ipmi.bmc.Bmc):
    state, busy = "on", False
    def get_power_state(self):
        return self.state
    def switch(self, state):
        self.busy = not self.busy
        if self.busy:
            return 0xc0
        self.state = state
    def power_off(self):
        return self.switch("off")
    def power_on(self):
        return self.switch("on")

bmc = Bmc({"ADMIN": "secret"}, port=0, address="127.0.0.1")
bmc.port = bmc.serversocket.getsockname()[1]
print(bmc.port, flush=True)
bmc.listen()
"#;

/// The payload type of RAKP message 2.
const RAKP_2: u8 = 0x13;

struct Pyghmi {
    child: Child,
    port: u16,
}

impl Pyghmi {
    fn start() -> Pyghmi {
        let mut python = Command::new("/usr/bin/python3");
        let mut child =
            python.args(["-c", BMC]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Pyghmi { child, port: line.trim().parse().expect("python3-pyghmi must be installed") }
    }
}

impl Drop for Pyghmi {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Relays datagrams to `port`, and delays responses: those of the payload type `only`, or all. Returns its own port.
fn relay(port: u16, delay: Duration, only: Option<u8>) -> u16 {
    let front = Arc::new(UdpSocket::bind("127.0.0.1:0").unwrap());
    let own = front.local_addr().unwrap().port();
    spawn(move || {
        // pyghmi identifies sessions by the client's port.
        let mut backs: BTreeMap<SocketAddr, Arc<UdpSocket>> = BTreeMap::new();
        let mut buffer = [0; 1024];
        while let Ok((length, client)) = front.recv_from(&mut buffer) {
            let back = backs.entry(client).or_insert_with(|| {
                let back = Arc::new(UdpSocket::bind("127.0.0.1:0").unwrap());
                back.connect(("127.0.0.1", port)).unwrap();
                let (from, to) = (back.clone(), front.clone());
                spawn(move || respond(&from, &to, client, delay, only));
                back
            });
            let _ = back.send(&buffer[..length]);
        }
    });
    own
}

fn respond(
    from: &UdpSocket,
    to: &Arc<UdpSocket>,
    client: SocketAddr,
    delay: Duration,
    only: Option<u8>,
) {
    let mut buffer = [0; 1024];
    while let Ok(length) = from.recv(&mut buffer) {
        let (response, to) = (buffer[..length].to_vec(), to.clone());
        spawn(move || {
            if only.is_none_or(|kind| response[5] == kind) {
                sleep(delay);
            }
            to.send_to(&response, client)
        });
    }
}

#[test]
#[ignore = "needs python3-pyghmi"]
fn a_slow_and_busy_bmc_switches_the_power() {
    let cases = [
        (0, None),
        (250, None),
        (1000, None),
        (2000, None),
        (600, Some(RAKP_2)),
        (2000, Some(RAKP_2)),
    ];
    let runs = cases.map(|(delay_ms, only)| {
        spawn(move || {
            let bmc = Pyghmi::start();
            let port = relay(bmc.port, Duration::from_millis(delay_ms), only);
            let login = format!("ip=127.0.0.1\nipport={port}\nusername=ADMIN\npassword=secret\n");
            let (code, out, err) = agent(&format!("{login}action=reboot\n"));
            assert_eq!((code, &*out), (0, "Success: Rebooted\n"), "{delay_ms} ms, {only:?}: {err}");
            let (code, _, err) = agent(&format!("{login}action=off\npassword=wrong\n"));
            assert!(code == 1 && err.contains("wrong password"), "{delay_ms} ms, {only:?}: {err}");
        })
    });
    // All are joined first, so that no BMC outlives a failure.
    assert!(runs.map(|run| run.join().is_ok()).iter().all(|passed| *passed));
}
