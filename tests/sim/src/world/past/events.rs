//! The faults and the routine work of a history.

use cib_store::{Operation, Target};
use cib_xml::{Doc, Style};
use crm_api::Request;
use crm_procedures::edit;
use membership_base::NodeId;

use super::{Past, SERVICES};
use crate::disk::Forgetting;
use crate::world::scenario::{meta, parameter};
use crate::world::{Fault, ms};

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    PowerOff,
    PullCord,
    PowerOn,
    Shutdown,
    DaemonRestart,
    Pause,
    Isolation,
    Reconnection,
    DeviceOutage,
    WitnessOutage,
    RemoteOutage,
    Crash,
    FailedStarts,
    Replacement,
    ColdStart,
    Standby,
    NodeMaintenance,
    ClusterMaintenance,
    Unmanage,
    Move,
    DeviceChange,
    Restore,
    Undo,
    Cleanup,
}

/// With their weights. Repairs are frequent, or the cluster would spend its history without quorum.
const EVENTS: [(Event, usize); 24] = [
    (Event::PowerOff, 2),
    (Event::PullCord, 1),
    (Event::PowerOn, 6),
    (Event::Shutdown, 1),
    (Event::DaemonRestart, 2),
    (Event::Pause, 1),
    (Event::Isolation, 1),
    (Event::Reconnection, 4),
    (Event::DeviceOutage, 1),
    (Event::WitnessOutage, 1),
    (Event::RemoteOutage, 2),
    (Event::Crash, 2),
    (Event::FailedStarts, 1),
    (Event::Replacement, 1),
    (Event::ColdStart, 1),
    (Event::Standby, 2),
    (Event::NodeMaintenance, 1),
    (Event::ClusterMaintenance, 1),
    (Event::Unmanage, 1),
    (Event::Move, 1),
    (Event::DeviceChange, 1),
    (Event::Restore, 1),
    (Event::Undo, 1),
    (Event::Cleanup, 2),
];

impl Past {
    pub(super) fn cause_event(&mut self) {
        let all = EVENTS.into_iter().flat_map(|(event, weight)| std::iter::repeat_n(event, weight));
        let possible: Vec<Event> = all.filter(|event| self.is_possible(*event)).collect();
        let event = self.pick(&possible);
        let node = self.pick(&self.nodes());
        let service = self.pick(&SERVICES);

        self.world.trace(|| format!("event: {event:?}, node {node}, {service}"));
        self.world.checker.fault();
        self.cause(event, node, service);
    }

    pub(super) fn is_possible(&self, event: Event) -> bool {
        let world = &self.world;
        match event {
            Event::PullCord => world.workload.bmc_agent().is_some(),
            Event::WitnessOutage => world.rules.device.is_some(),
            Event::RemoteOutage => world.workload.has_far(),
            // Another node must have the configuration and the secrets.
            Event::Replacement => world.is_well(),
            Event::Restore | Event::Undo => !self.backups.is_empty(),
            _ => true,
        }
    }

    pub(super) fn cause(&mut self, event: Event, node: NodeId, service: &'static str) {
        match event {
            Event::PowerOff => self.world.strike(&Fault::PowerOff(vec![node])),
            Event::PullCord => self.world.strike(&Fault::PullCord(node)),
            Event::PowerOn => self.world.strike(&Fault::PowerOn(self.nodes())),
            Event::Shutdown => self.shut_down(node),
            Event::DaemonRestart => {
                self.briefly(&Fault::KillDaemon(node), &Fault::StartDaemon(node))
            }
            Event::Pause => self.world.strike(&Fault::Pause(node, ms(self.rng.below(3000)))),
            Event::Isolation => self.world.strike(&Fault::Partition(vec![vec![node]])),
            Event::Reconnection => self.repair_networks(),
            Event::DeviceOutage => self.world.strike(&Fault::DeadDevice(node)),
            Event::WitnessOutage => self.world.strike(&Fault::WitnessStops),
            Event::RemoteOutage => {
                let faults = [Fault::FarOff, Fault::FarLeaves, Fault::FarHangsUp, Fault::FarOn];
                let fault = self.pick(&faults.each_ref());
                self.world.strike(fault);
            }
            Event::Crash => self.world.step_of(&format!("{service} dies")),
            Event::FailedStarts => {
                self.world.step_of(&format!("{service} cannot start"));
                self.world.step_of(&format!("{service} dies"));
            }
            Event::Replacement => {
                self.briefly(&Fault::Forget(node, Forgetting::Wiped), &Fault::PowerOn(vec![node]))
            }
            Event::ColdStart => {
                self.briefly(&Fault::PowerOff(self.nodes()), &Fault::PowerOn(self.nodes()))
            }
            _ => self.work(event, node, service),
        }
    }

    /// A daemon leaves its unmanaged resources running, so an operator does not stop it while there are any.
    fn shut_down(&mut self, node: NodeId) {
        let Some(cluster) = self.state(node) else { return };
        if cluster.info.quorate
            && cluster.info.dc.is_some()
            && cluster.view.resources.iter().all(|rsc| rsc.managed)
        {
            self.world.strike(&Fault::ShutDown(node));
            self.world.spend(3000, 3000);
        }
        self.world.strike(&Fault::PowerOff(vec![node]));
    }

    fn briefly(&mut self, fault: &Fault, end: &Fault) {
        self.world.strike(fault);
        self.world.spend(100, 3000);
        self.world.strike(end);
    }

    /// The cluster may refuse routine work, as without quorum.
    fn work(&mut self, event: Event, node: NodeId, service: &'static str) {
        let Some(at) = self.responding().first().copied() else { return };
        let Some(cluster) =
            self.state(at).filter(|cluster| edit::resource(&cluster.cib, service).is_some())
        else {
            return;
        };
        let name = self.world.names[&node].clone();
        let is_on = self.rng.chance(500);
        let change = |operation| Request::Cib { operation, force: false };

        let request = match event {
            Event::Standby => change(edit::standby(&cluster.cib, &name, is_on)),
            Event::NodeMaintenance => {
                change(edit::set_in_node(&cluster.cib, &name, "maintenance", &is_on.to_string()))
            }
            Event::ClusterMaintenance => {
                crate::world::option("maintenance-mode", &is_on.to_string())
            }
            Event::Unmanage => meta(service, "is-managed", &is_on.to_string()),
            Event::Move => {
                crate::world::resources::move_to(
                    self.world.workload,
                    self.pick(&[0, 2, 3]),
                    name.trim_start_matches("node").parse().unwrap_or_default(),
                )
                .1
            }
            Event::DeviceChange => parameter("fence", ("login", &self.rng.below(100).to_string())),
            Event::Restore => change(return_to(&self.backups[0])),
            Event::Undo => change(return_to(&self.backups[self.backups.len() - 1])),
            _ => {
                Request::ForgetResource { node: None, resource: is_on.then(|| service.to_owned()) }
            }
        };
        self.backups.push(Doc::clone(&cluster.cib));
        self.send(at, request);
    }
}

pub(super) fn return_to(backup: &Doc) -> Operation {
    let configuration = backup.root().child("configuration").expect("it has resources");
    Operation::Replace {
        target: Target::Section("configuration".to_owned()),
        xml: configuration.to_xml(Style::Compact),
    }
}
