//! The faults, and an operator who gives a command only for a lost disk, or for planned work.

use cib_store::{Operation, Target};
use crm_api::secret::{Change, Place, Secret};
use crm_api::{ProcedureOrder, Request};
use crm_procedures::kinds::Work;
use crm_procedures::{Intent, Progress, State, edit, orders, record, registry};
use membership_base::NodeId;
use volume_workload::definition::{self, Definition};
use volume_workload::job::{Backing, Signature};
use volume_workload::procedures::{Candidate, Create, Delete, Order, Replace, Replacement, Resize};
use volume_workload::report::DiskState;
use volume_workload::resources;
use volume_workload::size::MIB;

use super::checks::{copies, is_client_ready};
use super::drbd::Medium;
use super::machine::GROUP;
use super::{CLIENT, DIRECTORY, TICK_MS, Trial, VOLUME, address};
use crate::world::{Fault, option};

const BYTES: u64 = 100 * MIB;
const DISK_BYTES: u64 = 512 * MIB;
/// Longer than a failed action waits for its retry, twice.
const RECOVERY_MS: u64 = 420_000;
/// Longer than a step's time limit, and its undo.
const PROCEDURE_MS: u64 = 1_500_000;

#[derive(Clone, Copy, Debug)]
enum Event {
    /// One that loses no disk, perhaps followed by another during the sync.
    Outage,
    FailedDisk,
    /// The disk works again after a reboot, with what it had when it failed.
    FlakyDisk,
    WipedNode,
    Standby,
    Resize,
    Move,
}

impl Trial {
    fn definition(&self) -> Option<Definition> {
        Definition::of(self.cib()?, VOLUME).ok()
    }

    pub(super) fn holders(&self) -> Vec<NodeId> {
        let volume = self.definition();
        let holds =
            |name: &String| volume.as_ref().is_none_or(|volume| volume.disk_on(name).is_some());
        self.world.names.iter().filter(|(_, name)| holds(name)).map(|(node, _)| *node).collect()
    }

    fn change(&mut self, operation: Operation) {
        if let Some(node) = self.member() {
            self.write(node, operation);
        }
        self.run_for(400);
    }

    /// A new logical volume, or a disk that is put in now.
    fn new_backing(&mut self, node: NodeId) -> Backing {
        if self.uses_lvm {
            return Backing::Group(GROUP.to_owned());
        }
        self.spares += 1;
        let path = format!("/dev/disk{}", self.spares);
        self.drbd
            .media
            .insert((node, path.clone()), Medium { bytes: DISK_BYTES, ..Medium::default() });
        Backing::Device(path)
    }

    pub(super) fn is_served(&self) -> bool {
        self.last_write.is_some_and(|(_, at_ms)| self.now_ms() - at_ms < 1000)
    }

    fn are_all_members(&self) -> bool {
        let count = self.nodes().len();
        let sees_all = |node: NodeId| {
            self.world.hosts[&node]
                .daemon
                .as_ref()
                .is_some_and(|own| own.view.members.len() == count)
        };
        self.nodes().into_iter().all(|node| self.responds(node) && sees_all(node))
    }

    fn in_progress(&self) -> Option<Vec<String>> {
        Some(record::blocks(self.cib()?).map(|(id, _)| id.to_owned()).collect())
    }

    /// Runs a procedure to its end, perhaps with a fault or a cancellation. Returns its result, unless that was lost.
    fn carry_out(&mut self, work: Work, is_disturbed: bool) -> Option<Progress> {
        self.run_until(RECOVERY_MS, |trial| trial.are_all_members());
        let node = self.member()?;
        let intent = Intent { work, is_forced: false, max_wait_s: 1 };
        self.ask(node, Request::OrderProcedure(orders::begin(&intent)));
        self.run_for(200);
        let id = self.in_progress()?.pop();

        if is_disturbed {
            let within_ms = self.pick(&[2000, 8000, 25_000]);
            let delay_ms = self.rng.below(within_ms);
            self.run_for(delay_ms);
            match (self.member(), id.clone()) {
                (Some(node), Some(id)) if self.rng.chance(250) => {
                    self.ask(node, Request::OrderProcedure(ProcedureOrder::Cancel(id)));
                }
                _ => self.strike(),
            }
        }

        let is_over = |trial: &mut Trial| {
            trial.are_all_members() && trial.in_progress().is_some_and(|all| all.is_empty())
        };
        if !self.run_until(RECOVERY_MS, is_over) && self.is_down_with_both_disks() {
            self.violate(
                "invariant 13: a procedure keeps the client down after the fault has ended",
            );
        }
        if !self.run_until(PROCEDURE_MS, is_over) {
            self.violate("invariant 13: a procedure never ends");
        }

        let state = self.state()?;
        let mut results = registry::all(workloads_list::ALL, &state.cib, state.now).into_iter();
        let result = results.rfind(|result| id.as_ref().is_none_or(|id| result.id == *id));
        self.world.trace(|| format!("the result: {:?}", result.as_ref().map(Progress::line)));
        result
    }

