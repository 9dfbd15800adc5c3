//! Generates a disturbance from a seed. Pure.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use tests_chaos::Random;

/// A node's number, from 1. The client follows the last node.
pub(super) type Host = usize;
/// One direction between two hosts: the sender and the receiver.
pub(super) type Path = (Host, Host);

const CUT_MIN_MS: u64 = 200;
/// The length of a disturbance that lets some packets through: several times the token timeout.
const LASTING_MS: RangeInclusive<u64> = 12_000..=25_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Cut,
    TotalCut,
    Series,
    Loss,
    Delay,
    Saturation,
    OneDirection,
    OneLink,
    Pause,
    StaggeredReturn,
}

impl Kind {
    pub(super) const ALL: [Kind; 10] = [
        Kind::Cut,
        Kind::TotalCut,
        Kind::Series,
        Kind::Loss,
        Kind::Delay,
        Kind::Saturation,
        Kind::OneDirection,
        Kind::OneLink,
        Kind::Pause,
        Kind::StaggeredReturn,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Cut => "cut of one node",
            Kind::TotalCut => "cut of all nodes",
            Kind::Series => "series of cuts",
            Kind::Loss => "packet loss",
            Kind::Delay => "delay",
            Kind::Saturation => "saturation",
            Kind::OneDirection => "one direction",
            Kind::OneLink => "one link of two",
            Kind::Pause => "pause of a host",
            Kind::StaggeredReturn => "staggered return",
        }
    }
}

/// The state of the first network, or of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Healthy,
    /// The switch drops this share of the frames on these paths.
    Loss {
        paths: Vec<Path>,
        percent: u64,
    },
    /// All frames of a node are delayed, in each direction.
    Delay {
        node: Host,
        by: Duration,
    },
    /// A bulk sender on the node keeps its transmit queue full.
    FullUplink {
        node: Host,
    },
    /// The client overflows the switch's queue towards the node, which has no priorities.
    FullDownlink {
        node: Host,
        queue: Duration,
    },
    /// The host runs nothing and answers nothing, like a virtual machine during a snapshot.
    Paused {
        node: Host,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Phase {
    pub(super) condition: Condition,
    pub(super) length: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Disturbance {
    pub(super) seed: u64,
    pub(super) kind: Kind,
    pub(super) nodes: usize,
    /// The node with the address.
    pub(super) owner: Host,
    pub(super) phases: Vec<Phase>,
    description: String,
}

impl Disturbance {
    /// Consecutive seeds take the kinds in turn, and then the sizes, so that any 30 cover all combinations.
    pub(super) fn draw(seed: u64) -> Disturbance {
        let kinds = Kind::ALL.len() as u64;
        let kind = Kind::ALL[(seed % kinds) as usize];
        let nodes = [3, 2, 5][(seed / kinds % 3) as usize];

        let mut random = Random::new(seed);
        let victim = 1 + random.below(nodes);
        let owner = if random.chance(3) { victim % nodes + 1 } else { victim };

        let mut generator = Generator { random, nodes, victim, phases: Vec::new() };
        let description = match kind {
            Kind::Cut => generator.cut(),
            Kind::TotalCut => generator.total_cut(),
            Kind::Series => generator.series(),
            Kind::Loss => generator.loss(),
            Kind::Delay => generator.delay(),
            Kind::Saturation => generator.saturation(),
            Kind::OneDirection => generator.one_direction(),
            Kind::OneLink => generator.one_link(),
            Kind::Pause => generator.pause(),
            Kind::StaggeredReturn => generator.staggered_return(),
        };
        Disturbance { seed, kind, nodes, owner, phases: generator.phases, description }
    }
}

impl fmt::Display for Disturbance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes, address on node{}: {}", self.nodes, self.owner, self.description)
    }
}

/// The default of both stacks: `token`, and `token_coefficient` for each node above two.
pub(super) fn token_timeout(nodes: usize) -> Duration {
    Duration::from_millis(3000 + 650 * (nodes as u64 - 2))
}

/// Both directions between each of `nodes` and each other host up to `last`.
pub(super) fn paths_of(nodes: &[Host], last: Host) -> Vec<Path> {
    let mut paths = Vec::new();
    for from in 1..=last {
        for to in 1..=last {
            if from != to && (nodes.contains(&from) || nodes.contains(&to)) {
                paths.push((from, to));
            }
        }
    }
    paths
}

/// Each method for a kind adds its phases, and returns their description.
struct Generator {
    random: Random,
    nodes: usize,
    victim: Host,
    phases: Vec<Phase>,
}

impl Generator {
    fn cut(&mut self) -> String {
        let (paths, whom) = self.paths_of_victim();
        let length = self.cut_length();
        self.add(Condition::Loss { paths, percent: 100 }, length);
        format!("{whom} cut for {length:.1?}")
    }

    fn total_cut(&mut self) -> String {
        let length = self.cut_length();
        self.add(Condition::Loss { paths: self.paths_between_nodes(), percent: 100 }, length);
        format!("all nodes cut from each other for {length:.1?}")
    }

    fn series(&mut self) -> String {
        let (paths, whom) = if self.random.chance(3) {
            (self.paths_between_nodes(), "all nodes".to_owned())
        } else {
            self.paths_of_victim()
        };
        let series = self.add_series(&paths);
        format!("{whom} {series}")
    }

    fn loss(&mut self) -> String {
        let (paths, whom) = self.paths_of_victim();
        let percent = self.number(5..=70);
        let length = self.time(LASTING_MS);
        self.add(Condition::Loss { paths, percent }, length);
        format!("{whom} loses {percent} % for {length:.1?}")
    }

