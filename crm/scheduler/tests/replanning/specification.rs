//! What the constraints promise, checked against the calls of agents.
//!
//! The checker knows the configuration, the calls, and what really runs. It sees no plan and no operation history,
//! and uses no code of the scheduler or the controller. A resource on a lost node runs until the node is fenced.
//!
//! A comment that begins with "Exception" marks a place where Pacemaker promises less than its constraints suggest,
//! and Systole follows it. Each has an example in `tests/rules/exceptions`.

use std::collections::BTreeSet;
use std::fmt;

use cib_model::{Attrs, Role};

use crate::replanning::checks::Step;
use crate::replanning::cib::Active;
use crate::replanning::configuration::{Configuration, Order, Resource, configured_id};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// An action does not begin while one that is ordered before it, or its post-notification, is running.
    Sequence,
    /// A start or promotion needs its mandatory dependencies.
    DependencyFirst,
    /// A dependency is stopped or demoted only after its dependents have stopped or have been fenced.
    DependentFirst,
    /// No dependent keeps running while a dependency that was gone comes back.
    Restart,
    /// At rest, no dependent runs without its dependency.
    Orphaned,
    /// At rest, a dependent runs only on the nodes of its primary.
    Together,
    /// A resource never arrives on a node that runs a resource that it must avoid.
    Apart,
    /// A resource arrives on a node only if its capacity is free.
    Capacity,
    PromotedMax,
    /// A resource that is not cloned is not started while it runs elsewhere.
    RunsOnce,
    /// The cluster comes to rest, and its last plan is empty.
    Convergence,
}

#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) rule: Rule,
    /// The id of the constraint, resource or node.
    pub(crate) subject: String,
    pub(crate) event: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {} is violated by {}", self.rule, self.subject, self.event)
    }
}

/// A rule that does not hold, and its subject.
type Breach = (Rule, String);

pub(crate) struct Specification {
    configuration: Configuration,
    /// The running calls. A `migrate_to` has the node of its target.
    calls: Vec<Step>,
    /// The starts and promotions that have failed, until the instance is stopped or probed.
    failed: BTreeSet<Step>,
    /// Exception: a dependent may keep running while its clone's only instance moves to another node. So these
    /// orders, by index and node, are violated only if the dependent stops before the clone is back.
    outlasting: BTreeSet<(usize, String)>,
    pub(crate) violations: Vec<Violation>,
}

impl Specification {
    pub(crate) fn new(configuration: Configuration) -> Specification {
        Specification {
            configuration,
            calls: Vec::new(),
            failed: BTreeSet::new(),
            outlasting: BTreeSet::new(),
            violations: Vec::new(),
        }
    }

    pub(crate) fn begins(&mut self, call: Step, active: &Active) {
        let moment = Moment { specification: self, active };
        if moment.has_effect(&call) {
            let mut breaches = moment.check_limits(&call);
            let mut outlasting = self.outlasting.clone();
            for (at, order) in self.configuration.orders.iter().enumerate() {
                let first = &order.firsts[0];
                let place = (at, call.node.clone());
                match moment.check_order(order, &call) {
                    Some(Rule::DependentFirst) if first.is_cloned && !order.is_per_node => {
                        outlasting.insert(place.clone());
                    }
                    Some(rule) => breaches.push((rule, order.id.clone())),
                    None => {}
                }

                if first.contains(&call.resource) && call.what == order.first_action {
                    outlasting.retain(|(other, _)| *other != at);
                }
                let stops_dependent =
                    order.then.contains(&call.resource) && call.what == inverse(&order.then_action);
                if stops_dependent && outlasting.remove(&place) {
                    breaches.push((Rule::DependentFirst, order.id.clone()));
                }
            }
            self.outlasting = outlasting;
            self.record(breaches, &call.to_string());
        }
        self.calls.push(call);
    }

    pub(crate) fn ends(&mut self, call: &Step, is_success: bool) {
        let at = self.calls.iter().position(|running| running == call);
        self.calls.remove(at.unwrap());

        if !is_success {
            self.failed.insert(call.clone());
            // The recovery may have to stop a dependent that the move would have left running.
            self.outlasting.clear();
        } else if matches!(&*call.what, "stop" | "probe") {
            self.failed
                .retain(|failed| failed.resource != call.resource || failed.node != call.node);
        }
    }

