//! Per-user fair queue for queries.
//!
//! Queries can be slow, so they run on a bounded number of separate threads. Root and the cluster user have
//! dedicated threads. All other users are served round-robin, so a user with many queries delays no other
//! user.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::peer::is_trusted;

/// Number of query threads for root and the cluster user. All other users share the same number.
const RUNNING_MAX: usize = 2;
/// Maximum number of in-flight requests per unprivileged user, from dequeue to reply. Changes are broadcast
/// in that time, so this also limits the user's load on other members.
const IN_FLIGHT_MAX: usize = 4;
/// Maximum number of queued requests per unprivileged user.
const WAITING_MAX: usize = 16;

/// The queued and running queries, by client id.
pub(crate) struct FairQueue<Q> {
    trusted: UserQueue<Q>,
    others: UserQueue<Q>,
}

struct UserQueue<Q> {
    /// Users in round-robin order, each with at least one query.
    waiting: VecDeque<(String, VecDeque<(u64, Q)>)>,
    /// Queries that occupy a thread.
    running: BTreeSet<u64>,
    /// In-flight queries, each with its user.
    in_flight: BTreeMap<u64, String>,
}

impl<Q> Default for FairQueue<Q> {
    fn default() -> FairQueue<Q> {
        let new = || UserQueue { waiting: [].into(), running: [].into(), in_flight: [].into() };
        FairQueue { trusted: new(), others: new() }
    }
}

impl<Q> FairQueue<Q> {
    /// Queues a query.
    ///
    /// # Errors
    /// If the user's queue is full.
    pub(crate) fn add(&mut self, user: &str, id: u64, query: Q) -> Result<(), String> {
        let trusted = is_trusted(user);
        let queue = if trusted { &mut self.trusted } else { &mut self.others };
        match queue.waiting.iter_mut().find(|(waiting, _)| waiting == user) {
            Some((_, own)) if !trusted && own.len() >= WAITING_MAX => {
                return Err(format!(
                    "{WAITING_MAX} requests of user {user} are already queued: try again when some have \
                     completed"
                ));
            }
            Some((_, own)) => own.push_back((id, query)),
            None => queue.waiting.push_back((user.to_owned(), [(id, query)].into())),
        }
        Ok(())
    }

    /// Dequeues the next query, if there is one and a thread is free.
    pub(crate) fn next(&mut self) -> Option<(u64, Q)> {
        self.trusted.next(usize::MAX).or_else(|| self.others.next(IN_FLIGHT_MAX))
    }

    /// Releases the thread of a query.
    pub(crate) fn answered(&mut self, id: u64) {
        self.trusted.running.remove(&id);
        self.others.running.remove(&id);
    }

    /// Records that the reply has been sent.
    pub(crate) fn replied(&mut self, id: u64) {
        self.trusted.in_flight.remove(&id);
        self.others.in_flight.remove(&id);
    }
}

impl<Q> UserQueue<Q> {
    fn next(&mut self, in_flight_max: usize) -> Option<(u64, Q)> {
        if self.running.len() >= RUNNING_MAX {
            return None;
        }
        let may = |user: &String| {
            self.in_flight.values().filter(|of| *of == user).count() < in_flight_max
        };
        let at = self.waiting.iter().position(|(user, _)| may(user))?;
        let (user, mut own) = self.waiting.remove(at)?;
        let (id, query) = own.pop_front()?;
        if !own.is_empty() {
            self.waiting.push_back((user.clone(), own));
        }
        self.running.insert(id);
        self.in_flight.insert(id, user);
        Some((id, query))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the users in the order in which their queries are served.
    fn order(queue: &mut FairQueue<&'static str>) -> Vec<&'static str> {
        let next = || {
            let (id, user) = queue.next()?;
            queue.answered(id);
            queue.replied(id);
            Some(user)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn users_are_served_round_robin() {
        let mut queue = FairQueue::default();
        for id in 0..3 {
            queue.add("ann", id, "ann").unwrap();
        }
        queue.add("bob", 10, "bob").unwrap();
        queue.add("root", 11, "root").unwrap();
        assert_eq!(order(&mut queue), ["root", "ann", "bob", "ann", "ann"]);
    }

    #[test]
    fn queue_limit_is_per_user() {
        let mut queue = FairQueue::default();
        let taken = (0..1000).take_while(|id| queue.add("ann", *id, ()).is_ok()).count();
        assert_eq!(taken, WAITING_MAX);
        assert!(queue.add("ann", 1000, ()).unwrap_err().contains("try again"));
        assert!(queue.add("bob", 1001, ()).is_ok());
        assert!((2000..3000).all(|id| queue.add("root", id, ()).is_ok()));
    }

    #[test]
    fn hung_queries_do_not_block_root_or_the_cluster_user() {
        let mut queue = FairQueue::default();
        for id in 0..10 {
            queue.add("ann", id, "ann").unwrap();
        }
        let begun = std::iter::from_fn(|| queue.next()).count();
        assert_eq!(begun, RUNNING_MAX);
        queue.add("hacluster", 20, "hacluster").unwrap();
        queue.add("root", 21, "root").unwrap();
        assert_eq!(order(&mut queue), ["hacluster", "root"]);
    }

    #[test]
    fn in_flight_limit_delays_only_that_user() {
        let mut queue = FairQueue::default();
        for id in 0..10 {
            queue.add("ann", id, "ann").unwrap();
        }
        let tried = std::iter::from_fn(|| {
            let (id, _) = queue.next()?;
            queue.answered(id);
            Some(id)
        });
        assert_eq!(tried.count(), IN_FLIGHT_MAX);
        queue.add("bob", 20, "bob").unwrap();
        assert_eq!(order(&mut queue), ["bob"]);
        queue.replied(0);
        assert_eq!(queue.next(), Some((4, "ann")));
    }
}
