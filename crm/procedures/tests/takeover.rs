//! Switches a modelled cluster in a random order, with crashes, delayed disk writes and changes of
//! direction, and checks the invariants in the crate's documentation.

use crm_procedures::takeover::record::{Attribute, Nodes, Record};
use crm_procedures::takeover::{Action, Cluster, Observation, Step, next};
use membership_base::Rng;

#[derive(Clone, Debug, Default)]
struct Cib {
    epoch: u64,
    in_maintenance: bool,
    record: Option<Record>,
}

#[derive(Clone, Debug, Default)]
struct Node {
    has_systole: bool,
    is_half_installed: bool,
    runs: bool,
    membership_runs: bool,
    cib: Cib,
    disk: Cib,
    needs_probe: bool,
    lacks_attributes: bool,
    /// The ticket has `loss-policy=fence`, so the cluster does not settle without it.
    lacks_ticket: bool,
    /// One agent fails its probe without the attributes.
    has_failed_probe: bool,
    has_probed_again: bool,
}

#[derive(Debug)]
struct World {
    nodes: Vec<Node>,
    to_systole: bool,
    has_failed_resource: bool,
}

impl Cib {
    fn is_ready(&self) -> bool {
        self.in_maintenance && self.record.as_ref().is_some_and(|record| record.nodes.is_some())
    }
}

impl World {
    fn new(size: usize, in_maintenance: bool) -> World {
        let cib = Cib { in_maintenance, ..Cib::default() };
        let node = Node { runs: true, membership_runs: true, cib, ..Node::default() };
        World { nodes: vec![node; size], to_systole: true, has_failed_resource: false }
    }

    fn is_complete(&self) -> bool {
        self.nodes.iter().all(|node| node.runs && node.has_systole == self.nodes[0].has_systole)
    }

    fn is_whole(&self) -> bool {
        self.is_complete() && !self.nodes.iter().any(|node| node.needs_probe || node.lacks_ticket)
    }

    fn observe(&self, at: usize) -> Observation {
        let node = &self.nodes[at];
        let is_new = node.has_systole == self.to_systole;
        let lacking = self.nodes.iter().filter(|node| node.lacks_attributes);
        let without_ticket = self.nodes.iter().filter(|node| node.lacks_ticket);
        let has_failure =
            self.has_failed_resource || self.nodes.iter().any(|node| node.has_failed_probe);
        Observation {
            old_manager_runs: !is_new && node.runs,
            old_membership_runs: !is_new && node.membership_runs,
            new_is_installed: is_new && !node.is_half_installed,
            new_is_started: is_new && node.runs,
            disk_is_ready: node.disk.is_ready(),
            has_probed_again: node.has_probed_again,
            cluster: node.runs.then(|| Cluster {
                in_maintenance: node.cib.in_maintenance,
                record: node.cib.record.clone(),
                unsettled: (!self.is_whole()).then(String::new),
                missing_attributes: lacking.map(|_| Attribute::default()).collect(),
                is_complete: self.is_complete(),
                missing_tickets: without_ticket.map(|_| Default::default()).collect(),
                failed: has_failure.then(Default::default).into_iter().collect(),
                plan: has_failure.then(String::new).into_iter().collect(),
            }),
        }
    }

