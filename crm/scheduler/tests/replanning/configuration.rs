//! The constraints and limits of a configuration, read without the scheduler.

use std::collections::BTreeMap;

use cib_model::{
    Attrs, Blocks, Constraint, INFINITY, Model, NextChange, OrderKind, ResourceDef, ResourceKind,
    ResourceSet, Role, RuleInput, Str, base_name, is_true, parse_bool, parse_score,
};

/// A configured resource of any kind.
#[derive(Clone)]
pub(crate) struct Resource {
    pub(crate) id: String,
    /// The ids of its primitives. A bundle without a primitive has its own id, which stands for its containers.
    pub(crate) primitives: Vec<String>,
    /// Whether it is a clone or bundle, or a part of one.
    pub(crate) is_cloned: bool,
    /// Whether it may start elsewhere only after its lost node has been fenced.
    pub(crate) needs_fencing: bool,
    kind: ResourceKind,
    /// Including the inherited ones.
    meta: Attrs,
    pub(crate) utilization: Attrs,
}

pub(crate) struct Order {
    pub(crate) id: String,
    /// One of these suffices. There are several only with `require-all="false"`.
    pub(crate) firsts: Vec<Resource>,
    pub(crate) first_action: String,
    pub(crate) then: Resource,
    pub(crate) then_action: String,
    pub(crate) is_mandatory: bool,
    pub(crate) is_symmetrical: bool,
    /// Whether it only relates instances on the same node.
    pub(crate) is_per_node: bool,
}

/// A colocation with an infinite score.
pub(crate) struct Colocation {
    pub(crate) id: String,
    pub(crate) dependent: Resource,
    pub(crate) dependent_role: Role,
    pub(crate) primary: Resource,
    pub(crate) primary_role: Role,
    pub(crate) is_apart: bool,
}

#[derive(Default)]
pub(crate) struct Configuration {
    resources: BTreeMap<String, Resource>,
    pub(crate) orders: Vec<Order>,
    pub(crate) colocations: Vec<Colocation>,
    /// By node; empty if the placement strategy ignores capacity.
    pub(crate) capacities: BTreeMap<String, Attrs>,
}

/// The configured id for the name by which an executor knows a resource.
pub(crate) fn configured_id(name: &str) -> &str {
    for runtime in ["-docker-", "-podman-"] {
        if let Some((bundle, _)) = name.split_once(runtime) {
            return bundle;
        }
    }
    base_name(name)
}

impl Resource {
    pub(crate) fn contains(&self, name: &str) -> bool {
        let id = configured_id(name);
        self.primitives.iter().any(|primitive| primitive == id)
    }

    pub(crate) fn promoted_max(&self) -> usize {
        let limit = self.meta.get("promoted-max").or(self.meta.get("master-max"));
        limit.map_or(1, |limit| limit.parse().unwrap())
    }
}

impl Configuration {
    pub(crate) fn read(model: &Model) -> Configuration {
        let mut configuration = Configuration::default();
        let defaults = values(model, &model.rsc_defaults);
        for definition in &model.resources {
            configuration.add_resource(model, definition, &defaults, false);
        }

        for constraint in &model.constraints {
            match constraint {
                Constraint::Order(order) => configuration.add_order(model, order),
                Constraint::Colocation(colocation) => configuration.add_colocation(colocation),
                Constraint::Location(_) | Constraint::Ticket(_) => {}
            }
        }
        configuration.weaken_repeated_orders();

        if model.options.get("placement-strategy").is_some_and(|name| name != "default") {
            for node in &model.nodes {
                let capacity = values(model, &node.utilization);
                configuration.capacities.insert(node.name.to_string(), capacity);
            }
        }
        configuration
    }

    /// The primitive that an executor knows by this name, unless it is implicit or has been removed.
    pub(crate) fn primitive(&self, name: &str) -> Option<&Resource> {
        self.resources.get(configured_id(name))
    }

