//! A client that connects and sends nothing, as a port check does, or a client whose network has just failed.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tests_lab::{CLIENT, Cluster};

const CONNECT_TIME: Duration = Duration::from_millis(300);
/// How soon it tries again after a refusal, and notices that it is dropped.
const POLL: Duration = Duration::from_millis(10);

/// It connects again as soon as the server closes the connection, so it arrives during even a short shutdown.
pub(super) struct SilentClient {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl SilentClient {
    pub(super) fn start(cluster: &Cluster, node: &str) -> anyhow::Result<SilentClient> {
        let server = SocketAddr::from((cluster.address(node)?, 5432));
        let network = cluster.network(CLIENT)?;
        let is_stopped = Arc::new(AtomicBool::new(false));

        let flag = Arc::clone(&is_stopped);
        let thread = std::thread::spawn(move || {
            network.enter().expect("the client's network");
            while !flag.load(Ordering::Relaxed) {
                if hold_connection(server, &flag).is_err() {
                    std::thread::sleep(POLL);
                }
            }
        });
        Ok(SilentClient { is_stopped, thread: Some(thread) })
    }
}

fn hold_connection(server: SocketAddr, is_stopped: &AtomicBool) -> std::io::Result<()> {
    let mut connection = TcpStream::connect_timeout(&server, CONNECT_TIME)?;
    connection.set_read_timeout(Some(POLL))?;

    while !is_stopped.load(Ordering::Relaxed) {
        match connection.read(&mut [0; 256]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            _ => break,
        }
    }
    Ok(())
}

impl Drop for SilentClient {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
