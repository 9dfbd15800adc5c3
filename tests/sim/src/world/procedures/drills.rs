//! Failover drills with a planted defect, an interruption or a real failure at a random moment. Checks invariant 13 for
//! them: the verdict is true, and nothing is left behind.

use std::collections::BTreeMap;

use cib_xml::Style;
use crm_api::{ProcedureOrder, Request};
use crm_health::ClusterState;
use crm_health::drill::Scope;
use crm_procedures::kinds::Work;
use crm_procedures::kinds::drill::report::{Report as DrillReport, Verdict};
use crm_procedures::kinds::drill::{Event, Method, Probe};
use crm_procedures::{Intent, orders};
use membership_base::NodeId;
use workloads_list::Drill;

use super::{END_WITHIN_MS, Trial};
use crate::world::resources::PROMOTED;
use crate::world::{Report, Scenario, option, scenario};

const TIMEOUT_S: u64 = 60;
/// The time that a step may take, to place an interruption anywhere in the drill.
const STEP_MS: u64 = 5000;
/// The longest outage that a gentle drill may cause: the grace of its clients, if they are kept out, and the way back.
const OUTAGE_MAX_MS: u64 = 12_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Twist {
    None,
    Cancel,
    Fault,
    /// `vip` starts only on its own node.
    FailingStart,
    /// Clients cannot reach one of the other nodes.
    Firewall,
    /// `vip` runs, but can start only on the node of the first step.
    BrokenHome,
    /// The fence devices of two nodes are swapped.
    SwappedDevices,
}

pub fn drills(scenario: &Scenario) -> Report {
    let mut trial = Trial::new(scenario);
    trial.may_adopt = false;
    trial.start_cluster();
    if trial.world.checker.violation.is_none() {
        trial.drill(scenario.seed);
    }
    trial.world.report()
}