    fn add_resource(
        &mut self,
        model: &Model,
        definition: &ResourceDef,
        inherited: &Attrs,
        is_in_clone: bool,
    ) -> Resource {
        let kind = definition.kind;
        let is_cloned = is_in_clone || matches!(kind, ResourceKind::Clone | ResourceKind::Bundle);
        let mut meta = values(model, &definition.meta);
        for (name, value) in inherited.iter() {
            meta.set_default(name, value);
        }
        if let Some(bundle) = &definition.bundle
            && bundle.promoted_max > 0
        {
            meta.set("promoted-max", &bundle.promoted_max.to_string());
        }

        let mut members = Vec::new();
        for child in &definition.children {
            members.push(self.add_resource(model, child, &meta, is_cloned));
        }
        let id = definition.id.to_string();
        if kind == ResourceKind::Group {
            self.add_group(&id, &members, &meta);
        }

        let mut primitives: Vec<String> =
            members.into_iter().flat_map(|member| member.primitives).collect();
        if primitives.is_empty() && kind != ResourceKind::Group {
            primitives.push(id.clone());
        }

        let mut utilization = values(model, &definition.utilization);
        // What a bundle's primitive needs is taken from the host of its container.
        if kind == ResourceKind::Bundle
            && let Some(member) = self.resources.get_mut(&primitives[0])
        {
            utilization = std::mem::replace(&mut member.utilization, Attrs::new());
        }

        let needs_fencing = definition.class.as_deref() != Some("stonith")
            && !matches!(meta.get("requires"), Some("nothing" | "quorum"));
        let resource = Resource {
            id: id.clone(),
            needs_fencing,
            primitives,
            is_cloned,
            kind,
            meta,
            utilization,
        };
        self.resources.insert(id, resource.clone());
        resource
    }

    fn add_group(&mut self, id: &str, members: &[Resource], meta: &Attrs) {
        let is_enabled = |name: &str| meta.get(name).and_then(parse_bool).unwrap_or(true);
        for (previous, member) in members.iter().zip(members.iter().skip(1)) {
            if is_enabled("ordered") {
                self.orders.push(Order {
                    id: id.to_owned(),
                    firsts: vec![previous.clone()],
                    first_action: "start".to_owned(),
                    then: member.clone(),
                    then_action: "start".to_owned(),
                    is_mandatory: true,
                    is_symmetrical: true,
                    is_per_node: member.is_cloned,
                });
            }
            if is_enabled("collocated") {
                self.colocations.push(Colocation {
                    id: id.to_owned(),
                    dependent: member.clone(),
                    dependent_role: Role::Started,
                    primary: previous.clone(),
                    primary_role: Role::Started,
                    is_apart: false,
                });
            }
        }
    }

    /// The members of a set, with tags and templates replaced by their resources.
    fn members(&self, model: &Model, set: &ResourceSet) -> Vec<Resource> {
        let mut ids: Vec<Str> = Vec::new();
        for id in &set.members {
            if let Some((_, tagged)) = model.tags.iter().find(|(tag, _)| tag == id) {
                ids.extend_from_slice(tagged);
            } else if model.templates.contains(id) {
                ids.extend(model.template_users(id));
            } else {
                ids.push(id.clone());
            }
        }
        ids.iter().filter_map(|id| self.resources.get(&**id)).cloned().collect()
    }

