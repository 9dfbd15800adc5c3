//! The worst days of a history: nodes are destroyed, return after they were abandoned, and are all stopped.

use crm_api::Request;
use crm_attributes::Update;
use crm_procedures::edit;
use crm_service::{Command, Problem};
use membership_base::NodeId;

use super::Past;
use crate::world::resources::PROMOTED;
use crate::world::{Fault, secrets};

/// Before each event. About two in three histories lose nodes.
const DESTRUCTION_PER_MILLE: u64 = 22;
const RETURN_PER_MILLE: u64 = 50;
/// Far less than any timeout of an operation, or `shutdown-escalation`.
const STOP_MS: u64 = 30_000;

/// How an operator stops all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    /// `systole cluster stop --all`.
    AtOnce,
    /// Each node once the previous one has left.
    InTurn,
    /// Each node a moment after the previous one, as by a loop over ssh.
    Overlapping,
}

impl Past {
    /// The configured nodes that are not destroyed.
    pub(super) fn intact(&self) -> Vec<NodeId> {
        let mut nodes = self.nodes();
        nodes.retain(|node| !self.world.losses.destroyed.contains(node));
        nodes
    }

    fn shuffled(&mut self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        for at in 1..nodes.len() {
            nodes.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
        nodes
    }

    pub(super) fn risk_disaster(&mut self) {
        if self.rng.chance(DESTRUCTION_PER_MILLE) {
            self.destroy_nodes();
        } else if self.rng.chance(RETURN_PER_MILLE) {
            self.bring_back_abandoned();
        }
    }

    /// Destroys any nodes but one that has the cluster's data. A total loss needs a backup instead.
    fn destroy_nodes(&mut self) {
        let nodes = self.shuffled(self.nodes());
        let disk = &self.world.hosts[&nodes[0]].disk;
        let has_data = edit::resource(&disk.stored(), "web").is_some()
            && disk.secret(&secrets::place()).is_some();
        if !has_data || self.intact().len() < nodes.len() {
            return;
        }

        let count = 1 + self.rng.below(nodes.len() as u64 - 1) as usize;
        self.world.trace(|| format!("event: destruction of {:?}", &nodes[1..=count]));
        self.world.checker.fault();
        for node in &nodes[1..=count] {
            self.world.destroy(*node);
        }
    }

    /// Whether the intact nodes form one ring, which a change of the node list needs.
    fn is_one_ring(&self) -> bool {
        let intact = self.intact();
        let is_in_it = |id: &NodeId| {
            let ring = self.world.hosts[id].ring.as_ref();
            ring.is_some_and(|ring| {
                !ring.gathering && !ring.views.is_waiting() && ring.views.view().members == intact
            })
        };
        self.responding() == intact && intact.iter().all(is_in_it)
    }

    /// Follows a remedy that abandons only nodes that are destroyed. Returns whether there was one.
    pub(super) fn abandons_destroyed(&mut self, at: NodeId, problems: &[Problem]) -> bool {
        let mut gone = self.nodes();
        gone.retain(|node| self.world.losses.destroyed.contains(node));
        let names: Vec<String> = gone.iter().map(|node| self.world.names[node].clone()).collect();

        let command = Command::Abandon { nodes: names.clone() };
        let mut steps = problems.iter().flat_map(|problem| &problem.steps);
        if !steps.any(|step| step.typed.as_ref() == Some(&command)) || !self.is_one_ring() {
            return false;
        }

        self.world.trace(|| format!("remedy: {command}"));
        for (node, target) in gone.iter().zip(&names) {
            self.world.checker.fenced(*node);
            if let Some(reason) = self.send(at, Request::ConfirmFenced { target: target.clone() }) {
                self.violate(format!("invariant 16: {command} is refused: {reason}"));
            }
        }
        if !self.is_one_ring() {
            return false;
        }

        match self.world.abandon(at, &gone) {
            Ok(()) => self.unreplaced.extend(names),
            Err(reason) => self.violate(format!("invariant 16: {command} is refused: {reason}")),
        }
        true
    }

    /// Once the survivors serve, adds a node with the name of an abandoned one. Returns whether it has.
    pub(super) fn replaces_abandoned(&mut self, at: NodeId) -> bool {
        let Some(name) = self.unreplaced.last().cloned() else { return false };
        if !self.world.is_well() || !self.is_one_ring() {
            return false;
        }

        // The survivors must also do without the others after a restart.
        if self.rng.chance(300) {
            self.bring_back_abandoned();
            self.world.checker.fault();
            self.world.strike(&Fault::PowerOff(self.nodes()));
            return true;
        }

        if self.world.add_node(at, &name).is_err() {
            return false;
        }
        self.unreplaced.pop();
        true
    }

    /// Starts the abandoned nodes that can reach a survivor, at once or after they have formed a ring of their own.
    pub(super) fn bring_back_abandoned(&mut self) {
        let survivors = self.responding();
        let mut returning = Vec::new();
        for (node, (known, _)) in &self.world.losses.abandoned {
            if survivors.iter().any(|survivor| known.contains_key(survivor)) {
                returning.push(*node);
            }
        }
        if returning.is_empty() || !self.world.faults.parts.is_empty() || !self.is_one_ring() {
            return;
        }

        self.world.trace(|| format!("event: return of {returning:?}"));
        let incarnations = |past: &Past| {
            let rings = survivors.iter().map(|node| past.world.hosts[node].ring.as_ref());
            Vec::from_iter(rings.map(|ring| ring.map(|ring| ring.incarnation)))
        };
        let before = incarnations(self);

        // One that reaches the witness, but no survivor, competes for its vote.
        self.world.faults.witness_cut.extend(&returning);
        self.world.faults.parts = vec![returning.iter().copied().collect()];
        returning.iter().for_each(|node| self.world.boot_abandoned(*node));
        let apart_ms = self.pick(&[0, 2000]);
        self.world.spend(apart_ms, apart_ms);

        self.world.faults.parts.clear();
        self.world.faults.witness_cut.retain(|node| !returning.contains(node));
        self.world.spend(1000, 1000);

        let could_reach = incarnations(self) == before;
        for node in returning {
            if could_reach && self.world.hosts[&node].daemon.is_some() {
                self.violate(format!("invariant 1: the abandoned node {node} keeps running"));
            }
            self.world.cut_power(node);
        }
    }

    /// Stops a healthy cluster in a random order, and starts it in another.
    pub(super) fn stop_and_start_all(&mut self) {
        self.world.spend(3000, 3000);
        if !self.world.is_well() || self.world.left_to_do().is_some() {
            return;
        }

        let how = self.pick(&[Stop::AtOnce, Stop::InTurn, Stop::Overlapping]);
        let order = self.shuffled(self.nodes());
        self.world.trace(|| format!("event: stop of {order:?}, {how:?}"));
        let outages = self.outages();
        self.stop_all(how, &order);
        if self.outages() != outages {
            return self.violate(format!("a host was reset during the stop of {order:?}, {how:?}"));
        }

        self.world.checker.fault();
        if self.rng.chance(500) {
            self.world.strike(&Fault::PowerOff(order.clone()));
        }
        for node in self.shuffled(order) {
            self.world.strike(&Fault::PowerOn(vec![node]));
            self.world.spend(0, 4000);
        }
        self.recover();
    }

    fn stop_all(&mut self, how: Stop, order: &[NodeId]) {
        let mut promotions = self.promotions();
        if how == Stop::AtOnce {
            let names = self.world.names.values();
            let updates = names.map(|name| Update::set(name, "shutdown", "1")).collect();
            self.send(order[0], Request::UpdateAttributes(updates));
        }

        for (turn, node) in order.iter().enumerate().filter(|_| how != Stop::AtOnce) {
            // Until the second node is stopped, this looks like the stop of one node.
            if turn == 1 {
                promotions = self.promotions();
            }
            self.world.strike(&Fault::ShutDown(*node));
            if how == Stop::InTurn {
                self.await_exit(&[*node]);
                self.world.spend(3000, 3000);
            } else {
                self.world.spend(0, 300);
            }
        }
        self.await_exit(order);

        // With overlapping stops, one promotion may be under way for the first node.
        let allowed = u32::from(how == Stop::Overlapping);
        if self.promotions() > promotions + allowed {
            self.violate(format!("pg was promoted during the stop of {order:?}, {how:?}"));
        }
    }

    fn await_exit(&mut self, nodes: &[NodeId]) {
        let give_up_ms = self.world.now.as_millis() + STOP_MS;
        while let Some(node) = nodes.iter().find(|node| self.world.hosts[node].daemon.is_some()) {
            if self.has_failed() || self.world.now.as_millis() > give_up_ms {
                return self.violate(format!("invariant 5: node {node} does not stop"));
            }
            self.world.spend(200, 200);
        }
    }

    fn promotions(&self) -> u32 {
        let starts = self.world.checker.start_counts.iter();
        starts.filter(|((resource, _), _)| resource == PROMOTED).map(|(_, count)| count).sum()
    }

    fn outages(&self) -> u32 {
        self.world.hosts.values().map(|host| host.outages).sum()
    }
}
