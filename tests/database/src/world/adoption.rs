//! Databases that exist before the cluster has a record: adopted servers, and a primary outside the cluster.

use std::time::Duration;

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

    /// Does what `database follow` does. The other site is promoted without the last `missing` entries.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub fn resign(&mut self, missing: usize) -> Result<(), String> {
        let (Some(primary), Some(record)) = (self.primary(), self.record.clone()) else {
            return Err("there is no primary".to_owned());
        };
        self.configure(|policy| {
            policy.follows_outside = true;
            policy.resigned_timeline = Some(record.timeline);
        });
        self.bar_promotion(true);
        self.run_for(Duration::from_secs(10))?;
        self.record = None;
        self.may_lose |= missing > 0;

        let own = self.hosts[primary].disk.as_ref().ok_or("the primary has no data")?;
        let mut other = own.prefix(own.log.len() - missing, record.system);
        other.append(Entry { timeline: record.timeline + 1, id: self.unique() });
        self.timelines.insert(record.timeline + 1);
        self.outside = Some(other);
        Ok(())
    }

    /// Does what `database promote` does to a follower.
    pub fn stop_following(&mut self) {
        self.configure(|policy| {
            policy.follows_outside = false;
            policy.resigned_timeline = None;
            policy.adopts = true;
        });
        self.bar_promotion(false);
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
            disk.append(Entry { timeline: disk.end().timeline, id });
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
