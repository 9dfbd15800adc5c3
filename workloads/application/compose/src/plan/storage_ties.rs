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

/// `sets` has the set of each of the `services`, and then of each service of the other applications.
pub(crate) fn add(
    project: &Project<'_>,
    services: &mut [Service],
    sets: &[usize],
    source: &mut Source,
) {
    let (own_sets, other_sets) = sets.split_at(services.len());
    let (earlier, mut followed) = existing_ties(project);

    for set in BTreeSet::from_iter(other_sets) {
        let own = Vec::from_iter((0..services.len()).filter(|at| own_sets[*at] == *set));
        let owners = own.iter().filter(|at| services[**at].ending != Ending::Job);
        let Some(owner) = owners.min_by_key(|at| &services[**at].id) else { continue };

        let others = project.others.iter().zip(other_sets).filter(|(_, of)| *of == set);
        let of_others = heads(project, &followed, others.map(|(other, _)| other));
        let of_own = heads(project, &followed, own.iter().map(|at| &services[*at]));

        // The applications that run already stay where they are.
        let kept = of_others.iter().find(|id| earlier.values().any(|leader| leader == *id));
        let Some(leader) = kept.or(of_others.first()) else { continue };
        for follower in of_own.union(&of_others).filter(|id| *id != leader) {
            if earlier.get(follower) != Some(leader) {
                source.changes.push(format!(
                    "keep {follower} on the node of {leader}, because their services share a network; if it is \
                     elsewhere, it moves with its services"
                ));
            }
            followed.insert(follower.clone(), leader.clone());
            services[*owner].storage_ties.push((follower.clone(), leader.clone()));
        }
    }
}

/// What each storage resource follows.
type Ties = BTreeMap<String, String>;

/// The ties of this application, and those of the others.
fn existing_ties(project: &Project<'_>) -> (Ties, Ties) {
    let mut own = Ties::new();
    let mut others = Ties::new();
    for (owner, tie) in storage_ties(project.cluster.cib) {
        let follower = ties::follower_of(owner, tie);
        let Some((follower, leader)) = follower.zip(tie.attr("with-rsc")) else { continue };

        let ties = if project.previous.get(owner).is_some() { &mut own } else { &mut others };
        ties.insert(follower.to_owned(), leader.to_owned());
    }
    (own, others)
}

/// The resources that decide the node of these services' storage. A clone is on all nodes anyway.
fn heads<'a>(
    project: &Project<'_>,
    followed: &Ties,
    services: impl Iterator<Item = &'a Service>,
) -> BTreeSet<String> {
    let mut heads = BTreeSet::new();
    for id in services.flat_map(|service| &service.storage) {
        if project.resource(id).is_none_or(|resource| enclosing_clone(resource).is_some()) {
            continue;
        }

        let first = volume_workload::resources::leader(project.cluster.cib, id);
        let chain = std::iter::successors(Some(first), |id| followed.get(*id).map(String::as_str));
        // An operator could close a cycle.
        heads.extend(chain.take(followed.len() + 1).last().map(str::to_owned));
    }
    heads
}