    /// `remaining` is an action that the cluster still wants to execute.
    pub(crate) fn at_rest(&mut self, active: &Active, remaining: Option<&str>) {
        if let Some(action) = remaining {
            self.record(vec![(Rule::Convergence, "the cluster".to_owned())], action);
        }
        let breaches = Moment { specification: self, active }.check_placement();
        self.record(breaches, "the final state");
    }

    fn record(&mut self, breaches: Vec<Breach>, event: &str) {
        for (rule, subject) in breaches {
            self.violations.push(Violation { rule, subject, event: event.to_owned() });
        }
    }
}

/// A primitive that runs on a node, or is arriving there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Instance<'a> {
    name: &'a str,
    node: &'a str,
}

impl<'a> Instance<'a> {
    fn of(call: &'a Step) -> Instance<'a> {
        Instance { name: &call.resource, node: &call.node }
    }

    /// `None` stands for any node.
    fn is_on(self, node: Option<&str>) -> bool {
        node.is_none_or(|node| node == self.node)
    }
}

/// The cluster just before a call begins, or at rest.
struct Moment<'a> {
    specification: &'a Specification,
    active: &'a Active,
}

impl Moment<'_> {
    /// A stop or demotion may only clean up, as after a migration or a failure.
    fn has_effect(&self, call: &Step) -> bool {
        match &*call.what {
            "start" | "promote" | "migrate_to" => true,
            "stop" => self.running(Role::Started).contains(&Instance::of(call)),
            "demote" => self.running(Role::Promoted).contains(&Instance::of(call)),
            _ => false,
        }
    }

    fn running(&self, role: Role) -> BTreeSet<Instance<'_>> {
        let mut instances = BTreeSet::new();
        for ((name, node), &is_promoted) in self.active {
            if role == Role::Started || is_promoted == (role == Role::Promoted) {
                instances.insert(Instance { name, node });
            }
        }
        instances
    }

    /// The instances that have a role, or may get it at any moment.
    fn occupying(&self, role: Role) -> BTreeSet<Instance<'_>> {
        let mut instances = self.running(role);
        let arriving =
            self.specification.calls.iter().filter(|call| role_after(&call.what) == Some(role));
        instances.extend(arriving.map(Instance::of));
        instances
    }

    /// The instances that others can rely on to have a role.
    fn serving(&self, role: Role) -> BTreeSet<Instance<'_>> {
        let mut instances = self.running(role);
        for call in &self.specification.calls {
            if call.what == "stop" || (call.what == "demote" && role == Role::Promoted) {
                instances.remove(&Instance::of(call));
            }
        }
        for call in &self.specification.failed {
            if role_after(&call.what) == Some(role) {
                instances.remove(&Instance::of(call));
            }
        }
        instances
    }

    fn check_order(&self, order: &Order, call: &Step) -> Option<Rule> {
        let is_first = order.firsts.iter().any(|first| first.contains(&call.resource));
        let is_then = order.then.contains(&call.resource);
        if !is_first && !is_then {
            return None;
        }
        let node = if order.is_per_node { Some(&*call.node) } else { None };
        let follows = is_then && call.what == order.then_action;
        let reverts = is_first && order.is_symmetrical && call.what == inverse(&order.first_action);

        if follows
            && let [first] = &order.firsts[..]
            && self.is_busy(first, &order.first_action, node)
        {
            return Some(Rule::Sequence);
        }
        if reverts && self.is_busy(&order.then, inverse(&order.then_action), node) {
            return Some(Rule::Sequence);
        }

        let (first_role, then_role) = dependency_roles(order)?;
        let is_met = |instances: &BTreeSet<Instance<'_>>| {
            order.firsts.iter().any(|first| has_all(instances, first, node))
        };
        let mut serving = self.serving(first_role);
        // Exception: of a group or clone among alternatives, only the beginning of the start is awaited.
        let is_awaited =
            order.firsts.len() == 1 || order.firsts.iter().all(|first| first.contains(&first.id));
        if follows && is_awaited && !is_met(&serving) {
            return Some(Rule::DependencyFirst);
        }

        // Exception: the restart of an alternative does not restart the dependents.
        let [first] = &order.firsts[..] else { return None };
        // Exception: that of a clone instance need only restart those on its node.
        let affected = if first.is_cloned { Some(&*call.node) } else { None };
        if !order.is_symmetrical || !has_any(&self.occupying(then_role), &order.then, affected) {
            return None;
        }
        if reverts && is_met(&serving) {
            serving.remove(&Instance::of(call));
            if !is_met(&serving) {
                return Some(Rule::DependentFirst);
            }
        }
        if is_first && call.what == order.first_action && !is_met(&self.running(first_role)) {
            return Some(Rule::Restart);
        }
        None
    }

    /// Whether an action of a resource, or the notification about it, is running.
    fn is_busy(&self, resource: &Resource, action: &str, node: Option<&str>) -> bool {
        self.specification.calls.iter().any(|call| {
            let is_action = call.what == action && self.has_effect(call);
            let is_notification = call.what.strip_prefix("post-") == Some(action);
            (is_action || is_notification)
                && resource.contains(&call.resource)
                && Instance::of(call).is_on(node)
        })
    }

    fn check_limits(&self, call: &Step) -> Vec<Breach> {
        let configuration = &self.specification.configuration;
        let mut breaches = Vec::new();
        let Some(role) = role_after(&call.what) else { return breaches };
        let Some(primitive) = configuration.primitive(&call.resource) else { return breaches };
        let mut others = self.occupying(role);
        others.remove(&Instance::of(call));

        let peers = others.iter().filter(|other| primitive.contains(other.name)).count();
        if call.what == "promote" && peers >= primitive.promoted_max() {
            breaches.push((Rule::PromotedMax, primitive.id.clone()));
        }
        if call.what == "start" && !primitive.is_cloned && primitive.needs_fencing && peers > 0 {
            breaches.push((Rule::RunsOnce, primitive.id.clone()));
        }
        if role == Role::Started && !self.has_room(primitive, &call.node, &others) {
            breaches.push((Rule::Capacity, call.node.clone()));
        }

        // Exception: a live migration does not wait for the stop of a resource that it must avoid.
        if call.what == "migrate_to" {
            return breaches;
        }
        for colocation in configuration.colocations.iter().filter(|colocation| colocation.is_apart)
        {
            let dependent = (&colocation.dependent, colocation.dependent_role);
            let primary = (&colocation.primary, colocation.primary_role);
            for ((own, own_role), (other, other_role)) in
                [(dependent, primary), (primary, dependent)]
            {
                let arrives = own.contains(&call.resource) && own_role == role;
                if arrives && has_any(&self.occupying(other_role), other, Some(&call.node)) {
                    breaches.push((Rule::Apart, colocation.id.clone()));
                }
            }
        }
        breaches
    }

    fn has_room(&self, primitive: &Resource, node: &str, others: &BTreeSet<Instance<'_>>) -> bool {
        let configuration = &self.specification.configuration;
        let Some(capacity) = configuration.capacities.get(node) else { return true };
        let neighbours = others.iter().filter(|other| other.node == node);
        let mut users: Vec<&Resource> =
            neighbours.filter_map(|other| configuration.primitive(other.name)).collect();
        users.push(primitive);

        primitive.utilization.iter().all(|(name, _)| {
            let used: i64 = users.iter().map(|user| amount(&user.utilization, name)).sum();
            used <= amount(capacity, name)
        })
    }

    fn check_placement(&self) -> Vec<Breach> {
        let configuration = &self.specification.configuration;
        let mut breaches = Vec::new();

        for colocation in &configuration.colocations {
            let primaries = self.running(colocation.primary_role);
            let is_misplaced = |dependent: &Instance<'_>| {
                colocation.dependent.contains(dependent.name)
                    && has_any(&primaries, &colocation.primary, Some(dependent.node))
                        == colocation.is_apart
            };
            if self.running(colocation.dependent_role).iter().any(is_misplaced) {
                let rule = if colocation.is_apart { Rule::Apart } else { Rule::Together };
                breaches.push((rule, colocation.id.clone()));
            }
        }

        for order in configuration.orders.iter().filter(|order| order.is_symmetrical) {
            let Some((first_role, then_role)) = dependency_roles(order) else { continue };
            let dependencies = self.running(first_role);
            let is_orphaned = |dependent: &Instance<'_>| {
                let node = if order.is_per_node { Some(dependent.node) } else { None };
                order.then.contains(dependent.name)
                    && !order.firsts.iter().any(|first| has_all(&dependencies, first, node))
            };
            if self.running(then_role).iter().any(is_orphaned) {
                breaches.push((Rule::Orphaned, order.id.clone()));
            }
        }
        breaches
    }
}

