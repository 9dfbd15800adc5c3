//! Keeps the storage of applications that share a network on one node. Their services cannot follow each other,
//! because each must stay with its data.
//!
//! A deployment changes only its own constraints, so the application that is deployed later brings the ties.
//! Storage that follows other storage already gets no further tie, which could close a cycle.

use std::collections::{BTreeMap, BTreeSet};

use application_workload::application::{storage_ties, ties};

use super::locations::enclosing_clone;
use crate::model::project::Project;
use crate::model::service::{Ending, Service};
use crate::output::Source;

/// The id of the storage resource that each one follows.
type Ties = BTreeMap<String, String>;

/// Services that must run on one node, because they share networks.
#[derive(Default)]
struct Neighbourhood<'a> {
    /// The positions of this application's services among all of them.
    own_positions: Vec<usize>,
    /// The services of the other applications.
    foreign: Vec<&'a Service>,
}

/// Gives services the ties of their storage. `sets` has a number for each of the `services`, and then for each service of
/// the other applications. Those with the same number must run on one node.
pub(crate) fn add(
    project: &Project<'_>,
    services: &mut [Service],
    sets: &[usize],
    source: &mut Source,
) {
    // This deployment replaces the ties that the application has so far, so only the others count as given.
    let ExistingTies { own: replaced_ties, foreign: mut ties } = ExistingTies::of(project);

    for neighbourhood in neighbourhoods(project, services.len(), sets) {
        let Some(owner) = neighbourhood.owner_of_ties(services) else { continue };

        let own_services = neighbourhood.own_positions.iter().map(|position| &services[*position]);
        let own_storage = deciding_storage(project, &ties, own_services);
        let foreign_storage = deciding_storage(project, &ties, neighbourhood.foreign);
        let Some(leader) = choose_leader(&foreign_storage, &replaced_ties) else { continue };

        for follower in own_storage.union(&foreign_storage) {
            if follower == leader {
                continue;
            }
            if replaced_ties.get(follower) != Some(leader) {
                source.changes.push(format!(
                    "keep {follower} on the node of {leader}, because their services share a network; if it is \
                     elsewhere, it moves with its services"
                ));
            }
            ties.insert(follower.clone(), leader.clone());
            services[owner].storage_ties.push((follower.clone(), leader.clone()));
        }
    }
}

/// Groups the services by their numbers in `sets`, whose first `own_count` are those of this application.
fn neighbourhoods<'a>(
    project: &'a Project<'_>,
    own_count: usize,
    sets: &[usize],
) -> Vec<Neighbourhood<'a>> {
    let (own_sets, foreign_sets) = sets.split_at(own_count);

    let mut by_set: BTreeMap<usize, Neighbourhood<'a>> = BTreeMap::new();
    for (position, set) in own_sets.iter().enumerate() {
        by_set.entry(*set).or_default().own_positions.push(position);
    }
    for (service, set) in project.others.iter().zip(foreign_sets) {
        by_set.entry(*set).or_default().foreign.push(service);
    }
    by_set.into_values().collect()
}

impl Neighbourhood<'_> {
    /// The position of the service among whose constraints the ties are written. Each deployment chooses the same one.
    fn owner_of_ties(&self, services: &[Service]) -> Option<usize> {
        let positions = self.own_positions.iter().copied();
        let lasting = positions.filter(|position| services[*position].ending != Ending::Job);
        lasting.min_by_key(|position| &services[*position].id)
    }
}

/// The storage that the rest follows. It is another application's, because those run already and stay where they are.
/// One that this application has followed so far is preferred, so that nothing moves.
fn choose_leader<'a>(
    foreign_storage: &'a BTreeSet<String>,
    replaced_ties: &Ties,
) -> Option<&'a String> {
    let has_led = |id: &&String| replaced_ties.values().any(|leader| leader == *id);
    foreign_storage.iter().find(has_led).or(foreign_storage.first())
}

/// The ties in the cluster, by the application that has brought them.
#[derive(Default)]
struct ExistingTies {
    own: Ties,
    foreign: Ties,
}

impl ExistingTies {
    fn of(project: &Project<'_>) -> ExistingTies {
        let mut existing = ExistingTies::default();
        for (owner, constraint) in storage_ties(project.cluster.cib) {
            let Some(follower) = ties::follower_of(owner, constraint) else { continue };
            let Some(leader) = constraint.attr("with-rsc") else { continue };

            let is_own = project.previous.get(owner).is_some();
            let ties = if is_own { &mut existing.own } else { &mut existing.foreign };
            ties.insert(follower.to_owned(), leader.to_owned());
        }
        existing
    }
}

/// The resources that decide the node of these services' storage, because they follow no other.
fn deciding_storage<'a>(
    project: &Project<'_>,
    ties: &Ties,
    services: impl IntoIterator<Item = &'a Service>,
) -> BTreeSet<String> {
    let mut deciding = BTreeSet::new();
    for id in services.into_iter().flat_map(|service| &service.storage) {
        let Some(resource) = project.resource(id) else { continue };
        // A clone is on all nodes anyway.
        if enclosing_clone(resource).is_some() {
            continue;
        }

        // The replicated volumes of one application follow one of them.
        let first_volume = volume_workload::resources::leader(project.cluster.cib, id);
        deciding.insert(last_leader(ties, first_volume).to_owned());
    }
    deciding
}

/// Follows the ties from a resource to their end. The steps are limited, because an operator could close a cycle.
fn last_leader<'a>(ties: &'a Ties, mut id: &'a str) -> &'a str {
    for _ in 0..ties.len() {
        let Some(leader) = ties.get(id) else { break };
        id = leader;
    }
    id
}
