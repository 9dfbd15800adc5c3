//! A model of the cluster: quorum, fencing, and a scheduler that promotes the highest score.

use std::time::Duration;

use database_replication::monitor::{Publication, Status};
use database_replication::{Health, Member, Role};

use super::{Mutant, World};
use crate::host::Instance;

/// The timeout of a promotion.
const PROMOTE_TIME: Duration = Duration::from_secs(60);
/// How long the monitor and the stop take to find that the processes of a hung instance cannot be killed.
const FAILED_STOP_TIME: Duration = Duration::from_secs(6);

/// The operation on the promoted instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promoted {
    Promoting(Duration),
    Running,
    Demoting,
}

impl World {
    /// One of two nodes, or one of two sites with their witness, has quorum alone once the other is fenced.
    pub(crate) fn has_quorum(&self) -> bool {
        let members = self.hosts.iter().filter(|host| host.is_member()).count();
        let nodes = self.hosts.len() - self.abandoned.len();
        let may_be_half = nodes == 2 || self.second_site.is_some();
        2 * members > nodes || (may_be_half && 2 * members == nodes)
    }

    /// Declares that nodes which are off will never return. An empty list stands for their replacement.
    pub fn set_abandoned(&mut self, nodes: &[usize]) {
        self.abandoned = nodes.iter().map(|at| self.names[*at].clone()).collect();
        for instance in self.hosts.iter_mut().filter_map(|host| host.instance.as_mut()) {
            instance.member.set_abandoned(self.abandoned.clone());
        }
    }

    /// Whether a monitor would find the instance failed.
    pub fn has_failed(&self, at: usize) -> bool {
        matches!(self.hosts[at].status(self.now), Some(Status::Failed { .. }))
    }

    /// Stops checking that acknowledged commits are kept.
    pub fn allow_loss(&mut self) {
        self.may_lose = true;
    }

    pub(crate) fn accepts_writes(&self) -> bool {
        self.has_quorum()
            && (self.hosts.len() > 2 || self.hosts.iter().all(|host| !host.is_unclean))
    }

    pub(crate) fn manage(&mut self) {
        if !self.has_quorum()
            || self.hosts.iter().any(|host| host.is_member() && host.is_daemon_down)
        {
            return;
        }
        self.fence_hung_instances();
        if let Some(lost) = self.hosts.iter().position(|host| host.is_unclean) {
            if self.rng.chance(150) {
                self.fence(lost);
            }
            return;
        }
        let promoted = self.promoted.map(|(host, _)| host);
        for at in 0..self.hosts.len() {
            let host = &mut self.hosts[at];
            if host.is_member() && host.is_standby && promoted != Some(at) {
                host.end_instance();
            } else if host.is_member() && !host.is_standby && host.instance.is_none() {
                self.start(at);
            }
        }
        if self.rng.chance(500) && !self.is_hands_off && !self.is_in_maintenance {
            self.manage_role();
        }
    }

    fn fence_hung_instances(&mut self) {
        for at in 0..self.hosts.len() {
            if let Some(since) = self.hosts[at].hung_since {
                let reports = self.shared(at).unwrap_or_default().reports;
                let host = &mut self.hosts[at];
                host.is_stall_excused = host.shared_stall.is_excused(self.now - since, &reports);
            }

            let host = &mut self.hosts[at];
            if !matches!(host.status(self.now), Some(Status::Failed { is_hung: true, .. })) {
                host.failed_since = None;
            } else if self.now >= *host.failed_since.get_or_insert(self.now) + FAILED_STOP_TIME {
                host.power_off();
            }
        }
    }

    fn fence(&mut self, at: usize) {
        self.note(at, "is fenced");
        let host = &mut self.hosts[at];
        host.is_unclean = false;
        if !(self.fences_lie && host.is_isolated) {
            host.end_instance();
        }
        self.promoted = self.promoted.filter(|(promoted, _)| *promoted != at);
    }

    fn start(&mut self, at: usize) {
        let number = self.unique();
        let host = &mut self.hosts[at];
        host.kill_server();
        if let Some(stored) = &mut host.stored
            && self.mutant == Some(Mutant::NoStamps)
        {
            stored.stamps.clear();
        }
        let mut member = Member::new(&host.name, self.policy.clone(), host.progress.clone());
        member.set_hands_off(Duration::ZERO, self.is_hands_off);
        member.set_abandoned(self.abandoned.clone());
        if let Some(border) = self.second_site {
            let distant = if at < border { &self.names[border..] } else { &self.names[..border] };
            member.set_distant(distant.iter().cloned().collect());
        }
        host.instance = Some(Instance::new(member, self.now, number));
        // The agent's start ends with the first report.
        self.step(at);
    }

    fn manage_role(&mut self) {
        let allowed = self.hosts.iter().enumerate().filter(|(_, h)| h.is_member() && !h.is_standby);
        let scores = allowed.filter_map(|(at, host)| Some((host.score?, at)));
        let best =
            scores.max_by_key(|(score, at)| (*score, (at + self.tie_break) % self.hosts.len()));
        let best = if self.is_promotion_barred { None } else { best.map(|(_, at)| at) };
        let Some((at, operation)) = self.promoted else {
            return best.into_iter().for_each(|at| self.set_role(at, Role::Primary));
        };
        match (operation, self.hosts[at].status(self.now)) {
            // The stop fails, and only a fence ends the instance.
            (_, Some(Status::Failed { is_hung: true, .. })) => {}
            (Promoted::Promoting(_), Some(Status::Primary)) => {
                self.promoted = Some((at, Promoted::Running));
                self.promotions += 1;
            }
            (Promoted::Promoting(since), Some(Status::Changing))
                if self.now < since + PROMOTE_TIME => {}
            (Promoted::Running, Some(Status::Primary)) if best == Some(at) => {}
            (Promoted::Running, Some(Status::Primary)) => self.set_role(at, Role::Standby),
            (Promoted::Demoting, Some(Status::Changing)) => {}
            (Promoted::Demoting, Some(Status::Standby)) => {
                if self.is_writable(at) {
                    self.violate(at, "two primaries: it accepts writes after its demotion");
                }
                self.promoted = None;
            }
            (_, status) => {
                self.note(at, &format!("is restarted after {status:?}"));
                self.hosts[at].end_instance();
                self.promoted = None;
            }
        }
    }

    pub(crate) fn set_role(&mut self, at: usize, role: Role) {
        self.note(at, &format!("is told to be {role:?}"));
        let Some(instance) = &mut self.hosts[at].instance else { return };
        // The order arrives during a step, which ends with the health from before it.
        instance.monitor.order(role);
        instance.monitor.step_ended(&instance.health, Publication::Done);
        instance.monitor.order_delivered();

        instance.member.set_role(self.now - instance.began, role);
        (instance.health, instance.next_step) = (Health::Changing, self.now);
        let operation = match role {
            Role::Primary => Promoted::Promoting(self.now),
            Role::Standby => Promoted::Demoting,
        };
        self.promoted = Some((at, operation));
    }
}