    fn is_down_with_both_disks(&self) -> bool {
        self.last_write.is_some()
            && !self.is_served()
            && self.holders().into_iter().all(|node| self.own_medium(node).is_some())
    }

    fn must_succeed(&mut self, work: Work) {
        match self.carry_out(work, false) {
            Some(result) if result.state == State::Succeeded => {}
            result => {
                self.violate(&format!("without a fault: {:?}", result.map(|result| result.line())))
            }
        }
    }

    /// A fault that loses no disk, and its repair.
    fn strike(&mut self) {
        let holders = self.holders();
        let node =
            if self.rng.chance(800) { self.pick(&holders) } else { self.pick(&self.nodes()) };
        let (fault, repair) = match self.rng.below(10) {
            0..=3 => (Fault::PowerOff(vec![node]), Fault::PowerOn(vec![node])),
            4 => (Fault::PowerOff(self.nodes()), Fault::PowerOn(self.nodes())),
            5 => (Fault::KillDaemon(node), Fault::StartDaemon(node)),
            6 => (Fault::Partition(vec![vec![node]]), Fault::Heal),
            _ => {
                self.world.trace(|| "the replication link is cut".to_owned());
                self.is_link_cut = true;
                let lasts_ms = self.rng.below(20_000);
                self.run_for(lasts_ms);

                // The stale copy must not take over.
                if self.rng.chance(400) {
                    self.outage(Fault::PowerOff(vec![node]), Fault::PowerOn(vec![node]));
                }
                self.is_link_cut = false;
                return;
            }
        };
        self.outage(fault, repair);
    }

    fn outage(&mut self, fault: Fault, repair: Fault) {
        self.world.trace(|| format!("fault: {fault}"));
        self.world.strike(&fault);
        let lasts_ms = 200 + self.rng.below(20_000);
        self.run_for(lasts_ms);
        self.world.strike(&repair);
    }

    pub(super) fn await_whole(&mut self) {
        let is_whole = |trial: &mut Trial| {
            trial.are_all_members()
                && trial.is_served()
                && trial
                    .holders()
                    .into_iter()
                    .all(|node| trial.drbd.live_peer(node).is_some() && trial.has_all_writes(node))
                && trial.state().is_some_and(|cluster| is_client_ready(&cluster))
        };
        if !self.run_until(RECOVERY_MS, is_whole) {
            let copies = self.state().map(|cluster| copies(&cluster));
            self.violate(&format!("it does not become whole and ready again: {copies:?}"));
        }
    }