    fn act(&mut self, at: usize, action: Action, is_interrupted: bool) {
        let node = &mut self.nodes[at];
        let was_in_maintenance = node.cib.in_maintenance;
        match action {
            Action::CreateRecord => {
                node.cib.record = Some(Record { was_in_maintenance, ..Record::default() })
            }
            Action::DiscardRecord | Action::DeleteRecord => node.cib.record = None,
            Action::EnterMaintenance => node.cib.in_maintenance = true,
            Action::SaveAttributes => {
                node.cib.record.iter_mut().for_each(|record| record.nodes = Some(Nodes::new()));
            }
            Action::StopManager => node.runs = false,
            Action::StopMembership => node.membership_runs = false,
            Action::Install => {
                assert!(!node.runs && (!node.membership_runs || node.is_half_installed));
                (node.has_systole, node.is_half_installed) = (self.to_systole, is_interrupted);
            }
            Action::Start => {
                assert!(!node.is_half_installed);
                (node.runs, node.membership_runs, node.cib) = (true, true, node.disk.clone());
                (node.needs_probe, node.lacks_attributes, node.lacks_ticket) = (true, true, true);
                node.has_probed_again = false;
            }
            Action::RestoreTickets => self.nodes.iter_mut().for_each(|n| n.lacks_ticket = false),
            Action::ProbeAgain => {
                node.has_probed_again = true;
                self.nodes.iter_mut().for_each(|n| n.needs_probe |= n.has_failed_probe);
            }
            Action::RestoreAttributes => {
                self.nodes.iter_mut().for_each(|n| n.lacks_attributes = false)
            }
            Action::LeaveMaintenance => node.cib.in_maintenance = false,
        }
        let changes_cib = !(Action::StopManager..=Action::ProbeAgain).contains(&action);
        self.nodes[at].cib.epoch += u64::from(changes_cib);
        self.replicate();
        if self.nodes.iter().any(|node| node.runs && !node.cib.in_maintenance) {
            assert!(self.is_whole(), "{self:#?}");
            assert!(!self.nodes.iter().any(|node| node.lacks_attributes), "{self:#?}");
        }
    }

    fn replicate(&mut self) {
        for from in self.nodes.clone().iter().filter(|node| node.runs) {
            for to in
                self.nodes.iter_mut().filter(|to| to.runs && to.has_systole == from.has_systole)
            {
                if to.cib.epoch < from.cib.epoch {
                    to.cib = from.cib.clone();
                }
            }
        }
    }

    /// Runs with faults for this many steps and then without, and returns each node's last step.
    fn run(&mut self, rng: &mut Rng, faulty_steps: u64, accepts_plan: bool) -> Vec<Step> {
        for step in 0..faulty_steps + 600 {
            let at = rng.below(self.nodes.len() as u64) as usize;
            let has_fault = step < faulty_steps && rng.below(4) == 0;
            let node = &mut self.nodes[at];
            match rng.below(8) {
                0 if node.runs => node.disk = node.cib.clone(),
                1 if node.needs_probe => {
                    (node.needs_probe, node.has_failed_probe) = (false, node.lacks_attributes)
                }
                2 if has_fault => self.to_systole ^= true,
                // At other times, a crash is an ordinary failure that the cluster handles.
                3 if has_fault && node.disk.is_ready() && node.cib.is_ready() => node.runs = false,
                _ => {
                    if let Step::Act(action) = next(&self.observe(at), accepts_plan) {
                        self.act(at, action, has_fault);
                    }
                }
            }
        }
        (0..self.nodes.len()).map(|at| next(&self.observe(at), accepts_plan)).collect()
    }
}

#[test]
fn every_switch_completes_and_restores_the_mode() {
    for seed in 0..300 {
        let (size, in_maintenance) = (1 + seed as usize % 4, seed % 5 == 0);
        let mut world = World::new(size, in_maintenance);
        assert_eq!(
            world.run(&mut Rng::new(seed), 300, false),
            vec![Step::Done; size],
            "seed {seed}"
        );
        for node in &world.nodes {
            assert_eq!(
                (node.has_systole, node.cib.in_maintenance),
                (world.to_systole, in_maintenance)
            );
        }
    }
}

#[test]
fn maintenance_mode_stays_until_the_plan_is_accepted() {
    let (mut world, mut rng) = (World::new(3, false), Rng::new(1));
    world.has_failed_resource = true;
    assert!(matches!(world.run(&mut rng, 0, false)[0], Step::PlanNotEmpty(_)));
    assert!(world.nodes[0].cib.in_maintenance);
    assert_eq!(world.run(&mut rng, 0, true)[0], Step::Done);
    assert!(!world.nodes[0].cib.in_maintenance);
}

#[test]
fn nothing_happens_while_a_node_is_down() {
    let mut world = World::new(2, false);
    world.nodes[1].runs = false;
    assert_eq!(world.run(&mut Rng::new(1), 0, false)[1], Step::NotRunning);
    assert_eq!(world.nodes[0].cib.epoch, 0);
}