    fn delay(&mut self) -> String {
        let by = self.time(20..=800);
        let length = self.time(LASTING_MS);
        self.add(Condition::Delay { node: self.victim, by }, length);
        format!("node{} delayed by {by:?} each way for {length:.1?}", self.victim)
    }

    fn saturation(&mut self) -> String {
        let node = self.victim;
        let length = self.time(LASTING_MS);
        if self.random.chance(2) {
            self.add(Condition::FullUplink { node }, length);
            return format!("node{node} fills its uplink for {length:.1?}");
        }

        let queue = self.time(20..=500);
        self.add(Condition::FullDownlink { node, queue }, length);
        format!("a switch queue of {queue:?} to node{node} overflows for {length:.1?}")
    }

    fn one_direction(&mut self) -> String {
        let victim = self.victim;
        let neighbour = victim % self.nodes + 1;
        let mut paths = paths_of(&[victim], self.nodes);
        let what = match self.random.below(3) {
            0 => {
                paths.retain(|(_, to)| *to == victim);
                "receives nothing from its peers".to_owned()
            }
            1 => {
                paths.retain(|(from, _)| *from == victim);
                "sends nothing to its peers".to_owned()
            }
            _ => {
                paths = vec![(victim, neighbour)];
                format!("sends nothing to node{neighbour}")
            }
        };

        let length = self.cut_length();
        self.add(Condition::Loss { paths, percent: 100 }, length);
        format!("node{victim} {what} for {length:.1?}")
    }

    fn one_link(&mut self) -> String {
        let victim = self.victim;
        let paths = paths_of(&[victim], self.nodes);
        if self.random.chance(3) {
            let series = self.add_series(&paths);
            return format!("link 0 of node{victim} {series}");
        }

        let percent = if self.random.chance(2) { 100 } else { self.number(20..=90) };
        let length = self.time(LASTING_MS);
        self.add(Condition::Loss { paths, percent }, length);
        format!("link 0 of node{victim} loses {percent} % for {length:.1?}")
    }

    fn pause(&mut self) -> String {
        let length = self.cut_length();
        self.add(Condition::Paused { node: self.victim }, length);
        format!("node{} paused for {length:.1?}", self.victim)
    }

    /// All nodes are cut off, as when a switch restarts, and return one by one.
    fn staggered_return(&mut self) -> String {
        let mut absent: Vec<Host> = (1..=self.nodes).collect();
        let mut returns = Vec::new();
        let mut elapsed = Duration::ZERO;
        let mut length = self.cut_length();

        while !absent.is_empty() {
            let paths = paths_of(&absent, self.nodes);
            self.add(Condition::Loss { paths, percent: 100 }, length);
            elapsed += length;

            let node = absent.remove(self.random.below(absent.len()));
            returns.push(format!("node{node} after {elapsed:.1?}"));
            length = self.time(50..=1000);
        }
        format!("all nodes cut; back are {}", returns.join(", "))
    }

    /// Adds cuts that are each shorter than the token timeout.
    fn add_series(&mut self, paths: &[Path]) -> String {
        let count = self.number(3..=8);
        let length = self.time(CUT_MIN_MS..=self.token_ms());
        let interval = self.time(500..=4000);
        for _ in 0..count {
            self.add(Condition::Loss { paths: paths.to_vec(), percent: 100 }, length);
            self.add(Condition::Healthy, interval);
        }
        format!("cut {count} times for {length:.1?}, with {interval:.1?} between")
    }

    /// The paths to the victim's peers and, in half of the cases, to the client.
    fn paths_of_victim(&mut self) -> (Vec<Path>, String) {
        let victim = self.victim;
        if self.random.chance(2) {
            (paths_of(&[victim], self.nodes + 1), format!("node{victim} (peers and client)"))
        } else {
            (paths_of(&[victim], self.nodes), format!("node{victim} (peers only)"))
        }
    }

    fn paths_between_nodes(&self) -> Vec<Path> {
        paths_of(&Vec::from_iter(1..=self.nodes), self.nodes)
    }

    fn add(&mut self, condition: Condition, length: Duration) {
        self.phases.push(Phase { condition, length });
    }

    fn token_ms(&self) -> u64 {
        token_timeout(self.nodes).as_millis() as u64
    }

    fn cut_length(&mut self) -> Duration {
        self.time(CUT_MIN_MS..=2 * self.token_ms())
    }

    fn time(&mut self, milliseconds: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.number(milliseconds))
    }

    fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.random.below_u64(range.end() - range.start() + 1)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn thirty_seeds_cover_each_kind_at_each_size() {
        let drawn = (7..37).map(Disturbance::draw);
        let covered: BTreeSet<_> = drawn.map(|drawn| (drawn.kind.name(), drawn.nodes)).collect();
        assert_eq!(covered.len(), 30);
    }

    #[test]
    fn a_single_cut_lasts_at_most_twice_the_token_timeout() {
        for drawn in (0..1000).map(Disturbance::draw).filter(|drawn| drawn.kind == Kind::Cut) {
            let range = Duration::from_millis(CUT_MIN_MS)..=2 * token_timeout(drawn.nodes);
            assert!(range.contains(&drawn.phases[0].length), "{drawn}");
        }
    }

    #[test]
    fn paths_of_a_node_spare_the_others() {
        assert_eq!(paths_of(&[2], 3), [(1, 2), (2, 1), (2, 3), (3, 2)]);
    }
}
