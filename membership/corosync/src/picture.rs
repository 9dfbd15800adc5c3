//! Derives from a series of [`Reading`]s what the built-in ring reports about itself: the status for tools, and
//! the faults of links. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use membership_base::{Instant, NodeId, View};
use membership_conf::Config;
use membership_quorum::NodeVotes;
use membership_totem::{BadLinks, Fault, LinkWatch, Liveness, PeerStatus, RingId};
use membership_transport::{Event, LinkStatus, Status};

use crate::reading::{Host, Link, Pings, Reading, flag};

/// Approximate number of pings in the average loss.
const MEMORY: u32 = 8;
/// Of the pings between two readings, only so many are counted.
const PINGS_MAX: u64 = 64;

/// The names that `corosync-quorumtool` prints.
const FLAGS: [(u32, &str); 6] = [
    (flag::TWO_NODE, "2Node"),
    (flag::WAIT_FOR_ALL, "WaitForAll"),
    (flag::LAST_MAN_STANDING, "LastManStanding"),
    (flag::AUTO_TIE_BREAKER, "AutoTieBreaker"),
    (flag::ALLOW_DOWNSCALE, "AllowDownscale"),
    (flag::DEVICE_REGISTERED, "Qdevice"),
];

pub(crate) struct Picture {
    local: NodeId,
    reading: Reading,
    peers: BTreeMap<NodeId, Peer>,
    faults: BTreeMap<NodeId, Fault>,
}

/// What the daemons' process group adds to a status.
pub(crate) struct GroupState {
    pub(crate) view: View,
    pub(crate) ring: RingId,
    pub(crate) is_waiting: bool,
    pub(crate) backlog: usize,
}

#[derive(Default)]
struct Peer {
    is_member: bool,
    /// When that last changed.
    since: Instant,
    links: BTreeMap<u8, LinkRecord>,
}

#[derive(Default)]
struct LinkRecord {
    watch: LinkWatch,
    /// The counts up to which pings have been judged.
    counted: Option<Pings>,
    lost_per_mille: u32,
}

impl LinkRecord {
    fn count(&mut self, now: Instant, pings: Pings) {
        // The counts begin again if the link is reconfigured, or an operator clears them.
        let continues = |old: &Pings| old.sent <= pings.sent && old.answered <= pings.answered;
        let Some(counted) = self.counted.filter(continues) else {
            self.counted = Some(pings);
            return;
        };

        // The latest ping may be on its way, so it counts as lost only once another one follows.
        let answered = pings.answered - counted.answered;
        let sent = pings.sent - counted.sent;
        let lost = sent.saturating_sub(answered + 1);
        let judged = sent.min(answered + lost);
        self.counted = Some(Pings { sent: counted.sent + judged, answered: pings.answered });

        for (count, is_lost) in [(lost, true), (answered, false)] {
            for _ in 0..count.min(PINGS_MAX) {
                let sample = if is_lost { 1000 } else { 0 };
                self.lost_per_mille = (self.lost_per_mille * (MEMORY - 1) + sample) / MEMORY;
                self.watch.note_ping(now, is_lost);
            }
        }
    }
}

impl Picture {
    pub(crate) fn new(now: Instant, local: NodeId, reading: Reading) -> Picture {
        let mut picture = Picture {
            local,
            reading: Reading::default(),
            peers: BTreeMap::new(),
            faults: BTreeMap::new(),
        };
        // Nothing has lasted yet, so there are no events.
        picture.update(now, reading);
        picture
    }

    /// Returns what has changed about the links.
    pub(crate) fn update(&mut self, now: Instant, reading: Reading) -> Vec<Event> {
        let mut events = Vec::new();
        let mut faults = BTreeMap::new();
        self.peers.retain(|node, _| reading.hosts.contains_key(node));

        for (node, host) in reading.hosts.iter().filter(|(node, _)| **node != self.local) {
            let peer = self.peers.entry(*node).or_default();
            if peer.is_member != host.is_member() {
                (peer.is_member, peer.since) = (host.is_member(), now);
            }
            peer.links.retain(|number, _| host.links.contains_key(number));

            // Without any link, the node itself is reported.
            let is_in_contact = peer.is_member && host.links.values().any(|link| link.is_connected);
            for (number, link) in &host.links {
                let record = peer.links.entry(*number).or_default();
                if !peer.is_member {
                    record.watch.forget_losses();
                    record.lost_per_mille = 0;
                }
                if !is_in_contact {
                    record.counted = None;
                    continue;
                }

                if record.watch.observe(now, link.is_connected, peer.since) {
                    let failed = !link.is_connected;
                    events.push(Event::Outage { node: *node, link: *number, failed });
                }
                if let Some(pings) = link.pings {
                    record.count(now, pings);
                }
            }

            let watches = peer.links.iter().map(|(number, record)| (*number, &record.watch));
            if peer.is_member
                && let Some(bad) = BadLinks::among(watches)
            {
                faults.insert(*node, Fault::Links(bad));
            }
        }

        if faults != self.faults {
            self.faults.clone_from(&faults);
            events.push(Event::Faults(faults));
        }
        self.reading = reading;
        events
    }