/// If an order makes one resource depend on another: the role that is needed, and the role that needs it.
fn dependency_roles(order: &Order) -> Option<(Role, Role)> {
    if !order.is_mandatory {
        return None;
    }
    // Exception: an asymmetrical order does not block an interleaved instance that has no partner.
    if order.is_per_node && !order.is_symmetrical {
        return None;
    }
    Some((role_after(&order.first_action)?, role_after(&order.then_action)?))
}

fn has_any(instances: &BTreeSet<Instance<'_>>, resource: &Resource, node: Option<&str>) -> bool {
    instances.iter().any(|instance| instance.is_on(node) && resource.contains(instance.name))
}

/// Whether every primitive of a resource has an instance.
fn has_all(instances: &BTreeSet<Instance<'_>>, resource: &Resource, node: Option<&str>) -> bool {
    resource.primitives.iter().all(|id| {
        instances.iter().any(|instance| instance.is_on(node) && configured_id(instance.name) == id)
    })
}

/// The role that an action adds on its node.
fn role_after(action: &str) -> Option<Role> {
    match action {
        "start" | "migrate_to" => Some(Role::Started),
        "promote" => Some(Role::Promoted),
        _ => None,
    }
}

fn inverse(action: &str) -> &str {
    match action {
        "start" => "stop",
        "stop" => "start",
        "promote" => "demote",
        "demote" => "promote",
        other => other,
    }
}