    fn add_client(&mut self, constraints: Operation) {
        let xml =
            format!(r#"<primitive id="{CLIENT}" class="ocf" provider="sim" type="{CLIENT}"/>"#);
        let add = Operation::Create { target: Target::Section("resources".to_owned()), xml };
        self.change(edit::all([add, constraints]));
    }

    pub(super) fn create(&mut self) {
        let place = Place::new("data-disk", definition::SECRET).expect("it is valid");
        self.ask(
            NodeId(1),
            Request::KeepSecret(Change { place, value: Secret::new("0123456789abcdef").ok() }),
        );

        let mut order = Order {
            name: VOLUME.to_owned(),
            bytes: Some(BYTES),
            directory: DIRECTORY.to_owned(),
            has_data: self.rng.chance(500),
            ..Order::default()
        };
        for node in self.nodes() {
            let backing = self.new_backing(node);
            order.candidates.push(Candidate {
                node: format!("node{node}"),
                address: address(node),
                backing,
            });
        }
        if order.has_data {
            let xml = format!(
                r##"<rsc_location id="pin" rsc="{CLIENT}"><rule id="pin-rule" score="-INFINITY">
                <expression id="pin-node" attribute="#uname" operation="ne" value="node1"/></rule></rsc_location>"##
            );
            self.add_client(Operation::Create {
                target: Target::Section("constraints".to_owned()),
                xml,
            });
            self.run_until(10_000, |trial| trial.is_served());
            order.users.push(CLIENT.to_owned());
        }
        if !self.uses_lvm && self.rng.chance(300) {
            self.try_on_foreign_data(&mut order);
        }

        if self.rng.chance(600) {
            let token = self.rng.below(u64::MAX);
            self.carry_out(Work::new(Create::new(order.clone(), token)), true);
        }
        if self.definition().is_none() {
            // A node that was down during the undo has kept its metadata.
            order.wipes = true;
            let token = self.rng.below(u64::MAX);
            self.must_succeed(Work::new(Create::new(order.clone(), token)));
        }

        if order.has_data {
            self.change(Operation::DeleteAll { xpath: "//rsc_location[@id='pin']".to_owned() });
        } else {
            self.add_client(resources::add_user(VOLUME, CLIENT));
        }
        self.await_whole();
    }

    fn try_on_foreign_data(&mut self, order: &mut Order) {
        let foreign = vec![Signature { kind: "xfs".to_owned(), uuid: "2".to_owned() }];
        for medium in self.drbd.media.values_mut() {
            medium.foreign.clone_from(&foreign);
        }

        self.carry_out(Work::new(Create::new(order.clone(), 1)), false);
        if self
            .drbd
            .media
            .values()
            .any(|medium| medium.foreign != foreign || medium.metadata.is_some())
        {
            self.violate("invariant 11: a disk with a signature was changed without an order");
        }
        order.wipes = true;
    }

    pub(super) fn disturb(&mut self) {
        use Event::{FailedDisk, FlakyDisk, Move, Outage, Resize, Standby, WipedNode};
        if self.has_failed() {
            return;
        }
        let event = self.pick(&[
            Outage, Outage, Outage, FailedDisk, FlakyDisk, WipedNode, Standby, Resize, Move,
        ]);
        let node = self.pick(&self.holders());
        self.world.trace(|| format!("event: {event:?} on node {node}"));

        match event {
            Outage => {
                self.strike();
                if self.rng.chance(500) {
                    self.run_until(30_000, |trial| {
                        trial.drbd.state(node).is_some_and(|state| state.is_syncing)
                    });
                    self.strike();
                }
            }
            FailedDisk => {
                self.drbd.fail_disk(node);
                self.replace_lost(node);
            }
            FlakyDisk => self.fail_disk_until_reboot(node),
            WipedNode => self.wipe(node),
            Standby => self.standby_during_sync(node),
            Resize => self.resize(),
            Move => {
                let is_disturbed = self.rng.chance(700);
                let work = self.replacement(node);
                self.carry_out(work, is_disturbed);
                self.repair_if_erased(node);
            }
        }
        self.await_whole();
    }

    /// The other node fails just as the active copy is to be given up, which leaves that as the only current one.
    pub(super) fn lose_the_successor_of_a_move(&mut self) {
        let Some(successor) = self.begin_to_move_the_active_copy() else { return };
        self.world.trace(|| "event: a move loses its successor".to_owned());

        self.outage(Fault::PowerOff(vec![successor]), Fault::PowerOn(vec![successor]));
        self.await_whole();
    }

    /// The other copy stays current, but may no longer be promoted.
    pub(super) fn ban_the_successor_of_a_move(&mut self) {
        let Some(successor) = self.begin_to_move_the_active_copy() else { return };
        self.world.trace(|| "event: the successor of a move is banned".to_owned());

        let [_, drbd] = resources::clones(VOLUME);
        let node = &self.world.names[&successor];
        let xml = format!(
            r#"<rsc_location id="ban" rsc="{drbd}" role="Promoted" node="{node}" score="-INFINITY"/>"#
        );
        self.change(Operation::Create { target: Target::Section("constraints".to_owned()), xml });

        // The client's last write counts for a second.
        self.run_for(2000);
        if !self.run_until(RECOVERY_MS, |trial| trial.is_served()) {
            self.violate("invariant 13: a move without a successor keeps the client down");
        }

        self.change(Operation::DeleteAll { xpath: "//rsc_location[@id='ban']".to_owned() });
        self.await_whole();
    }

    /// Returns the node with the other copy, once the client has stopped. The unmount follows in the next tick.
    fn begin_to_move_the_active_copy(&mut self) -> Option<NodeId> {
        if self.has_failed() {
            return None;
        }
        let (active, _) = self.last_write?;
        let successor = self.holders().into_iter().find(|node| *node != active)?;

        let intent = Intent { work: self.replacement(active), is_forced: false, max_wait_s: 1 };
        self.ask(active, Request::OrderProcedure(orders::begin(&intent)));

        for _ in 0..30_000 / TICK_MS {
            if !self.machines[&active].runs_client {
                break;
            }
            self.run_for(TICK_MS);
        }
        Some(successor)
    }

    fn replacement(&mut self, old: NodeId) -> Work {
        let holders = self.holders();
        let mut free = self.nodes();
        free.retain(|node| *node == old || !holders.contains(node));
        let new = self.pick(&free);

        let is_usable = self.drbd.medium(old).is_some();
        let wipes = new == old && is_usable && self.rng.chance(400);
        let order = Replacement {
            old_node: format!("node{old}"),
            new_node: format!("node{new}"),
            address: address(new),
            backing: if wipes { Backing::Automatic } else { self.new_backing(new) },
            wipes,
            accepts_loss: self.is_unconfirmed_without(old),
        };
        Work::new(Replace::new(VOLUME, order, self.rng.below(u64::MAX)))
    }

    /// Whether the other copy has restarted alone, so that only the operator can vouch for it.
    fn is_unconfirmed_without(&self, lost: NodeId) -> bool {
        let mut others = self.drbd.devices.iter().filter(|(node, _)| **node != lost);
        self.own_medium(lost).is_none()
            && others.any(|(_, device)| device.disk == DiskState::Consistent)
    }

    /// The disk that the definition names for a node.
    fn own_medium(&self, node: NodeId) -> Option<&Medium> {
        let disk = self.definition()?.disk_on(&self.world.names[&node])?.clone();
        let medium = self.drbd.media.get(&(node, disk.device))?;
        medium
            .metadata
            .as_ref()
            .is_some_and(|own| own.mark == disk.mark && !medium.has_failed)
            .then_some(medium)
    }

    /// An undo cannot bring back a copy that the operator has ordered to be erased.
    fn repair_if_erased(&mut self, node: NodeId) {
        if !self.has_failed() && self.holders().contains(&node) && self.own_medium(node).is_none() {
            self.await_survivor(node);
            let work = self.replacement(node);
            self.must_succeed(work);
        }
    }

    fn await_survivor(&mut self, lost: NodeId) {
        let has_recovered = |trial: &mut Trial| {
            let is_elsewhere = trial.last_write.is_some_and(|(node, _)| node != lost);
            let is_done = (trial.is_served() && is_elsewhere) || trial.is_unconfirmed_without(lost);
            is_done && trial.are_all_members()
        };
        if !self.run_until(RECOVERY_MS, has_recovered) {
            self.violate(&format!("the client is not served without the disk of node {lost}"));
        }
        self.run_for(3000);
    }

    fn replace_lost(&mut self, node: NodeId) {
        self.await_survivor(node);
        if self.rng.chance(500) {
            let work = self.replacement(node);
            self.carry_out(work, true);
        }
        self.repair_if_erased(node);
    }

    /// No handler runs, so only the promotion scores keep the stale disk from being used.
    fn fail_disk_until_reboot(&mut self, node: NodeId) {
        self.drbd.fail_disk(node);
        self.await_survivor(node);

        self.world.strike(&Fault::PowerOff(self.nodes()));
        self.run_for(400);
        for medium in self.drbd.media.values_mut() {
            medium.has_failed = false;
        }
        self.is_link_cut = true;
        self.world.strike(&Fault::PowerOn(self.nodes()));
        self.run_for(20_000);
        self.is_link_cut = false;
    }

    fn wipe(&mut self, node: NodeId) {
        self.world.strike(&Fault::PowerOff(vec![node]));
        self.run_for(400);
        self.drbd.media.retain(|(owner, _), _| *owner != node);
        self.machines.remove(&node);

        self.run_for(10_000);
        self.world.strike(&Fault::PowerOn(vec![node]));
        self.replace_lost(node);
    }

    /// Returns whether the guard has accepted it.
    fn set_standby(&mut self, node: NodeId, is_on: bool) -> bool {
        let Some(cluster) = self.state() else { return false };
        let operation = edit::standby(&cluster.cib, &self.world.names[&node], is_on);
        let after = edit::after(&cluster.cib, &operation).expect("the node is configured");

        let is_accepted =
            crm_health::guard::check_change(workloads_list::ALL, cluster.facts, &after)
                .objections
                .is_empty();
        if is_accepted {
            self.change(operation);
        }
        is_accepted
    }

    /// One node and then the other, as early as the guard allows.
    fn standby_during_sync(&mut self, first: NodeId) {
        let second = self.holders().into_iter().find(|node| *node != first).expect("there are two");
        for node in [first, second] {
            if !self.run_until(RECOVERY_MS, |trial| trial.set_standby(node, true)) {
                return self.violate(&format!("the standby of node {node} is never accepted"));
            }

            let has_left =
                |trial: &mut Trial| !trial.drbd.devices.contains_key(&node) && trial.is_served();
            if !self.run_until(30_000, has_left) {
                return self.violate(&format!(
                    "the guard has accepted the standby of node {node}, and writes stop"
                ));
            }
            self.set_standby(node, false);
            self.run_until(RECOVERY_MS, |trial| trial.drbd.devices.contains_key(&node));
            self.run_for(600);
        }
    }

    fn resize(&mut self) {
        let Some(volume) = self.definition() else { return };
        let bytes = volume.bytes + BYTES;

        let token = self.rng.below(u64::MAX);
        self.carry_out(Work::new(Resize::new(VOLUME, bytes, token)), true);
        self.await_whole();
        if self.definition().is_some_and(|volume| volume.bytes != bytes) {
            self.must_succeed(Work::new(Resize::new(VOLUME, bytes, token + 1)));
        }

        let has_grown =
            |node: NodeId| self.own_medium(node).is_some_and(|medium| medium.files.bytes == bytes);
        if !self.has_failed() && !self.holders().into_iter().all(has_grown) {
            self.violate("invariant 13: the file system has not grown");
        }
    }

    pub(super) fn delete(&mut self) {
        if self.has_failed() {
            return;
        }
        self.carry_out(Work::new(Delete::new(VOLUME)), false);
        if self.definition().is_none() {
            return self.violate("it was deleted while it had a user");
        }

        let xpath = format!(
            "//constraints/*[@rsc='{CLIENT}' or @then='{CLIENT}'] | //primitive[@id='{CLIENT}']"
        );
        let disable = |cib: &cib_xml::Doc| {
            Some(edit::set_in_resource(
                edit::resource(cib, CLIENT)?,
                "meta_attributes",
                "target-role",
                "Stopped",
            ))
        };
        if let Some(operation) = self.cib().and_then(disable) {
            self.change(operation);
        }
        self.run_until(10_000, |trial| !trial.is_served());
        self.change(Operation::DeleteAll { xpath });

        self.carry_out(Work::new(Delete::new(VOLUME)), true);
        if self.definition().is_some() {
            self.must_succeed(Work::new(Delete::new(VOLUME)));
        }
        let is_kept =
            self.drbd.media.values().any(|medium| medium.files.writes == self.acknowledged);
        if !self.has_failed() && (!is_kept || !self.drbd.devices.is_empty()) {
            self.violate("after its deletion, the data is gone or DRBD still runs");
        }
    }

    /// The client was ready to fail over, so it must be served without its node.
    pub(super) fn lose_the_primary(&mut self) {
        let (Some(member), Some((node, _))) = (self.member(), self.last_write) else { return };
        self.ask(member, option("fencing-action", "off"));
        self.run_for(400);

        self.world.strike(&Fault::PowerOff(vec![node]));
        let has_moved = |trial: &mut Trial| trial.last_write.is_some_and(|(host, _)| host != node);
        if !self.run_until(60_000, has_moved) {
            self.violate(&format!(
                "invariant 15: the client was ready, and is not served without node {node}"
            ));
        }
    }
}