    /// The number for Corosync if an operator expects these votes. It refuses fewer than it has, where the built-in
    /// ring raises the number. `None` if it would accept the number, and then add the votes of a silent device.
    pub(crate) fn votes_to_expect(&self, wanted: u32) -> Option<u32> {
        let votes = self.reading.votes;
        let silent = if votes.has(flag::DEVICE_VOTES) { 0 } else { votes.device };
        let wanted = wanted.max(votes.total);

        // A lower number has the same effect if it leaves quorum within reach.
        let lowest = votes.total.saturating_add(silent);
        (wanted >= lowest || votes.total > lowest / 2).then_some(wanted)
    }

    /// Whether an operator has lowered the expected votes to those of `members`, as `corosync-quorumtool -e` does.
    /// Corosync raises them again as soon as it meets another node.
    pub(crate) fn expects_only(&self, config: &Config, members: &[NodeId]) -> bool {
        let votes = self.reading.votes;
        let lowers_itself = votes.has(flag::LAST_MAN_STANDING | flag::ALLOW_DOWNSCALE);
        let present = members.iter().filter_map(|node| self.host(*node)?.votes);
        let present = present.fold(0, |sum: u32, votes| sum.saturating_add(votes.own));

        !lowers_itself && votes.expected < config.expected_votes() && votes.expected <= present
    }

    /// `is_stale` says that Corosync has stopped answering, so that nothing confirms the last reading.
    pub(crate) fn status(
        &self,
        now: Instant,
        config: &Config,
        group: GroupState,
        is_stale: bool,
    ) -> Status {
        let votes_only = config.votes_only();
        let quorum = self.quorum(config, &group);

        // A vote-only node runs no daemon here, but is a member all the same.
        let mut view = group.view;
        let voters =
            votes_only.iter().filter(|node| self.host(**node).is_some_and(Host::is_member));
        view.members.extend(voters);
        view.members.sort();
        view.members.dedup();

        let peers = self.peers.keys().filter_map(|node| self.peer(now, config, *node, is_stale));
        let ring = membership_totem::Status {
            ring: group.ring,
            members: view.members.clone(),
            peers: peers.collect(),
            backlog: group.backlog,
            resent_messages: self.reading.resent_messages,
            ..membership_totem::Status::default()
        };
        Status {
            me: self.local,
            names: config.names(),
            votes_only,
            ring,
            quorum,
            links: self.links(config),
            realtime: false,
            encrypted: config.totem.encrypted,
            cmap: config.cmap.clone(),
            view,
        }
    }

    fn host(&self, node: NodeId) -> Option<&Host> {
        self.reading.hosts.get(&node)
    }

    fn quorum(&self, config: &Config, group: &GroupState) -> membership_quorum::Status {
        let votes = self.reading.votes;

        // New daemons may be waiting for others, although Corosync has quorum.
        let mut flags = Vec::from_iter(group.view.quorate.then_some("Quorate"));
        let shown = votes.flags | if group.is_waiting { flag::WAIT_FOR_ALL } else { 0 };
        flags.extend(FLAGS.iter().filter(|(flag, _)| shown & flag != 0).map(|(_, name)| *name));

        let mut nodes = Vec::new();
        let mut holders = Vec::new();
        for node in &config.nodes {
            let counted =
                self.host(node.id).and_then(|host| host.votes).filter(|votes| votes.is_member);
            let own = counted.map_or(node.votes, |votes| votes.own);
            nodes.push(NodeVotes { node: node.id, votes: own, member: counted.is_some() });
            if counted.is_some_and(|votes| votes.has(flag::DEVICE_VOTES)) {
                holders.push(node.id);
            }
        }

        // A configured device is missed also while `corosync-qdevice` is not running.
        let device_votes = match &config.quorum.device {
            _ if votes.has(flag::DEVICE_REGISTERED) => Some(votes.device),
            Some(device) => Some(device.votes),
            None => None,
        };
        membership_quorum::Status {
            quorate: group.view.quorate,
            expected_votes: votes.expected,
            highest_expected: votes.highest_expected,
            total_votes: votes.total,
            quorum: votes.quorum,
            waiting_for_all: group.is_waiting,
            flags,
            nodes,
            device: device_votes.map(|votes| (votes, holders)),
        }
    }

