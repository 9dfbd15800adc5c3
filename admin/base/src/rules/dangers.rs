//! Configurations that work until a failure or a change, and then lose data or run a resource twice. What makes an
//! agent dangerous is data in [`cib_model::known_agents`].

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::ToSocketAddrs;

use cib_model::known_agents::{self, AgentKind, Circumstance, Danger, Fix};
use cib_model::{
    Constraint, INFINITY, Model, NoQuorumPolicy, ResourceDef, ResourceKind, ResourceSet, Role, Str,
    parse_score,
};
use cib_xml::Doc;
use common_text::command;
use crm_service::{Class, Remedy};

use super::orders::Orders;
use super::resources::{Resource, Resources, leaves};
use super::{Finding, Input, Surroundings, Unasked};

fn kind(def: &ResourceDef) -> AgentKind {
    known_agents::of(def).kind
}

fn is_address(def: &ResourceDef) -> bool {
    matches!(kind(def), AgentKind::Address(_))
}

/// A parameter that a resource leaves at a dangerous default.
pub struct SafeValue {
    pub resource: String,
    pub parameter: &'static str,
    pub value: &'static str,
    /// What happens without it.
    pub effect: &'static str,
}

/// The safe values that the resources lack. Where an agent's default depends on the host, this one counts.
pub fn missing_safe_values(cib: &Doc) -> Vec<SafeValue> {
    // Few configurations have such an agent, and the others need no model.
    let mut agents = super::configuration(cib)
        .filter(|element| matches!(element.name(), "primitive" | "template"))
        .map(known_agents::of_element);
    if !agents.any(|agent| agent.dangers.iter().any(|danger| danger.safe_value().is_some())) {
        return Vec::new();
    }

    let surroundings = Surroundings { host: Some("/".into()), ..Surroundings::default() };
    let input = Input::new(cib, &Unasked, &surroundings);
    let mut missing = Vec::new();
    for resource in Resources::of(input.model()).primitives() {
        for danger in dangers_of(resource, &input) {
            if let Some((parameter, value)) = danger.safe_value()
                && resource.parameter(parameter).is_none()
            {
                let resource = resource.def.id.to_string();
                missing.push(SafeValue { resource, parameter, value, effect: danger.effect });
            }
        }
    }
    missing
}

/// The dangers that nobody has asked for.
pub(super) fn in_defaults(input: &Input<'_>) -> Vec<Finding> {
    findings(input, |danger, resource| !is_chosen(danger, resource))
}

/// The dangers of values that the user has given.
pub(super) fn in_parameters(input: &Input<'_>) -> Vec<Finding> {
    findings(input, is_chosen)
}

fn is_chosen(danger: &Danger, resource: &Resource<'_>) -> bool {
    match danger.safe_value() {
        Some((parameter, _)) => resource.parameter(parameter).is_some(),
        None => !danger.is_default(),
    }
}

fn findings(input: &Input<'_>, is_wanted: fn(&Danger, &Resource<'_>) -> bool) -> Vec<Finding> {
    let mut found = Vec::new();
    for resource in Resources::of(input.model()).primitives() {
        for danger in dangers_of(resource, input).filter(|danger| is_wanted(danger, resource)) {
            let finding = Finding::new(Class::Unsafe, danger.effect);
            let finding = finding.with_remedy(remedy(&danger.fix, resource));
            found.push(finding.in_resource(&resource.def.id));
        }
    }
    found
}

fn dangers_of(resource: &Resource<'_>, input: &Input<'_>) -> impl Iterator<Item = &'static Danger> {
    let possible = known_agents::of(resource.def).dangers.iter();
    possible.filter(|danger| {
        danger.conditions.iter().all(|condition| holds(condition, resource, input))
    })
}

