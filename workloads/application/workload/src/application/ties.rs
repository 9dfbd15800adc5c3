//! Keeps applications together when the one through which they were tied is removed.
//!
//! A deployment ties its application to one that was deployed earlier, so several may follow the same one.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::INFINITY;
use cib_model::container::NETWORKS;
use cib_xml::{Doc, Node, NodeId};

use super::{CONSTRAINT_PREFIX, Definition, Service, names, storage_tie_prefix, storage_ties};

/// A colocation that leads to a resource which will no longer hold its followers together.
struct Tie {
    element: NodeId,
    /// The application that the constraint belongs to.
    application: String,
    follower: String,
}

/// Call before these services of an application are deleted.
pub fn hand_over(cib: &mut Doc, application: &str, removed: &[&Service]) {
    let mut others = BTreeMap::new();
    for name in names(cib).into_iter().filter(|name| name != application) {
        let definition = Definition::of(cib, &name, &[]);
        others.insert(name, definition);
    }

    hand_over_services(cib, &others, removed);

    let own = Definition::of(cib, application, &[]);
    let is_kept = |service: &&Service| removed.iter().all(|one| one.id != service.id);
    let kept = own.services.iter().filter(is_kept);
    let kept = kept.chain(others.values().flat_map(|other| &other.services));
    let still_used = BTreeSet::from_iter(kept.flat_map(storage_of));
    for storage in BTreeSet::from_iter(removed.iter().copied().flat_map(storage_of)) {
        if !still_used.contains(&storage) {
            hand_over_storage(cib, &others, &storage);
        }
    }
}

/// The resources that a service must run with.
fn storage_of(service: &Service) -> impl Iterator<Item = String> + use<> {
    service.colocations().into_iter().filter(|(_, score)| *score >= INFINITY).map(|(id, _)| id)
}

/// The services that it prefers to run with.
fn leaders_of(service: &Service) -> impl Iterator<Item = String> + use<> {
    let all = service.colocations().into_iter();
    all.filter(|(_, score)| (1..INFINITY).contains(score)).map(|(id, _)| id)
}

fn networks_of(definition: &Definition) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for json in definition.services.iter().filter_map(|service| service.parameter(NETWORKS)) {
        let networks: Vec<serde_json::Value> = serde_json::from_str(&json).unwrap_or_default();
        all.extend(networks.iter().filter_map(|one| Some(one["name"].as_str()?.to_owned())));
    }
    all
}

fn colocation_id(follower: &str, leader: &str) -> String {
    format!("{CONSTRAINT_PREFIX}{follower}.with.{leader}")
}

/// Each follower gets the first leader or earlier follower whose application shares a network with its own.
fn hand_over_services(cib: &mut Doc, others: &BTreeMap<String, Definition>, removed: &[&Service]) {
    let leaders = BTreeSet::from_iter(removed.iter().copied().flat_map(leaders_of));
    let mut heirs = Vec::new();
    let mut ties = Vec::new();
    for (application, definition) in others {
        for service in &definition.services {
            if leaders.contains(&service.id) {
                heirs.push((application.clone(), service.id.clone()));
            }

            let lost = leaders_of(service).find(|id| removed.iter().any(|one| one.id == *id));
            let element = lost.and_then(|id| cib.root().find_id(&colocation_id(&service.id, &id)));
            ties.extend(element.map(|element| Tie {
                element: element.id(),
                application: application.clone(),
                follower: service.id.clone(),
            }));
        }
    }

    for Tie { element, application, follower } in ties {
        let networks = networks_of(&others[&application]);
        let heir = heirs.iter().find(|(other, _)| {
            *other != application && !networks_of(&others[other]).is_disjoint(&networks)
        });
        if let Some((_, heir)) = heir
            && cib.root().find_id(&colocation_id(&follower, heir)).is_none()
        {
            cib.set_attr(element, "id", &colocation_id(&follower, heir));
            cib.set_attr(element, "with-rsc", heir);
        }
        heirs.push((application, follower));
    }
}

/// The storage that has followed unused storage follows the leader of that, or else the first of its own kind.
fn hand_over_storage(cib: &mut Doc, others: &BTreeMap<String, Definition>, unused: &str) {
    let mut heir = None;
    let mut ties = Vec::new();
    for (owner, element) in storage_ties(cib) {
        let Some(follower) = follower_of(owner, element) else { continue };
        let leader = element.attr("with-rsc").unwrap_or_default();
        if follower == unused {
            heir = Some(leader.to_owned());
        } else if leader == unused && others.values().any(|other| other.get(owner).is_some()) {
            ties.push((element.id(), follower.to_owned()));
        }
    }

    for (element, follower) in ties {
        match &heir {
            Some(heir) => cib.set_attr(element, "with-rsc", heir),
            None => {
                cib.detach(element);
                heir = Some(follower);
            }
        }
    }
}

/// The storage that one of the [`storage_ties`] places. For a volume, the constraint itself names its DRBD resource.
pub fn follower_of<'a>(owner: &str, tie: Node<'a>) -> Option<&'a str> {
    tie.attr("id")?.strip_prefix(&storage_tie_prefix(owner))
}