fn amount(amounts: &Attrs, name: &str) -> i64 {
    amounts.get(name).and_then(|amount| amount.parse().ok()).unwrap_or(0)
}

#[test]
fn each_rule_rejects_a_wrong_call() {
    use cib_model::{Model, Time};

    let order = "order o x y";
    let capacity = "option placement-strategy=utilization\ncapacity a cpu=1";
    // The constraints, the resources that run on `a`, and calls that begin there unless they name another node.
    let cases: [(&str, &[&str], &[&str], Rule); 11] = [
        ("clone k x\norder o k y", &["x", "y"], &["stop x", "stop y"], Rule::DependentFirst),
        ("order o x y kind=Optional", &[], &["start x", "start y"], Rule::Sequence),
        (order, &[], &["start y"], Rule::DependencyFirst),
        (order, &["x", "y"], &["stop x"], Rule::DependentFirst),
        (order, &["y"], &["start x"], Rule::Restart),
        (order, &["y"], &[], Rule::Orphaned),
        ("colocation c y x INFINITY", &["y"], &[], Rule::Together),
        ("colocation c y x -INFINITY", &["y"], &["stop y", "start x"], Rule::Apart),
        (capacity, &["x"], &["stop x", "migrate_to y"], Rule::Capacity),
        ("clone k x promotable=true", &["x"], &["promote x", "promote x b"], Rule::PromotedMax),
        ("", &["x"], &["stop x", "start x b"], Rule::RunsOnce),
    ];

    for (constraints, running, calls, rule) in cases {
        let text = format!(
            "node a\nneeds x cpu=1\nneeds y cpu=1\nprimitive x\nprimitive y\n{constraints}"
        );
        let model = Model::from_doc(&crate::support::small::cib(&text).into(), Time::from_epoch(0));
        let mut specification = Specification::new(Configuration::read(&model));
        let active: Active =
            running.iter().map(|id| (((*id).to_owned(), "a".to_owned()), false)).collect();

        for call in calls {
            let mut words = call.split(' ');
            let mut word = || words.next().unwrap_or("a").to_owned();
            specification.begins(Step { what: word(), resource: word(), node: word() }, &active);
        }
        specification.at_rest(&active, None);
        assert_eq!(specification.violations.first().map(|found| found.rule), Some(rule));
    }
}