fn holds(condition: &Circumstance, resource: &Resource<'_>, input: &Input<'_>) -> bool {
    let has = |parameter: &str, wanted: &[&str]| {
        let mut words = resource.parameter(parameter).unwrap_or_default().split([',', ':', ' ']);
        words.any(|word| wanted.iter().any(|wanted| word.eq_ignore_ascii_case(wanted)))
    };
    match *condition {
        Circumstance::Has(parameter, words) => has(parameter, words),
        Circumstance::Lacks(parameter, words) => !has(parameter, words),
        Circumstance::Unset(parameter) => resource.parameter(parameter).is_none_or(str::is_empty),
        Circumstance::Selects { parameter, value, program } => {
            match resource.parameter(parameter) {
                Some(given) => given == value,
                None => {
                    input.surroundings.host.as_ref().is_none_or(|root| root.join(program).exists())
                }
            }
        }
        Circumstance::Cloned(wanted) => resource.is_cloned() == wanted,
        Circumstance::NodeNamesUnresolved => {
            let mut names = cib_model::node_names(input.cib.root()).map(|(_, name)| name);
            input.surroundings.host.is_some()
                && names.any(|name| (name, 0).to_socket_addrs().is_err())
        }
        Circumstance::StopsWithoutQuorum => matches!(
            input.model().options.no_quorum_policy(),
            NoQuorumPolicy::Stop | NoQuorumPolicy::Demote
        ),
    }
}

fn remedy(fix: &Fix, Resource { def, top, .. }: &Resource<'_>) -> Remedy {
    let update = |setting: &str| command!("systole resource update {} {}", def.id, setting).into();
    match *fix {
        Fix::Set(setting) => {
            Remedy::run("run", update(setting)).followed_by(", which may restart it")
        }
        Fix::SetWhileStopped(setting) => {
            let lead = format!("set {setting} while {} is stopped: run", top.id);
            Remedy::run(&lead, command!("systole resource disable {} --wait", top.id).into())
                .then(",", update(setting))
                .then(" and", command!("systole resource enable {}", top.id).into())
        }
        Fix::SetOption(setting) => {
            Remedy::run("run", command!("systole property set {}", setting).into())
        }
        Fix::Repair(text) => Remedy::repair(text),
    }
}

/// Exports and logical units that clients can reach before they have started, and after they have stopped.
pub(super) fn exports_after_addresses(input: &Input<'_>) -> Vec<Finding> {
    let resources = Resources::of(input.model());
    let orders = LazyCell::new(|| Orders::all(input.cib));
    let partners = LazyCell::new(|| partners(input.model(), &resources));
    let is_unblock = |id: &str| {
        resources.get(id).is_some_and(|resource| {
            kind(resource.def) == AgentKind::PortBlock
                && resource.parameter("action") == Some("unblock")
        })
    };

    let mut found = Vec::new();
    for export in resources.primitives().filter(|resource| kind(resource.def) == AgentKind::Export)
    {
        let later = orders.after_start_of(&export.def.id);
        if later.iter().any(|(id, _)| is_unblock(id)) {
            continue;
        }

        let own_top = &*export.top.id;
        let with_own = partners.iter().filter(|tops| tops.contains(own_top));
        let tops = BTreeSet::from_iter(with_own.flatten().copied().chain([own_top]));
        for top in tops.into_iter().filter_map(|id| resources.get(id)) {
            // Each site's manager of tickets has an address that no client uses.
            let parts = leaves(top.def);
            if parts.iter().any(|def| kind(def) == AgentKind::TicketManager) {
                continue;
            }

            for address in parts.into_iter().filter(|def| is_address(def)) {
                if !later.contains(&(&*address.id, "start")) {
                    found.push(export_after(export, address, top.def, &orders));
                }
            }
        }
    }
    found
}

/// Sets of top-level resources that serve together: those of a mandatory colocation, and those of an order that
/// has a resource with nothing but addresses.
fn partners<'a>(model: &'a Model, resources: &Resources<'a>) -> Vec<BTreeSet<&'a str>> {
    let tops = |sides: [&Option<Str>; 2], sets: &[ResourceSet]| -> BTreeSet<&'a str> {
        let names = sides.into_iter().flatten().chain(sets.iter().flat_map(|set| &set.members));
        let ids = names.flat_map(|name| resources.expand(name));
        ids.filter_map(|id| Some(&*resources.get(&id)?.top.id)).collect()
    };
    let has_only_addresses = |id: &&str| {
        resources.get(id).is_some_and(|top| leaves(top.def).into_iter().all(is_address))
    };

    let mut found = Vec::new();
    for constraint in &model.constraints {
        match constraint {
            Constraint::Colocation(colocation) => {
                let score =
                    colocation.score.as_ref().or_else(|| colocation.sets.first()?.score.as_ref());
                if score.and_then(|text| parse_score(text)).is_some_and(|score| score >= INFINITY) {
                    found
                        .push(tops([&colocation.dependent, &colocation.primary], &colocation.sets));
                }
            }
            Constraint::Order(order) => {
                let tops = tops([&order.first, &order.then], &order.sets);
                if tops.iter().any(has_only_addresses) {
                    found.push(tops);
                }
            }
            Constraint::Location(_) | Constraint::Ticket(_) => {}
        }
    }
    found
}

