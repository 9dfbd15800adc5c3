//! Derives [`Dependencies`] from the explicit and implicit orderings, regardless of the flags of their actions.

use std::collections::BTreeMap;

use crm_graph::{Dependencies, Order, Str, Task};

use crate::actions::Scheduled;
use crate::base::{ActionIx, OrderFlags, RscFlags, RscIx, Sym};
use crate::status::Placement;

/// The set of all resources that use capacity. This is not a valid id.
const USING_CAPACITY: &str = "#utilization";

/// One side of an ordering.
type Side = (RscIx, Task);

impl Scheduled {
    pub(super) fn dependencies(&self) -> Dependencies {
        let mut dependencies = Dependencies::new();
        self.add_sets(&mut dependencies);

        // `require-all="false"` and `clone-min` lead through a pseudo-action, whose inputs are listed first.
        let mut alternatives: BTreeMap<ActionIx, Vec<Side>> = BTreeMap::new();
        for ordering in &self.orderings {
            let first = self.side(ordering.rsc1, ordering.key1);
            let then = self.side(ordering.rsc2, ordering.key2);
            match (ordering.action1, first, ordering.action2, then) {
                (None, Some(first), None, Some(then)) => {
                    self.add_order(&mut dependencies, first, then, ordering.flags);
                }
                (None, Some(first), Some(pseudo), None)
                    if ordering.flags.contains(OrderFlags::MIN_RUNNABLE) =>
                {
                    alternatives.entry(pseudo).or_default().push(first);
                }
                (Some(pseudo), None, None, Some(then)) => {
                    for &first in alternatives.get(&pseudo).into_iter().flatten() {
                        self.add_order(&mut dependencies, first, then, OrderFlags::ORDERED);
                    }
                }
                // The other orderings are about single actions of this plan.
                _ => {}
            }
        }

        if let Some(users) = dependencies.get_mut(USING_CAPACITY) {
            users.orders.push(Order {
                first_task: Task::Stop,
                then: USING_CAPACITY.into(),
                then_task: Task::Start,
                is_per_node: true,
                is_dependency: false,
            });
        }
        dependencies
    }

    fn side(&self, rsc: Option<RscIx>, key: Option<(Sym, u32)>) -> Option<Side> {
        let (name, _) = key?;
        Some((rsc?, Task::parse(self.names.text(name.uncompleted()))?))
    }

    fn add_sets(&self, dependencies: &mut Dependencies) {
        for rsc in (0..self.rscs.len()).map(|at| RscIx(at as u32)) {
            let ancestors = std::iter::successors(self[rsc].parent, |inner| self[*inner].parent);
            let mut wholes: Vec<Str> =
                ancestors.map(|whole| self.printable_id(whole).clone()).collect();
            if self.config.placement != Placement::Default && !self[rsc].utilization.is_empty() {
                wholes.push(USING_CAPACITY.into());
            }

            let id = self.printable_id(rsc);
            if wholes.is_empty()
                || dependencies.get(id).is_some_and(|known| !known.wholes.is_empty())
            {
                continue;
            }
            for whole in &wholes {
                dependencies.entry(whole.clone()).or_default().parts.push(id.clone());
            }

            let relations = dependencies.entry(id.clone()).or_default();
            relations.wholes = wholes;
            let clone = self.outermost(rsc);
            if self[clone].is(RscFlags::NOTIFY) {
                relations.notified = Some(self.printable_id(clone).clone());
            }
        }
    }

    fn add_order(
        &self,
        dependencies: &mut Dependencies,
        (first, first_task): Side,
        (then, then_task): Side,
        flags: OrderFlags,
    ) {
        // The sets stand for the orderings between a resource and its parts, and the controller serializes the
        // operations of a primitive anyway.
        let is_own_step = first == then && (self.is_primitive(first) || first_task == then_task);
        if is_own_step || self.is_parent(first, then) || self.is_parent(then, first) {
            return;
        }

        let mandatory = OrderFlags::FIRST_IMPLIES_THEN
            | OrderFlags::THEN_IMPLIES_FIRST
            | OrderFlags::UNRUNNABLE_FIRST_BLOCKS
            | OrderFlags::INTERMEDIATE_STOP;
        let keeps_direction = first_task.goes_up() == then_task.goes_up();
        // Pacemaker's graphs order the starts of interleaved clones across all nodes, so only stops qualify.
        let is_interleaved = first != then
            && !then_task.goes_up()
            && self.is_clone(first)
            && self.is_clone(then)
            && self.meta_true(first, "interleave");
        let order = Order {
            first_task,
            then: self.printable_id(then).clone(),
            then_task,
            is_per_node: flags == OrderFlags::IF_REQUIRED_ON_SAME_NODE
                || is_interleaved
                || self.share_anonymous_group(first, then),
            is_dependency: first != then && keeps_direction && flags.intersects(mandatory),
        };

        let orders = &mut dependencies.entry(self.printable_id(first).clone()).or_default().orders;
        let may_repeat = !self[first].is(RscFlags::UNIQUE);
        if !may_repeat || !orders.contains(&order) {
            orders.push(order);
        }
    }

    /// Whether both belong to one instance of a cloned group, which only its node distinguishes from the others.
    fn share_anonymous_group(&self, first: RscIx, then: RscIx) -> bool {
        let group_of = |rsc: RscIx| match self[rsc].parent {
            Some(parent) if self.is_group(parent) => parent,
            _ => rsc,
        };
        let group = group_of(first);
        group == group_of(then) && self.is_group(group) && !self[group].is(RscFlags::UNIQUE)
    }
}
