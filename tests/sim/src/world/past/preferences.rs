//! Splits a cluster whose operator prefers one half, while a small job may run only in the other.

use crm_health::forecast::Kind;
use membership_base::NodeId;
use membership_qdevice::wire::TieBreaker;

use super::Past;
use crate::world::{Report, Scenario, World, option, scenario};

/// The slowest decision, a race with `priority-fencing-delay`, is done by then.
const DECISION_MS: u64 = 60_000;

/// How the operator protects the half with the highest node ids, which would lose a mere tie.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Preference {
    TieBreaker,
    Priority,
    PriorityWithDelay,
}

/// The number of nodes, whether they have a witness, and the preference.
const CASES: [(u32, bool, Preference); 7] = [
    (2, true, Preference::TieBreaker),
    (2, true, Preference::Priority),
    (2, true, Preference::PriorityWithDelay),
    (2, false, Preference::PriorityWithDelay),
    (4, true, Preference::TieBreaker),
    (4, true, Preference::Priority),
    (4, true, Preference::PriorityWithDelay),
];

pub fn preferences(scenario: &Scenario) -> Report {
    let (nodes, has_witness, preference) = CASES[scenario.seed as usize % CASES.len()];
    // The number of cases is odd, so each gets both kinds of job.
    let is_promotable = scenario.seed.is_multiple_of(2);
    let parts: &[&str] = if is_promotable { &["bmcs", "pg"] } else { &["bmcs"] };
    let job = if is_promotable { "pg-clone" } else { "temp" };

    let mut past = Past::boot(scenario, (nodes, has_witness, parts), |world: &mut World| {
        world.enable_readiness();
        if preference == Preference::TieBreaker {
            world.witness.tie_breaker = Some(TieBreaker::Highest);
        }
    });
    past.load_for_forecasts();

    let all = past.nodes();
    let preferred = &all[all.len() / 2..];
    for node in preferred {
        past.locate(job, *node, "-INFINITY");
    }
    past.locate("vip", preferred[0], "INFINITY");
    if preference != Preference::TieBreaker {
        past.send(NodeId(1), scenario::meta("vip", "priority", "100"));
    }
    let delay = if preference == Preference::PriorityWithDelay { "15s" } else { "0" };
    past.send(NodeId(1), option("priority-fencing-delay", delay));

    let Some(cluster) = past.settle() else {
        past.violate("the cluster has not come to rest".to_owned());
        return past.world.report();
    };
    past.compare(&cluster, Kind::Split, preferred);
    past.world.spend(DECISION_MS, DECISION_MS);

    let survivors = past.responding();
    if survivors != preferred {
        past.violate(format!("the operator prefers {preferred:?}, but {survivors:?} are left"));
    }
    past.world.report()
}

impl Past {
    fn locate(&mut self, resource: &str, node: NodeId, score: &str) {
        let name = &self.world.names[&node];
        let xml = format!(
            "<constraints><rsc_location id='{resource}-at-{name}' rsc='{resource}' node='{name}' \
             score='{score}'/></constraints>"
        );
        self.send(NodeId(1), scenario::modify("constraints", xml));
    }
}
