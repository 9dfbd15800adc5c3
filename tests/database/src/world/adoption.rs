//! Databases that exist before the cluster has a record: adopted servers, and a primary outside the cluster.

use database_replication::Role;

use super::World;
use crate::server::{Disk, Entry, Phase};

impl World {
    /// Gives every node a replica of one database, which the first node is to adopt. Call this before time
    /// passes.
    pub fn adopt_replicas(&mut self) {
        self.adopt();
        let disk = self.existing_database();
        for host in &mut self.hosts {
            host.disk = Some(disk.clone());
        }
    }

    /// Makes the nodes follow a primary outside the cluster. Call this before time passes.
    pub fn follow_outside(&mut self) {
        self.policy.follows_outside = true;
        self.outside = Some(self.existing_database());
    }

    /// Stops that primary for good.
    pub fn stop_outside(&mut self) {
        self.outside = None;
    }

    /// Whether a node has begun to return its data to the server that ran before.
    pub fn is_handed_back(&self, node: usize) -> bool {
        self.hosts[node].is_handed_back
    }

    fn existing_database(&mut self) -> Disk {
        let mut disk = Disk { system: "existing".to_owned(), ..Disk::default() };
        for _ in 0..10 {
            disk.append(Entry { timeline: 1, id: self.unique() });
        }
        self.timelines.insert(1);
        disk
    }

    pub(super) fn run_outside(&mut self) {
        if self.outside.is_none() || !self.rng.chance(400) {
            return;
        }

        let id = self.unique();
        if let Some(disk) = &mut self.outside {
            disk.append(Entry { timeline: 1, id });
        }
    }

    pub(super) fn begin_hand_back(&mut self, at: usize) {
        self.hosts[at].is_handed_back = true;

        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let has_primary = processes.any(|process| {
            process.role == Role::Primary || matches!(process.phase, Phase::Promoting(_))
        });
        if has_primary {
            self.violate(at, "two primaries: it hands its data back after a promotion");
        }
    }
}
