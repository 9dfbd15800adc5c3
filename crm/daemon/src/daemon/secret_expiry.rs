//! Deletes this node's copies of the secrets of deleted resources, once its history can no longer bring them back.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crm_node::Node;
use crm_runner::{Agents, FileWorker, Secrets};
use tracing::{info, warn};

use crate::clock::wall_ms;
use crate::storage::history;

/// By then, a node that was away has received the entries of the history that it has missed.
const FIRST_AFTER: Duration = Duration::from_secs(3600);
/// The history keeps a change for weeks at least. This is also the time for which a secret may precede its resource.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);

pub(super) struct SecretExpiry {
    history: PathBuf,
    next: Instant,
}

impl SecretExpiry {
    pub(super) fn new(state_dir: &Path) -> SecretExpiry {
        SecretExpiry { history: state_dir.join("systole"), next: Instant::now() + FIRST_AFTER }
    }

    pub(super) fn update(&mut self, node: &Node, agents: &Agents) {
        if Instant::now() < self.next || !node.is_synced() {
            return;
        }
        self.next = Instant::now() + INTERVAL;

        let Some(in_use) = node.secret_owners() else { return };
        let history = self.history.clone();
        let secrets = agents.secrets.clone();
        let worker = agents.worker.clone();
        // Reading the history can take seconds, for which the file worker must not be blocked.
        tokio::task::spawn_blocking(move || expire(&history, in_use, secrets, &worker));
    }
}

fn expire(history: &Path, mut needed: BTreeSet<String>, mut secrets: Secrets, worker: &FileWorker) {
    match history::changed_ids(history) {
        Ok(ids) => needed.extend(ids),
        Err(error) => return warn!("cannot read the history in {}: {error}", history.display()),
    }

    let before_ms = wall_ms().saturating_sub(INTERVAL.as_secs() * 1000);
    // If the worker is busy, the next round deletes them.
    let _ = worker.send(move || {
        let is_needed = |place: &crm_api::secret::Place| !place.is_of_resource() || needed.contains(place.resource());
        for place in secrets.delete_unneeded(before_ms, is_needed) {
            info!("deleted the secret {place}: neither the configuration nor the history has that resource");
        }
    });
}

#[cfg(test)]
mod tests {
    use crm_api::secret::{Change, Place, Secret};
    use crm_history::Entry;
    use crm_node::SecretFiles;

    use super::*;

    #[test]
    fn a_secret_lasts_as_long_as_its_resource_or_the_history_of_that() {
        let directory = tempfile::tempdir().unwrap();
        let history = directory.path().join("systole");
        let deletion = serde_json::json!({
            "id": "0.2", "at_ms": 1, "from": "0.1.0", "to": "0.2.0", "user": "root", "client": "systole",
            "operation": "cib_delete", "node": "a", "reverse": "<diff><primitive id='undoable'/></diff>",
        });
        let entry = Entry::Change(serde_json::from_value(deletion).unwrap());
        history::Record::new(&history).append(&entry).unwrap();

        let place = |resource| Place::new(resource, "password").unwrap();
        let all = [
            (place("configured"), 1),
            (place("undoable"), 1),
            (place("about-to-be"), wall_ms()),
            (Place::of_witness(), 1),
            (place("forgotten"), 1),
        ];
        let mut secrets = Secrets::new(directory.path());
        for (place, at_ms) in all.clone() {
            secrets.write(at_ms, &Change { place, value: Secret::new("sesame").ok() }).unwrap();
        }

        let worker = FileWorker::start().unwrap();
        expire(&history, ["configured".to_owned()].into(), secrets.clone(), &worker);
        let (done, finished) = std::sync::mpsc::channel();
        worker.send(move || done.send(()).unwrap()).unwrap();
        finished.recv().unwrap();
        assert_eq!(
            all.map(|(place, _)| secrets.read(&place).is_ok()),
            [true, true, true, true, false]
        );
    }
}
