//! Simulated releases of the daemon, including features of future ones.

use crm_node::Input;
use membership_base::{Guarantee, NodeId, PROTOCOL, Versions, View};

use super::{Report, Scenario, What, World};

/// The first protocol version that this release does not support.
const NEXT: u8 = PROTOCOL.highest + 1;

/// A stand-in for a message type that the next release adds. This release cannot parse it.
const NEWS: [u8; 2] = [NEXT, 255];

/// A release of the daemon. Each is compatible with the previous and the next release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The current release.
    Same,
    /// The next release.
    Next,
    /// Two releases ahead, and incompatible with the current one.
    SecondNext,
}

const RELEASES: [(Release, &str); 3] =
    [(Release::Same, "same"), (Release::Next, "next"), (Release::SecondNext, "second-next")];

impl Release {
    /// The name in text scenarios.
    pub(super) fn name(self) -> &'static str {
        RELEASES.iter().find(|(release, _)| *release == self).map_or("", |(_, name)| name)
    }

    pub(super) fn named(name: &str) -> Option<Release> {
        RELEASES.iter().find(|(_, known)| *known == name).map(|(release, _)| *release)
    }

    /// The supported versions of the inter-node protocol.
    pub(super) fn versions(self) -> Versions {
        match self {
            Release::Same => PROTOCOL,
            Release::Next => Versions::new(NEXT - 1, NEXT),
            Release::SecondNext => Versions::new(NEXT, NEXT + 1),
        }
    }
}

impl World {
    /// An operator installs the same release on all hosts.
    pub(super) fn install_same_release(&mut self) {
        let others = self.hosts.values().filter(|host| host.release != Release::Same);
        let others: Vec<NodeId> = others.map(|host| host.id).collect();
        for id in others {
            self.trace(|| format!("{id} gets the same release as the others"));
            self.kill_daemon(id);
            self.host(id).release = Release::Same;
            self.after(100, 3000, What::Boot(id));
        }
    }

    /// Sends the new message type if all members run the next release.
    pub(super) fn send_news(&mut self, id: NodeId, view: &View) {
        if view.version >= NEXT {
            self.submit(id, NEWS.to_vec(), Guarantee::Agreed);
        }
    }

    /// Whether a message belongs to the next release and this node accepts it.
    pub(super) fn takes_news(&mut self, id: NodeId, view: &View, message: &[u8]) -> bool {
        if message != NEWS || view.version < NEXT {
            return false;
        }
        let release = self.hosts[&id].release;
        self.checker.require(release.versions().highest >= NEXT, || {
            format!("node {id} gets a message that its release does not know")
        });
        true
    }
}

/// Upgrades the nodes one by one while clients change the configuration. All resources must run after each
/// step, and no node may be fenced.
pub fn rolling_upgrade(scenario: &Scenario) -> Report {
    let mut world = World::started(scenario);
    for id in world.names.keys().copied().collect::<Vec<_>>() {
        world.upgrade(id, Release::Next);
        world.run_for(20_000);
        let (well, places) = (world.is_well(), world.places());
        world.checker.require(well, || format!("after {id} was upgraded: {}", places.join(", ")));
    }
    let fences = world.counts[2];
    world.checker.require(fences == 0, || format!("{fences} fences"));
    let all = world.hosts.values().filter_map(|host| host.daemon.as_ref());
    let version = all.map(|daemon| daemon.view.version).min();
    world.checker.require(version == Some(NEXT), || format!("they use version {version:?}"));
    world.report()
}

/// The last node gets an incompatible release, which must not affect the other nodes. It joins them once they
/// run the intermediate release.
pub fn incompatible_release(scenario: &Scenario) -> Report {
    let mut world = World::started(scenario);
    let stranger = NodeId(scenario.nodes);
    world.upgrade(stranger, Release::SecondNext);
    let (since, changes) = (world.now, world.counts[3]);
    world.run_for(10_000);
    let home = world.checker.active("vip").first().copied().unwrap_or_default();
    world.checker.stopped("vip", home);
    world.run_for(10_000);
    let calm = world.regrouped < since;
    world.checker.require(calm, || "the membership has changed".to_owned());
    let changes = world.counts[3] - changes;
    world.checker.require(changes > 5, || format!("only {changes} changes were acknowledged"));
    let places = world.places().join(", ");
    let runs = world.workload.once().all(|id| world.checker.active(id).len() == 1);
    world.checker.require(runs, || format!("not everything runs: {places}"));
    for id in world.names.keys().copied().filter(|id| *id != stranger).collect::<Vec<_>>() {
        world.upgrade(id, Release::Next);
        world.run_for(20_000);
    }
    let (well, places) = (world.is_well(), world.places());
    world.checker.require(well, || format!("in the end: {}", places.join(", ")));
    let fences = world.counts[2];
    world.checker.require(fences == 0, || format!("{fences} fences"));
    world.report()
}

impl World {
    /// Shuts a daemon down cleanly and starts another release.
    fn upgrade(&mut self, id: NodeId, release: Release) {
        self.input(id, Input::Shutdown);
        self.run_for(10_000);
        let left = self.hosts[&id].daemon.is_none();
        self.checker.require(left, || format!("{id} does not leave"));
        self.host(id).release = release;
        self.schedule(self.now, What::Boot(id));
    }

    fn run_for(&mut self, time_ms: u64) {
        let now_ms = self.now.as_millis();
        self.until(now_ms + time_ms);
    }
}
