//! An operator who repairs the hardware, and otherwise runs only the safe commands that the health names. Destroyed
//! nodes are abandoned if the health names that, and then replaced.

use crm_api::Request;
use crm_health::ClusterState;
use crm_health::status::Status;
use crm_procedures::edit;
use crm_service::{Command, Problem};
use membership_base::NodeId;

use super::{Past, SAMPLE_MS, SERVICES};
use crate::world::scenario::meta;
use crate::world::{Fault, option};

/// How long the operator keeps at it. A failed device is verified again after a minute, by each member in turn.
const PATIENCE_MS: u64 = 400_000;

impl Past {
    /// Also those of the witness and the fence devices.
    pub(super) fn repair_networks(&mut self) {
        self.world.strike(&Fault::Heal);
        self.world.strike(&Fault::WitnessStarts);
        for node in self.intact() {
            self.world.strike(&Fault::LiveDevice(node));
        }
    }

    pub(super) fn recover(&mut self) {
        self.repair_networks();
        self.world.answers.clear();

        let give_up_ms = self.world.now.as_millis() + PATIENCE_MS;
        while !self.has_failed() {
            self.start_hosts();
            self.watch(SAMPLE_MS);

            let at = self.responding().first().copied().unwrap_or(NodeId(1));
            let Some(cluster) = self.state(at) else {
                let is_in_time = self.world.now.as_millis() <= give_up_ms;
                self.world.checker.require(is_in_time, || "no daemon keeps running".to_owned());
                continue;
            };
            let status = Status::of(&cluster);
            let problems = &status.health.problems;
            if self.abandons_destroyed(at, problems) || self.replaces_abandoned(at) {
                continue;
            }
            if problems.is_empty()
                && self.unreplaced.is_empty()
                && status.failures.is_empty()
                && self.world.is_well()
            {
                return;
            }
            if self.world.now.as_millis() > give_up_ms {
                let texts: Vec<String> = problems.iter().map(Problem::to_string).collect();
                return self.violate(format!(
                    "invariant 16: the remedies leave {texts:?} {:?}",
                    status.failures
                ));
            }

            // A command is refused while the cluster forms, which is a problem with its own remedy.
            let is_formed = cluster.info.quorate && cluster.info.dc.is_some();
            let causes = problems.iter().filter(|problem| problem.caused_by.is_none());
            let steps =
                causes.flat_map(|problem| &problem.steps).filter(|step| step.gives_up.is_none());
            let mut commands: Vec<&Command> =
                steps.filter_map(|step| step.typed.as_ref()).collect();

            // A standby that the operator has ordered is no problem, but it leaves a clone without an instance.
            let unstandbys = self.unstandbys(&cluster);
            // Some problems last until a node is added, for which the operator first wants all services back.
            let awaits_new_node = commands.is_empty() && !self.unreplaced.is_empty();
            if problems.is_empty() || awaits_new_node {
                commands.extend(&unstandbys);
            }
            if is_formed && !commands.is_empty() {
                let command = self.pick(&commands);
                self.follow(at, &cluster, command);
            }
        }
    }

    fn unstandbys(&self, cluster: &ClusterState) -> Vec<Command> {
        let has_clones = self.world.workload.cloned().next().is_some();
        let resting = cluster.view.nodes.iter().filter(|node| has_clones && node.standby);
        resting.map(|node| Command::Unstandby { node: node.name.to_string() }).collect()
    }

    /// A fence that was still due may switch a host off again.
    pub(super) fn start_hosts(&mut self) {
        let mut down = self.intact();
        down.retain(|node| self.world.hosts[node].daemon.is_none());
        if !down.is_empty() {
            self.world.checker.fault();
            self.world.strike(&Fault::PowerOn(down));
        }
        self.world.boot_far();
    }

    fn follow(&mut self, at: NodeId, cluster: &ClusterState, command: &Command) {
        self.world.trace(|| format!("remedy: {command}"));
        let change = |operation| Request::Cib { operation, force: false };
        let request = match command {
            Command::CleanUp { resource } | Command::CleanUpRepaired { resource } => {
                Request::ForgetResource { node: None, resource: Some(resource.clone()) }
            }
            Command::Manage { resource } => meta(resource, "is-managed", "true"),
            Command::EndClusterMaintenance => option("maintenance-mode", "false"),
            Command::EndNodeMaintenance { node } => {
                change(edit::set_in_node(&cluster.cib, node, "maintenance", ""))
            }
            Command::Unstandby { node } => change(edit::standby(&cluster.cib, node, false)),
            Command::DismissLoss => Request::DismissCibLosses,
            Command::Recheck => Request::RepeatFailoverChecks,
            other => {
                return self
                    .violate(format!("invariant 16: no event of a history calls for {other}"));
            }
        };

        let is_at_rest = self.world.is_well() && self.world.left_to_do().is_none();
        let has_preferences =
            cluster.view.locations.iter().any(|location| location.id.starts_with("move-"));
        let homes = SERVICES.map(|service| self.world.home(service));
        let regrouped = self.world.regrouped;
        let refusal = self.send(at, request);
        if self.world.regrouped != regrouped {
            return;
        }
        if let Some(reason) = refusal {
            return self.violate(format!("invariant 16: {command} is refused: {reason}"));
        }

        // The other commands let the cluster catch up with what it was told meanwhile, and so does a constraint.
        if is_at_rest
            && !has_preferences
            && matches!(command, Command::CleanUp { .. } | Command::CleanUpRepaired { .. })
        {
            for _ in 0..20 {
                self.world.spend(20, 20);
                if self.world.regrouped == regrouped
                    && SERVICES.map(|service| self.world.home(service)) != homes
                {
                    return self
                        .violate(format!("invariant 16: {command} has interrupted a service"));
                }
            }
        }
    }
}