    fn peer(
        &self,
        now: Instant,
        config: &Config,
        node: NodeId,
        is_stale: bool,
    ) -> Option<PeerStatus> {
        let (host, peer) = (self.host(node)?, self.peers.get(&node)?);
        let is_connected = host.links.values().any(|link| link.is_connected);
        let liveness = match host.votes {
            None => Liveness::Unheard,
            Some(votes) if !votes.is_member => Liveness::Dead,
            Some(_) if is_stale || !is_connected => Liveness::Suspect,
            Some(_) => Liveness::Alive,
        };

        // In its passive mode, knet uses the first connected link in this order.
        let mut links = Vec::from_iter(&host.links);
        let priority = |number: u8| config.totem.link_priority.get(&number).copied().unwrap_or(1);
        links.sort_by_key(|(number, _)| (Reverse(priority(**number)), **number));
        let first = links.iter().find(|(_, link)| link.is_connected).map(|(number, _)| **number);
        let uses_all = config.totem.link_mode != "passive";

        let status = |(number, link): (&u8, &Link)| membership_totem::LinkStatus {
            link: *number,
            up: link.is_connected,
            used: link.is_connected && (uses_all || first == Some(*number)),
            latency: link.latency,
            lost_per_mille: peer.links.get(number).map_or(0, |record| record.lost_per_mille),
            // knet reports its own payload, from which the path MTU does not follow.
            datagram: None,
        };
        Some(PeerStatus {
            node,
            liveness,
            hears_us: is_connected,
            incompatible: None,
            suspect_after: config.totem.token,
            since: now.since(peer.since),
            links: links.into_iter().map(status).collect(),
        })
    }

