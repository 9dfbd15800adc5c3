//! The picture of what runs where: one card for each node, with its services.

use std::cmp::Reverse;

use admin_ops::state::status::{Node, Note, Resource, ResourceState};
use cib_model::ResourceKind;
use crm_fencer::Ready;
use crm_scheduler::overview::{NodeView, Overview};

use super::rows::failure_on;
use crate::pages::severity::Severity;
use crate::pages::state::State;

/// Maximum services on a card. The node's page lists all of them.
const SERVICES_MAX: usize = 10;

pub(super) struct Card {
    pub(super) name: String,
    /// The heading that the first card of each site has.
    pub(super) site: Option<String>,
    pub(super) tone: Severity,
    pub(super) state: String,
    pub(super) is_dc: bool,
    pub(super) services: Vec<Service>,
    /// Number of services that are not shown.
    pub(super) further: usize,
    /// Fence readiness and links.
    pub(super) facts: Vec<(Severity, String)>,
}

/// The part of a top-level resource that is on one node.
pub(super) struct Service {
    pub(super) id: String,
    pub(super) tone: Severity,
    pub(super) label: String,
}

/// The node with this name, if it is a container of a bundle.
pub(super) fn container<'a>(view: &'a Overview, name: &str) -> Option<&'a NodeView> {
    let node = view.nodes.iter().find(|node| node.launcher.is_some() && *node.name == *name)?;
    let above = view.resources[node.launcher?].parent?;
    (view.resources[above].def.kind == ResourceKind::Bundle).then_some(node)
}

pub(super) fn cards(state: &State) -> Vec<Card> {
    let card = |node: &Node| {
        let all = state.status.resources.iter().filter(|top| !top.is_fence_device());
        let mut services: Vec<Service> =
            all.filter_map(|top| service(state, top, &node.name)).collect();
        let further = services.len().saturating_sub(SERVICES_MAX);
        if further > 0 {
            services.sort_by_key(|service| Reverse(service.tone));
            services.truncate(SERVICES_MAX);
        }
        Card {
            name: node.name.clone(),
            site: None,
            tone: Severity::of_node(&node.state),
            state: node.state.to_string(),
            is_dc: node.dc,
            services,
            further,
            facts: facts(state, node),
        }
    };

    let mut cards = Vec::new();
    for group in state.status.nodes.chunk_by(|one, next| one.site == next.site) {
        let site = match &group[0].site {
            Some(site) => Some(format!("Site {site}")),
            None => (!cards.is_empty()).then(|| "No site".to_owned()),
        };
        cards.push(Card { site, ..card(&group[0]) });
        cards.extend(group[1..].iter().map(card));
    }
    cards
}

fn service(state: &State, top: &Resource, node: &str) -> Option<Service> {
    let is_here = |name: &String| {
        let host = container(&state.view, name).and_then(|container| container.host);
        host.map_or(&**name, |host| &state.view.nodes[host].name) == node
    };
    let mut here = top.leaves();
    here.retain(|leaf| leaf.nodes.iter().any(is_here));
    let Some(worst) =
        here.iter().max_by_key(|leaf| (state.tone(leaf), leaf.state != ResourceState::Started))
    else {
        top.instances.as_ref()?.missing_on.iter().find(|missing| *missing == node)?;
        let (tone, label) = match failure_on(state, top, node) {
            Some(_) => (Severity::Bad, "failed"),
            None => (Severity::Warning, "not running"),
        };
        return Some(Service { id: top.id.clone(), tone, label: label.to_owned() });
    };
    let (tone, label) = match state.tone(worst) {
        Severity::Good if top.instances.is_none() && state.tone(top) == Severity::Bad => {
            (Severity::Bad, "partly running".to_owned())
        }
        tone if tone >= Severity::Warning => match worst.notes.first() {
            Some(Note::Blocked) => (tone, "blocked".to_owned()),
            Some(Note::Other(_)) | None => (tone, "degraded".to_owned()),
            Some(note) => (tone, note.to_string()),
        },
        tone if worst.state == ResourceState::Started => (tone, String::new()),
        tone => (tone, worst.state.to_string()),
    };
    Some(Service { id: top.id.clone(), tone, label: label.to_lowercase() })
}

fn facts(state: &State, node: &Node) -> Vec<(Severity, String)> {
    let (tone, fencing) = match node.fence_ready {
        Some(Ready::Yes) => (Severity::Good, "Fencing ready"),
        Some(Ready::Reduced) => (Severity::Warning, "Fencing partly ready"),
        Some(Ready::No) => (Severity::Bad, "Cannot be fenced"),
        Some(Ready::Unknown) => (Severity::Busy, "Checking fencing"),
        None => (Severity::Off, "Fencing not checked"),
    };
    let links = state.links(&node.name).map(|links| match links {
        (1, 1) => (Severity::Good, "Link up".to_owned()),
        (0, _) => (Severity::Bad, "Unreachable".to_owned()),
        (up, all) if up == all => (Severity::Good, format!("{all} links up")),
        (up, all) => (Severity::Warning, format!("{up} of {all} links up")),
    });
    [(tone, fencing.to_owned())].into_iter().chain(links).collect()
}