fn export_after<'a>(
    export: &Resource<'_>,
    address: &'a ResourceDef,
    top_of_address: &ResourceDef,
    orders: &Orders<'a>,
) -> Finding {
    let id = &export.def.id;
    let is_reversed = orders.after_start_of(&address.id).contains(&(&**id, "start"));
    let is_in_same_group =
        top_of_address.id == export.top.id && export.top.kind == ResourceKind::Group;

    let remedy = if !is_reversed {
        Remedy::run("run", command!("systole constraint order {} then {}", id, address.id).into())
    } else if is_in_same_group {
        let append = command!("systole resource group {} {}", export.top.id, address.id);
        Remedy::run("to start the address last, run", append.into())
    } else {
        Remedy::repair("reverse their order, so that the address starts last")
    };
    let relation = if is_reversed { "starts after" } else { "is not ordered before" };
    let what = format!(
        "it {relation} its address {}, so clients reach the server without it at each switchover, and their \
         I/O fails",
        address.id
    );
    Finding::new(Class::Unsafe, what).with_remedy(remedy).in_resource(id)
}

/// Resources that keep running when the daemon that would revoke their expired ticket is stopped.
pub(super) fn tickets_without_order(input: &Input<'_>) -> Vec<Finding> {
    let model = input.model();
    let resources = Resources::of(model);
    let managers = Vec::from_iter(
        resources.primitives().filter(|one| kind(one.def) == AgentKind::TicketManager),
    );
    let Some(manager) = managers.first() else { return Vec::new() };

    let orders = Orders::symmetrical(input.cib);
    let guarded =
        BTreeSet::from_iter(managers.iter().flat_map(|one| orders.after_start_of(&one.def.id)));

    let mut found = Vec::new();
    for constraint in &model.constraints {
        // With this policy, the resource is meant to keep running without its ticket.
        let Constraint::Ticket(ticket) = constraint else { continue };
        if ticket.loss_policy.as_deref() == Some("freeze") {
            continue;
        }

        let in_sets =
            ticket.sets.iter().flat_map(|set| set.members.iter().map(|name| (name, &set.role)));
        for (name, role) in ticket.rsc.iter().map(|name| (name, &ticket.role)).chain(in_sets) {
            let is_promoted = role.as_deref().and_then(Role::parse) == Some(Role::Promoted);
            let is_guarded = |def: &ResourceDef| {
                guarded.contains(&(&*def.id, "start"))
                    || (is_promoted && guarded.contains(&(&*def.id, "promote")))
            };

            for id in resources.expand(name) {
                if resources
                    .get(&id)
                    .is_some_and(|one| !leaves(one.def).into_iter().all(is_guarded))
                {
                    let ticket = ticket.ticket.as_deref().unwrap_or_default();
                    found.push(without_order(&id, ticket, &manager.top.id, is_promoted));
                }
            }
        }
    }
    found
}

fn without_order(id: &str, ticket: &str, manager: &str, is_promoted: bool) -> Finding {
    let what = format!(
        "it needs the ticket {ticket}, but has no mandatory order after {manager}, so it runs at two sites if \
         booth stops here"
    );
    let mut order = command!("systole constraint order {} then {}", manager, id);
    if is_promoted {
        order = order.with(["--then-action", "promote"]);
    }
    Finding::new(Class::Unsafe, what).with_remedy(Remedy::run("run", order.into())).in_resource(id)
}