    fn links(&self, config: &Config) -> Vec<LinkStatus> {
        let configured = config.node(self.local).into_iter().flat_map(|node| &node.addresses);
        let mut links = Vec::new();

        for (number, in_file) in configured {
            let ends = self.reading.hosts.iter();
            let ends = ends.filter_map(|(node, host)| Some((*node, host.links.get(number)?)));
            let (own, others): (Vec<_>, Vec<_>) = ends.partition(|(node, _)| *node == self.local);

            // Corosync lists only one link to the local node itself, so a single node's others come from the file.
            let local = others.iter().find_map(|(_, link)| link.local_address.as_ref());
            let local = local.or(own.first().map(|(_, link)| &link.address)).unwrap_or(in_file);
            let peers =
                others.iter().map(|(node, link)| (*node, link.address.clone(), link.is_connected));
            links.push(LinkStatus { link: *number, local: local.clone(), peers: peers.collect() });
        }
        links
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::reading::Votes;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    fn config() -> Config {
        let node = |n| {
            format!("node {{\nnodeid: {n}\nname: n{n}\nring0_addr: a{n}\nring1_addr: b{n}\n}}\n")
        };
        let text = format!(
            "totem {{\nversion: 2\ncluster_name: c\n}}\nnodelist {{\n{}{}}}\nquorum {{\n\
             provider: corosync_votequorum\ndevice {{\nmodel: net\nvotes: 1\nnet {{\nhost: w\n}}\n}}\n}}\n",
            node(1),
            node(2)
        );
        membership_conf::parse_named("test", &text).unwrap()
    }

    /// Two members with these flags. `second` changes link 1 to node 2.
    fn reading(flags: u32, second: impl FnOnce(&mut Link)) -> Reading {
        let total = 2 + u32::from(flags & flag::DEVICE_VOTES != 0);
        let votes = Votes {
            is_member: true,
            own: 1,
            expected: 3,
            highest_expected: 3,
            total,
            quorum: 2,
            flags,
            device: 1,
        };
        let link = |number: u8| Link {
            address: format!("10.0.{number}.2"),
            local_address: Some(format!("10.0.{number}.1")),
            is_connected: true,
            ..Link::default()
        };
        let mut links = [link(0), link(1)];
        second(&mut links[1]);

        let own = Host { votes: Some(votes), links: BTreeMap::new() };
        let peer = Host { votes: Some(votes), links: (0..).zip(links).collect() };
        Reading { votes, hosts: [(ONE, own), (TWO, peer)].into(), resent_messages: 0 }
    }

    fn status(reading: Reading) -> Status {
        let view = View { members: vec![ONE, TWO], quorate: true, ..View::default() };
        let group = GroupState { view, ring: RingId::default(), is_waiting: false, backlog: 0 };
        Picture::new(Instant(0), ONE, reading).status(Instant(0), &config(), group, false)
    }

    /// The events of one reading per second.
    fn events(count: u64, second: impl Fn(u64, &mut Link)) -> Vec<Event> {
        let mut picture = Picture::new(Instant(0), ONE, reading(0, |_| ()));
        let at = |step| Instant(0) + Duration::from_secs(step);
        (1..=count)
            .flat_map(|step| picture.update(at(step), reading(0, |link| second(step, link))))
            .collect()
    }

    fn bad_links(event: &Event) -> Option<(Vec<u8>, Vec<u8>)> {
        let Event::Faults(faults) = event else { panic!("{event:?}") };
        let Fault::Links(bad) = faults.get(&TWO)? else { panic!("{event:?}") };
        Some((bad.failed().collect(), bad.lossy().collect()))
    }

    #[test]
    fn addresses_are_those_that_corosync_uses() {
        let status = status(reading(0, |link| link.is_connected = false));
        assert_eq!(status.links[0].local, "10.0.0.1");
        assert_eq!(status.links[1].peers, [(TWO, "10.0.1.2".to_owned(), false)]);
    }

    #[test]
    fn the_device_votes_only_if_corosync_counts_it() {
        for (flags, holders, total) in [
            (flag::DEVICE_REGISTERED | flag::DEVICE_VOTES, vec![ONE, TWO], 3),
            (flag::DEVICE_REGISTERED, vec![], 2),
            (0, vec![], 2),
        ] {
            let quorum = status(reading(flags, |_| ())).quorum;
            assert_eq!((quorum.device, quorum.total_votes), (Some((1, holders)), total));
            assert_eq!(quorum.flags.contains(&"Qdevice"), flags != 0);
        }
    }

    #[test]
    fn only_an_operators_expected_votes_end_the_wait_for_daemons() {
        for (expected, flags, ends) in
            [(3, 0, false), (2, 0, false), (1, 0, true), (1, flag::LAST_MAN_STANDING, false)]
        {
            let mut reading = reading(flags, |_| ());
            reading.votes.expected = expected;
            assert_eq!(
                Picture::new(Instant(0), ONE, reading).expects_only(&config(), &[ONE]),
                ends
            );
        }
    }

    #[test]
    fn expected_votes_cannot_replace_a_silent_device() {
        let to_expect = |total, wanted| {
            let mut reading = reading(flag::DEVICE_REGISTERED, |_| ());
            reading.votes.total = total;
            Picture::new(Instant(0), ONE, reading).votes_to_expect(wanted)
        };
        assert_eq!([to_expect(1, 1), to_expect(1, 2), to_expect(2, 1)], [None, Some(2), Some(2)]);
    }

    #[test]
    fn a_failed_link_is_reported_until_it_works() {
        let events = events(10, |step, link| link.is_connected = step > 5);
        let outage = |failed| Event::Outage { node: TWO, link: 1, failed };
        assert_eq!([&events[0], &events[2]], [&outage(true), &outage(false)]);
        assert_eq!([bad_links(&events[1]), bad_links(&events[3])], [Some((vec![1], vec![])), None]);
    }

    #[test]
    fn unanswered_pings_make_a_link_lossy() {
        let lossy = events(60, |sent, link| {
            link.pings = Some(Pings { sent, answered: sent - sent.min(30) / 3 })
        });
        assert_eq!(Vec::from_iter(lossy.iter().map(bad_links)), [Some((vec![], vec![1])), None]);

        let in_flight =
            events(60, |sent, link| link.pings = Some(Pings { sent, answered: sent - sent % 2 }));
        assert_eq!(in_flight, []);
    }
}
