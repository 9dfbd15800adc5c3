//! The steps of a failover, from the events of a surviving daemon.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use crm_api::{Event, EventKind, Request, Response};
use crm_ipc::Client;
use tests_lab::Cluster;

use crate::stack::Stack;
use crate::testbed::Testbed;

/// Connects to a node's daemon from outside the lab's hosts.
pub(crate) fn client_of(cluster: &Cluster, node: &str) -> anyhow::Result<Client> {
    Ok(Client::connect_to(&cluster.root(node)?.join("run/systole/systole.sock"))?)
}

/// Collects the events of a node's daemon from the time of subscription.
pub(crate) struct Events(Arc<Mutex<Vec<Event>>>);

/// The steps of a failover, in this order.
pub(crate) const STEPS: [&str; 4] =
    ["loss suspected", "new membership", "fence confirmed", "start done"];

impl Events {
    /// Subscribes to a node's events; Pacemaker has no such stream.
    pub(crate) fn if_systole(testbed: &Testbed, node: &str) -> anyhow::Result<Option<Self>> {
        (testbed.stack == Stack::Systole).then(|| Self::of(testbed, node)).transpose()
    }

    fn of(cluster: &Cluster, node: &str) -> anyhow::Result<Self> {
        let mut client = client_of(cluster, node)?;
        client.ask(&Request::Subscribe)?;
        let events = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&events);
        // The thread ends with the connection, at the latest when the host is switched off.
        std::thread::Builder::new().name("events".into()).spawn(move || {
            while let Ok(response) = client.receive() {
                if let Response::Event(event) = response {
                    heard.lock().unwrap_or_else(PoisonError::into_inner).push(event);
                }
            }
        })?;
        Ok(Self(events))
    }

    /// The number of new rings that the node has formed.
    pub(crate) fn alarms(&self) -> usize {
        let events = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        events.iter().filter(|e| matches!(e.kind, EventKind::Gathering { .. })).count()
    }

    /// The time of each of the [`STEPS`] of `lost`'s failover, in milliseconds after `since_ms`.
    pub(crate) fn steps(&self, since_ms: u64, lost: &str, resource: &str) -> [Option<u64>; 4] {
        let events = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut steps = [None; 4];
        for event in events.iter().filter(|event| event.at_ms >= since_ms) {
            let step = match &event.kind {
                EventKind::Gathering { .. } => 0,
                EventKind::Membership { lost: gone, .. } if gone.iter().any(|n| n == lost) => 1,
                EventKind::FencingEnded { target, error: None, .. } if target == lost => 2,
                EventKind::Operation { resource: which, action, code: 0, .. }
                    if which == resource && action == "start" =>
                {
                    3
                }
                _ => continue,
            };
            steps[step].get_or_insert(event.at_ms - since_ms);
        }
        steps
    }
}

/// Milliseconds since the epoch, as in event timestamps.
pub(crate) fn wall_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}