impl Trial {
    fn placement(&self) -> BTreeMap<&'static str, Vec<NodeId>> {
        self.services()
            .into_iter()
            .map(|service| (service, self.world.checker.active(service)))
            .collect()
    }

    fn last_report(&self) -> Option<DrillReport> {
        DrillReport::read(self.world.informed()?.1)
    }

    fn drill(&mut self, seed: u64) {
        self.prepare_for_drill();
        let mut placement = self.placement();
        let twist = self.pick(&[
            Twist::None,
            Twist::FailingStart,
            Twist::Firewall,
            Twist::Cancel,
            Twist::Cancel,
            Twist::Cancel,
            Twist::Fault,
            Twist::Fault,
            Twist::Fault,
            Twist::Fault,
        ]);

        let twist = match twist {
            Twist::Cancel if seed.is_multiple_of(3) => Twist::BrokenHome,
            Twist::Fault if seed.is_multiple_of(4) => Twist::SwappedDevices,
            other => other,
        };

        let home = placement["vip"][0];
        match twist {
            Twist::FailingStart => self.world.hooks.only_on = Some(("vip", home)),
            Twist::Firewall => {
                self.world.drill.firewall = self.nodes().into_iter().rfind(|node| *node != home)
            }
            Twist::BrokenHome => {
                let first = self.nodes().into_iter().find(|node| *node != home);
                self.world.hooks.only_on = first.map(|node| ("vip", node));
                placement = [("vip", Vec::from_iter(first))].into();
            }
            Twist::SwappedDevices => {
                let other = self.nodes().into_iter().rfind(|node| *node != home);
                self.world.faults.swapped_bmcs = other.map(|other| [home, other]);
                self.has_had_fault = true;
            }
            Twist::None | Twist::Cancel | Twist::Fault => {}
        }

        let is_hard = self.rng.chance(500) || twist == Twist::SwappedDevices;
        let needs_vip = !matches!(twist, Twist::None | Twist::Cancel | Twist::Fault);
        let is_interrupted =
            matches!(twist, Twist::BrokenHome | Twist::SwappedDevices) && self.rng.chance(500);
        let Some(steps) = self.order_drill(is_hard, needs_vip) else {
            return self.violate("no drill could be ordered");
        };
        self.world.trace(|| format!("a drill of {steps} steps with {twist:?}"));

        let pause_ms = self.rng.below(steps as u64 * STEP_MS);
        self.follow_drill(pause_ms, is_hard);
        match twist {
            Twist::Cancel => self.cancel_drill(),
            Twist::Fault => self.strike(),
            _ if is_interrupted => self.cancel_drill(),
            _ => {}
        }
        self.follow_drill(END_WITHIN_MS, is_hard);
        if self.has_cancelled && twist == Twist::BrokenHome {
            // It may not have left its home, or not have passed anywhere else.
            placement.clear();
        }

        self.world.drill.firewall = None;
        self.finish_drill(twist, &placement);
    }

    /// Stickiness and preferences vary, because the drill's constraints must overcome them, and leave them in effect.
    fn prepare_for_drill(&mut self) {
        self.ask(NodeId(1), option("fencing-action", "reboot"));
        let stickiness = self.pick(&["0", "1", "INFINITY"]);
        for service in ["vip", "db", "web"] {
            if self.services().contains(&service) {
                self.ask(NodeId(1), scenario::meta(service, "resource-stickiness", stickiness));
            }
        }
        self.run_for(3000);
        self.run_until(20_000, |trial| trial.defect().is_none());
    }

    /// Returns the number of steps.
    fn order_drill(&mut self, is_hard: bool, needs_vip: bool) -> Option<usize> {
        let at = self.any_node();
        let now = self.world.now;
        let mut facts = self.facts(at)?;
        facts.prospects = Some(self.world.hosts[&at].daemon.as_ref()?.node.prospects(now));

        // A whole hard drill would only repeat the same steps for more nodes.
        let service = if needs_vip {
            "vip"
        } else {
            self.pick(&["vip", if self.clone == "pg" { "pg" } else { "web" }])
        };
        let service = (is_hard || self.rng.chance(500)).then(|| service.to_owned());
        let scope = Scope { service, is_hard, timeout_s: TIMEOUT_S, ..Scope::default() };
        let cluster = ClusterState::of(workloads_list::ALL, facts);
        let mut plan =
            crm_health::drill::plan(&cluster, &scope, &BTreeMap::new(), Vec::new()).ok()?;

        if self.rng.chance(750) {
            plan.switchable = self.world.names.values().cloned().collect();
        }

        // The simulated agents have neither addresses nor processes.
        if plan.unit("vip").is_some() {
            plan.probes.push(Probe {
                service: Some("vip".to_owned()),
                method: Method::Command("vip".to_owned()),
            });
            if is_hard && scope.service.as_deref() == Some("vip") {
                let node = plan.unit("vip")?.home.clone();
                let name = "vip".to_owned();
                let first_hard = plan.events.iter().position(|event| event.takes_node_down())?;
                let kill =
                    Event::Kill { service: name.clone(), resource: name.clone(), name, node };
                plan.events.insert(first_hard, kill);
            }
        }

        let steps = plan.events.len();
        let intent = Intent { work: Work::new(Drill::new(plan)), is_forced: false, max_wait_s: 0 };
        self.ask(at, Request::OrderProcedure(orders::begin(&intent)));
        self.run_for(300);
        Some(steps)
    }

    fn is_drill_over(&self) -> bool {
        self.in_progress().is_some_and(|all| all.is_empty())
    }

    fn follow_drill(&mut self, limit_ms: u64, is_hard: bool) {
        let end_ms = self.now_ms() + limit_ms;
        while self.now_ms() < end_ms
            && !self.is_drill_over()
            && self.world.checker.violation.is_none()
        {
            self.run_for(200);
            if is_hard || self.has_had_fault {
                continue;
            }

            let now_ms = self.now_ms();
            for service in self.services() {
                if !self.world.checker.active(service).is_empty() {
                    self.down_since_ms.remove(service);
                } else if now_ms - *self.down_since_ms.entry(service).or_insert(now_ms)
                    > OUTAGE_MAX_MS
                {
                    self.violate(&format!("a gentle drill has kept {service} down"));
                }
            }
        }
    }

    fn cancel_drill(&mut self) {
        let at = self.any_node();
        if let Some(progress) = self.in_progress().and_then(|mut all| all.pop()) {
            self.has_cancelled = true;
            self.ask(at, Request::OrderProcedure(ProcedureOrder::Cancel(progress.id)));
        }
    }

    fn finish_drill(&mut self, twist: Twist, placement: &BTreeMap<&'static str, Vec<NodeId>>) {
        // The placement counts as it is when the drill ends, but a fault may change it at any time.
        let mut found = self.placement();
        found.retain(|service, _| placement.contains_key(service));
        if !self.has_had_fault && found != *placement {
            self.violate(&format!("the drill has left {found:?} instead of {placement:?}"));
        }

        // A node that returns may bring a record that only it has stored.
        let is_clean = |trial: &Trial| {
            trial.is_drill_over() && trial.defect().is_none() && !trial.world.drill.is_active()
        };
        self.run_until(END_WITHIN_MS, is_clean);
        if !self.is_drill_over() || self.world.drill.is_active() {
            return self
                .violate(&format!("the drill or a client never ends: {:?}", self.in_progress()));
        }
        if let Some(defect) = self.defect().or_else(|| self.leftover(twist)) {
            return self.violate(&format!("after the drill, {defect}"));
        }

        let report = self.last_report();
        self.world.trace(|| format!("report: {report:#?}"));
        let verdict = report.as_ref().map(|report| report.verdict);
        let is_true = match twist {
            Twist::None => verdict == Some(Verdict::Passed),
            Twist::BrokenHome | Twist::SwappedDevices if self.has_cancelled => {
                verdict != Some(Verdict::Passed)
            }
            Twist::FailingStart | Twist::Firewall | Twist::BrokenHome | Twist::SwappedDevices => {
                verdict == Some(Verdict::Failed)
            }
            Twist::Cancel => verdict != Some(Verdict::Failed),
            Twist::Fault => true,
        };
        if !is_true {
            self.violate(&format!(
                "with {twist:?}, the verdict is {verdict:?}: {:?}",
                report.as_ref().map(|report| &report.reason)
            ));
        }
        if let Some(step) = report.and_then(|report| self.unproven_step(&report)) {
            self.violate(&format!("a false success: {step}"));
        }
    }

    fn leftover(&self, twist: Twist) -> Option<String> {
        let (_, cib) = self.world.informed()?;
        let text =
            |section: &str| cib.root().child(section).map(|element| element.to_xml(Style::Compact));
        if text("configuration")?.contains("systole-drill-pin") {
            return Some("a constraint is left".to_owned());
        }

        // The failure of a broken home stays on record, until an operator has repaired it.
        match (text("status")?.contains("fail-count-"), twist == Twist::BrokenHome) {
            (true, false) => Some("a fail count is left".to_owned()),
            (false, true) if !self.has_cancelled => {
                Some("the failure at home is forgotten".to_owned())
            }
            _ => None,
        }
    }

    /// A step that is reported as passed, although the agents or the hosts have not done what it says.
    fn unproven_step(&self, report: &DrillReport) -> Option<String> {
        let id_of = |name: &str| self.nodes().into_iter().find(|id| self.world.names[id] == name);
        let passed = report.steps.iter().filter(|step| step.verdict == Verdict::Passed);

        for step in passed {
            let node = id_of(step.event.node())?;
            let has_happened = match &step.event {
                Event::Move { service, .. } => {
                    let name = if service == "pg" { PROMOTED } else { service };
                    // A live migration is no start.
                    name == "db"
                        || self.world.checker.start_counts.contains_key(&(name.to_owned(), node))
                }
                event if event.takes_node_down() => self.world.hosts[&node].outages > 0,
                _ => true,
            };
            if !has_happened {
                return Some(step.title.clone());
            }
        }
        None
    }
}
