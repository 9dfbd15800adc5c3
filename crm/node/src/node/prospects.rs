//! Tells the forecast what this node would go by if others were lost now.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::prospects::{Prospects, Throttle, Voting};
use crm_controller::WatchdogOf;
use membership_base::Instant;

use super::Node;

impl Node {
    /// Sets the first value of [`crate::Input::Voting`].
    #[must_use]
    pub fn with_voting(mut self, voting: Voting) -> Node {
        self.voting = Some(voting);
        self
    }

    /// This looks at every device for every pair of nodes, so it is not part of [`Node::facts`].
    pub fn prospects(&self, now: Instant) -> Prospects {
        let options = cib_model::cluster_options(self.cib().root(), self.local_time(now));
        let at_least = options.watchdog_timeout().unwrap_or_default();

        let mut promises: BTreeMap<&str, Duration> = BTreeMap::new();
        for (node, name) in &self.setup.nodes {
            if let WatchdogOf::Armed(within) = self.controller.watchdog(*node) {
                promises.insert(name, within);
            }
        }
        let watchdog_wait =
            |node: &str| at_least.max(promises.get(node).copied().unwrap_or_default());

        let fences = self.fencer.prospects(watchdog_wait);

        let mut throttle =
            Throttle { counts_for: self.controller.counts_as_busy_for(), ..Throttle::default() };
        for node in fences.keys() {
            if let Some(limit) = self.controller.action_limit(node) {
                throttle.limits.insert(node.clone(), u32::try_from(limit).unwrap_or(u32::MAX));
            }
        }

        Prospects {
            grace_period: self.controller.grace_period(),
            is_protected_by_fencing: self.controller.is_protected_by_fencing(),
            turn: self.controller.turn(),
            with_watchdog: promises.keys().map(|name| (*name).to_owned()).collect(),
            without_disks: self.fencer.members_without_disks(),
            fences,
            throttle,
            rechecked_devices: self.fencer.rechecked_devices(now),
        }
    }
}
