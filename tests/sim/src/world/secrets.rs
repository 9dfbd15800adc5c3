//! A secret parameter of `web`, which operators change occasionally.

use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};
use crm_node::SecretFiles;
use membership_base::NodeId;

use super::World;
use crate::disk::Disk;

/// The resource and the parameter name.
const PARAMETER: (&str, &str) = ("web", "key");

/// The operators' changes of the secret.
#[derive(Default)]
pub(super) struct Secrets {
    /// The client of the last request.
    pub(super) asked: u64,
    count: u64,
}

impl Secrets {
    /// The last requested value.
    pub(super) fn value(&self) -> String {
        format!("value-{}", self.count)
    }
}

pub(super) fn place() -> Place {
    Place::new(PARAMETER.0, PARAMETER.1).expect("plain names")
}

/// A disk with the initial value.
pub(super) fn first() -> Disk {
    let mut disk = Disk::default();
    let value = Secret::new(Secrets::default().value()).expect("a plain value");
    let kept = disk.write(1, &Change { place: place(), value: Some(value) });
    kept.expect("a new disk has room");
    disk
}

impl World {
    /// An operator changes the secret, one change at a time. A failed change is retried once the faults are
    /// over.
    pub(super) fn new_secret(&mut self, client: u64) -> Option<Request> {
        let wanted = match self.faults.over {
            true => !self.checker.secret_is_settled(),
            false => self.loaded && !self.calm && self.rng.chance(40),
        };
        if !wanted || self.checker.is_waiting(self.secrets.asked) {
            return None;
        }
        self.secrets.count += 1;
        self.secrets.asked = client;
        let value = self.secrets.value();
        self.trace(|| format!("an operator sets the secret to {value}"));
        self.checker.secret_asked(&value, self.now);
        let value = Some(Secret::new(value).expect("a plain value"));
        Some(Request::KeepSecret(Change { place: place(), value }))
    }

    /// Checks the secret with which an agent is started.
    pub(super) fn check_secret(&mut self, id: NodeId, params: &[(String, String)]) {
        let Some((_, value)) = params.iter().find(|(name, _)| name == PARAMETER.1) else { return };
        let Some(daemon) = &self.hosts[&id].daemon else { return };
        self.checker.starts_with_secret(id, &daemon.view, value);
    }

    /// Checks the disks at the end.
    pub(super) fn check_secrets(&mut self) {
        let place = place();
        let voters = &self.rules.votes_only;
        for host in self.hosts.values().filter(|host| !voters.contains(&host.id)) {
            self.checker.secret_in_the_end(host.id, host.disk.secret(&place));
        }
    }
}