    fn add_order(&mut self, model: &Model, order: &cib_model::Order) {
        let mut sets = order.sets.clone();
        let then_action = order.then_action.clone().or(order.first_action.clone());
        for (id, action) in [(&order.first, order.first_action.clone()), (&order.then, then_action)]
        {
            if let Some(id) = id {
                sets.push(ResourceSet {
                    action,
                    ..ResourceSet::of(id, vec![id.clone()], Some(false))
                });
            }
        }

        for set in sets.iter().filter(|set| set.sequential != Some(false)) {
            for pair in self.members(model, set).windows(2) {
                self.orders.push(Order::new(order, (&pair[..1], set), (&pair[1], set)));
            }
        }

        for (earlier, later) in sets.iter().zip(sets.iter().skip(1)) {
            let firsts = self.members(model, earlier);
            let alternatives =
                if earlier.require_all == Some(false) { firsts.len().max(1) } else { 1 };
            for then in self.members(model, later) {
                for firsts in firsts.chunks(alternatives) {
                    self.orders.push(Order::new(order, (firsts, earlier), (&then, later)));
                }
            }
        }
    }

    /// Exception: of several orders between the same two actions, only one takes effect.
    fn weaken_repeated_orders(&mut self) {
        let actions = |order: &Order| {
            let firsts: Vec<&String> = order.firsts.iter().map(|first| &first.id).collect();
            format!("{} {firsts:?} {} {}", order.first_action, order.then_action, order.then.id)
        };
        let mut weakest: BTreeMap<String, (bool, bool)> = BTreeMap::new();
        for order in &self.orders {
            let (is_mandatory, is_symmetrical) =
                weakest.entry(actions(order)).or_insert((true, true));
            *is_mandatory &= order.is_mandatory;
            *is_symmetrical &= order.is_symmetrical;
        }
        for order in &mut self.orders {
            (order.is_mandatory, order.is_symmetrical) = weakest[&actions(order)];
        }
    }

    /// Leaves out colocations with sets, tags, bundles or a node attribute.
    fn add_colocation(&mut self, colocation: &cib_model::Colocation) {
        let score = colocation.score.as_deref().and_then(parse_score).unwrap_or(0);
        if score.abs() < INFINITY || colocation.node_attribute.is_some() {
            return;
        }

        let find = |id: &Option<Str>| self.resources.get(id.as_deref()?).cloned();
        let role =
            |role: &Option<Str>| role.as_deref().and_then(Role::parse).unwrap_or(Role::Started);
        let Some(dependent) = find(&colocation.dependent) else { return };
        let Some(primary) = find(&colocation.primary) else { return };
        if dependent.kind == ResourceKind::Bundle || primary.kind == ResourceKind::Bundle {
            return;
        }

        // Exception: an interleaved clone avoids only one instance of another clone.
        if score < 0 && primary.is_cloned && is_true(dependent.meta.get("interleave")) {
            return;
        }
        self.colocations.push(Colocation {
            id: colocation.id.to_string(),
            dependent,
            dependent_role: role(&colocation.dependent_role),
            primary,
            primary_role: role(&colocation.primary_role),
            is_apart: score < 0,
        });
    }
}

impl Order {
    fn new(
        order: &cib_model::Order,
        (firsts, first_set): (&[Resource], &ResourceSet),
        (then, then_set): (&Resource, &ResourceSet),
    ) -> Order {
        let action = |set: &ResourceSet| set.action.as_deref().unwrap_or("start").to_owned();
        let relates_clones = then.kind == ResourceKind::Clone
            && matches!(firsts, [first] if first.kind == ResourceKind::Clone && !first.meta.has("clone-min"));
        let needs_any_instance = order.require_all == Some(false);
        Order {
            id: order.id.to_string(),
            firsts: firsts.to_vec(),
            first_action: action(first_set),
            then: then.clone(),
            then_action: action(then_set),
            is_mandatory: order.kind == OrderKind::Mandatory,
            is_symmetrical: order.kind != OrderKind::Serialize && order.symmetrical != Some(false),
            is_per_node: relates_clones
                && !needs_any_instance
                && is_true(then.meta.get("interleave")),
        }
    }
}

fn values(model: &Model, blocks: &Blocks) -> Attrs {
    let input = RuleInput { now: Some(model.now), ..RuleInput::default() };
    let mut values = Attrs::new();
    blocks.unpack(&input, &mut values, &mut NextChange::default());
    values
}
