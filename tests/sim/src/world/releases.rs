//! Simulated releases of the daemon, including features of future ones.

use std::time::Duration;

use crm_node::Input;
use membership_base::{Guarantee, NodeId, PROTOCOL, Rng, Versions, View};

use super::fault::Fault;
use super::fault_plan::Planned;
use super::{Report, Scenario, What, World, ms};

/// The first protocol version that this release does not support.
const NEXT: u8 = PROTOCOL.highest + 1;

/// A stand-in for a message type that the next release adds. This release cannot parse it.
const NEWS: [u8; 2] = [NEXT, 255];

/// A release of the daemon. Each is compatible with the previous and the next release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The previous release's protocol. The code is this release's, so the members use their fallbacks.
    Previous,
    /// The current release.
    Same,
    /// The next release.
    Next,
    /// Two releases ahead, and incompatible with the current one.
    SecondNext,
}

const RELEASES: [(Release, &str); 4] = [
    (Release::Previous, "previous"),
    (Release::Same, "same"),
    (Release::Next, "next"),
    (Release::SecondNext, "second-next"),
];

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
            Release::Previous => Versions::new(PROTOCOL.lowest - 1, PROTOCOL.lowest),
            Release::Same => PROTOCOL,
            Release::Next => Versions::new(NEXT - 1, NEXT),
            Release::SecondNext => Versions::new(NEXT, NEXT + 1),
        }
    }
}

impl World {
    /// An operator replaces the future releases. The previous one stays, so a mixed cluster has to recover too.
    pub(super) fn install_same_release(&mut self) {
        let is_future = |release| matches!(release, Release::Next | Release::SecondNext);
        let others = self.hosts.values().filter(|host| is_future(host.release));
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

/// Lets some hosts begin a run with the previous release. Half of them get this one for a later start.
pub(super) fn begin_with_previous(scenario: &Scenario, end: Duration, faults: &mut Vec<Planned>) {
    // With a generator of its own, the other faults of the seed stay the same.
    let mut rng = Rng::new(scenario.seed ^ 0x7072_6576_696f_7573);
    if !rng.chance(250) {
        return;
    }

    // No cluster has three releases.
    for planned in faults.iter_mut() {
        if let Fault::Install(_, release @ Release::Next) = &mut planned.fault {
            *release = Release::Previous;
        }
    }

    let first = 1 + rng.below(scenario.nodes.into()) as u32;
    for id in 1..=scenario.nodes {
        if id != first && rng.chance(500) {
            continue;
        }
        let id = NodeId(id);
        faults.push(Planned { at: Duration::ZERO, fault: Fault::Install(id, Release::Previous) });

        // A daemon of a future release must be restarted too, which only `install_same_release` does.
        let gets_future_release = faults.iter().any(
            |planned| matches!(planned.fault, Fault::Install(host, Release::SecondNext) if host == id),
        );
        if rng.chance(500) {
            let at = ms(rng.below(end.as_millis() as u64));
            if !gets_future_release {
                faults.push(Planned { at, fault: Fault::Install(id, Release::Same) });
            }
        }
    }
}

/// A rolling upgrade from the previous release.
pub fn upgrade_from_previous(scenario: &Scenario) -> Report {
    let mut world = World::new(scenario.clone());
    for host in world.hosts.values_mut() {
        host.release = Release::Previous;
    }
    world.boot_all();
    world.until(10_000);

    let version = world.lowest_version();
    world.checker.require(version == Some(PROTOCOL.lowest), || format!("they use {version:?}"));
    upgrade_all(world, Release::Same)
}

/// A rolling upgrade to the next release.
pub fn rolling_upgrade(scenario: &Scenario) -> Report {
    upgrade_all(World::started(scenario), Release::Next)
}

/// Upgrades the nodes one by one while clients change the configuration. All resources must run after each
/// step, and no node may be fenced.
fn upgrade_all(mut world: World, release: Release) -> Report {
    for id in world.names.keys().copied().collect::<Vec<_>>() {
        world.upgrade(id, release);
        world.run_for(20_000);
        let (well, places) = (world.is_well(), world.places());
        world.checker.require(well, || format!("after {id} was upgraded: {}", places.join(", ")));
    }
    let fences = world.counts[2];
    world.checker.require(fences == 0, || format!("{fences} fences"));

    let version = world.lowest_version();
    let expected = release.versions().highest;
    world.checker.require(version == Some(expected), || format!("they use version {version:?}"));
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
    // The clients choose their nodes at random, so it takes a while until enough changes reach a member.
    world.run_for(30_000);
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
    fn lowest_version(&self) -> Option<u8> {
        let daemons = self.hosts.values().filter_map(|host| host.daemon.as_ref());
        daemons.map(|daemon| daemon.view.version).min()
    }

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
