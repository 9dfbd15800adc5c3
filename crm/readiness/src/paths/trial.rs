//! One trial: which probes are still needed, and what their arrivals show.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::findings::{Closed, Findings, Firewall, Narrow};
use super::{Interface, MARKS, Need, Place, Port, Probe, Purpose, Route, Size, Target};

/// So many members send. In a larger cluster, each node asks other ones.
const SENDERS_MAX: usize = 4;
/// The marks of one trial.
const MARKS_EACH: u16 = (SENDERS_MAX * Size::ALL.len()) as u16;
/// The findings are one attribute, and each closed port may be logged by its firewall.
const TARGETS_MAX: usize = 256;
/// A new finding needs a probe to be lost in so many rounds.
pub(super) const ROUNDS: u8 = 4;

/// The way from one sender, by its position, to a target.
type Path = (Target, usize);

pub(super) struct Trial {
    pub(super) number: u32,
    /// Each with the position of the request that has named it, unless the configuration has it.
    needs: Vec<(Option<usize>, Need)>,
    pub(super) senders: Vec<String>,
    interfaces: BTreeMap<Place, Interface>,
    /// The sizes that have arrived.
    arrivals: BTreeMap<Path, BTreeSet<Size>>,
    /// The paths that the previous trial has found closed. One probe is enough to see that they still are.
    were_closed: BTreeSet<Path>,
    routes: BTreeMap<(IpAddr, usize), Route>,
}

impl Trial {
    /// `others` are the other members, in the order in which this node prefers them.
    pub(super) fn new(
        number: u32,
        mut needs: Vec<(Option<usize>, Need)>,
        others: &[String],
        earlier: &Findings,
    ) -> Trial {
        needs.sort_by_key(|(request, need)| (request.is_none(), need.purpose));

        // The nodes of a replicated service come first, because nobody can stand in for them.
        let mut senders = others.to_vec();
        senders.sort_by_cached_key(|node| {
            let own = needs.iter().filter(|(_, need)| need.nodes.contains(node));
            own.map(|(_, need)| need.purpose).min().unwrap_or(Purpose::Join)
        });
        senders.truncate(SENDERS_MAX);

        let mut were_closed = BTreeSet::new();
        for Closed { address, port, from, .. } in &earlier.closed {
            let target = Target { address: *address, port: *port };
            let positions =
                from.iter().filter_map(|node| senders.iter().position(|own| own == node));
            were_closed.extend(positions.map(|sender| (target, sender)));
        }

        Trial {
            number,
            needs,
            senders,
            interfaces: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            were_closed,
            routes: BTreeMap::new(),
        }
    }

    pub(super) fn places(&self) -> Vec<Place> {
        Vec::from_iter(BTreeSet::from_iter(self.needs.iter().map(|(_, need)| need.place.clone())))
    }

    /// A place without an interface is left out. Whoever watches that link or address reports it.
    pub(super) fn set_interfaces(&mut self, interfaces: BTreeMap<Place, Interface>) {
        self.interfaces = interfaces;

        let mut targets = BTreeSet::new();
        for (_, need) in &self.needs {
            let Some(Interface { address, .. }) = self.interfaces.get(&need.place) else {
                continue;
            };
            for port in &need.ports {
                let target = Target { address: *address, port: *port };
                if targets.len() < TARGETS_MAX || targets.contains(&target) {
                    targets.insert(target);
                    let paths = senders_for(&self.senders, need).map(|sender| (target, sender));
                    self.arrivals.extend(paths.map(|path| (path, BTreeSet::new())));
                }
            }
        }
    }

    fn first_mark(&self) -> u16 {
        // A firewall remembers the probes of recent trials as connections.
        let trials = (MARKS.end - MARKS.start) / MARKS_EACH;
        MARKS.start + (self.number % u32::from(trials)) as u16 * MARKS_EACH
    }

    /// The probes of a round, by sender. Empty once nothing is left to find out.
    pub(super) fn probes(&self, round: u8) -> Vec<(String, Vec<Probe>)> {
        let mut by_sender: BTreeMap<usize, Vec<Probe>> = BTreeMap::new();
        for (path @ (target, sender), arrived) in &self.arrivals {
            let has_no_route = round > 0 && !self.routes.contains_key(&(target.address, *sender));
            if has_no_route || round >= ROUNDS {
                continue;
            }

            let was_closed = self.were_closed.contains(path);
            let mtu = self.interface_with(target.address).map_or(0, |interface| interface.mtu);
            for size in sizes_to_try(target.port, arrived, round, was_closed) {
                let mark = self.first_mark() + (sender * Size::ALL.len() + *size as usize) as u16;
                let probe = Probe { target: *target, size: *size, mtu, mark };
                by_sender.entry(*sender).or_default().push(probe);
            }
        }
        by_sender.into_iter().map(|(at, probes)| (self.senders[at].clone(), probes)).collect()
    }

    /// `asked` are the probes that this member was to send in the round.
    pub(super) fn sent(&mut self, sender: &str, asked: &[Probe], routes: &[Route]) {
        let Some(sender) = self.senders.iter().position(|own| own == sender) else { return };

        // A route that has gone during the trial explains a loss.
        for probe in asked {
            self.routes.remove(&(probe.target.address, sender));
        }
        self.routes.extend(routes.iter().map(|route| ((route.target, sender), *route)));
    }

    pub(super) fn arrived(&mut self, target: Target, mark: u16) {
        let Some(offset) = mark.checked_sub(self.first_mark()).map(usize::from) else { return };
        let sender = offset / Size::ALL.len();
        if let Some(arrived) = self.arrivals.get_mut(&(target, sender)) {
            arrived.insert(Size::ALL[offset % Size::ALL.len()]);
        }
    }

    pub(super) fn is_all_open(&self) -> bool {
        self.arrivals.iter().all(|((target, _), arrived)| is_open(target.port, arrived))
    }

    fn interface_with(&self, address: IpAddr) -> Option<&Interface> {
        self.interfaces.values().find(|interface| interface.address == address)
    }

    /// Where the probes for a closed port have come from, and the interface that they should have passed.
    pub(super) fn source_of(&self, closed: &Closed) -> Option<(IpAddr, String)> {
        let sender = self.senders.iter().position(|own| Some(own) == closed.from.first())?;
        let route = self.routes.get(&(closed.address, sender))?;
        Some((route.source, self.interface_with(closed.address)?.name.clone()))
    }

    /// For the needs of a request, or of the configuration. The firewalls are not known yet.
    pub(super) fn findings(&self, request: Option<usize>) -> Findings {
        let mut findings = Findings::default();
        for (_, need) in self.needs.iter().filter(|(own, _)| *own == request) {
            if let Some(interface) = self.interfaces.get(&need.place) {
                findings.closed.extend(self.closed(need, interface.address));
                self.add_narrow(need, interface, &mut findings.narrow);
            }
        }
        findings
    }

    /// The senders that have tried a target for a need, with their routes and what has arrived from them.
    fn attempts(&self, need: &Need, target: Target) -> Vec<(&String, &Route, &BTreeSet<Size>)> {
        let attempt = |sender: usize| {
            let route = self.routes.get(&(target.address, sender))?;
            Some((&self.senders[sender], route, self.arrivals.get(&(target, sender))?))
        };
        senders_for(&self.senders, need).filter_map(attempt).collect()
    }

    fn closed(&self, need: &Need, address: IpAddr) -> Vec<Closed> {
        let mut found = Vec::new();
        let mut has_open_port = false;
        for port in &need.ports {
            let attempts = self.attempts(need, Target { address, port: *port });
            let in_vain = attempts.iter().filter(|(.., arrived)| arrived.is_empty());
            let from = Vec::from_iter(in_vain.map(|(node, ..)| (*node).clone()));

            let needs_each = matches!(need.purpose, Purpose::Peers | Purpose::Partner);
            if !from.is_empty() && (needs_each || from.len() == attempts.len()) {
                found.push((*port, from));
            } else {
                has_open_port |= !attempts.is_empty();
            }
        }

        let closed = |(port, mut from): (Port, Vec<String>)| {
            from.sort();
            Closed {
                service: need.service.clone(),
                purpose: need.purpose,
                port,
                address,
                from,
                has_open_sibling: has_open_port,
                firewall: Firewall::NotFound,
            }
        };
        found.into_iter().map(closed).collect()
    }

    fn add_narrow(&self, need: &Need, interface: &Interface, all: &mut Vec<Narrow>) {
        let address = interface.address;
        let targets = need.ports.iter().map(|port| Target { address, port: *port });
        for (from, route, arrived) in targets.flat_map(|target| self.attempts(need, target)) {
            let is_full = |size: &Size| size.bytes(route.mtu) == route.mtu;
            if !arrived.contains(&Size::Small) || arrived.iter().any(is_full) {
                continue;
            }

            let is_standard_enough = arrived.contains(&Size::Standard);
            let known = all.iter().position(|one| (&one.from, one.address) == (from, address));
            let at = known.unwrap_or(all.len());
            if known.is_none() {
                all.push(Narrow {
                    from: from.clone(),
                    address,
                    interface: interface.name.clone(),
                    lost: route.mtu,
                    is_standard_enough,
                    services: Vec::new(),
                });
            }

            let is_harmed = match need.purpose {
                Purpose::Peers | Purpose::Partner => true,
                Purpose::Clients => !is_standard_enough,
                Purpose::Join => false,
            };
            if is_harmed && !all[at].services.contains(&need.service) {
                all[at].services.push(need.service.clone());
            }
        }
    }
}

/// The positions of the senders that concern a need.
fn senders_for<'a>(senders: &'a [String], need: &'a Need) -> impl Iterator<Item = usize> + 'a {
    (0..senders.len())
        .filter(|at| need.purpose == Purpose::Join || need.nodes.contains(&senders[*at]))
}

fn is_open(port: Port, arrived: &BTreeSet<Size>) -> bool {
    arrived.contains(if port.is_udp { &Size::Empty } else { &Size::Full })
}

/// An open port gets one packet, and so does one that stays closed. A firewall may limit the rate of new connections,
/// and log those that it refuses.
fn sizes_to_try(
    port: Port,
    arrived: &BTreeSet<Size>,
    round: u8,
    was_closed: bool,
) -> &'static [Size] {
    if is_open(port, arrived) {
        return &[];
    }
    match round {
        0 if port.is_udp || was_closed => &[Size::Empty],
        0 => &[Size::Full],
        _ if arrived.is_empty() && was_closed => &[],
        _ if arrived.is_empty() => &[Size::Empty],
        // A single loss says nothing about sizes.
        _ if round == ROUNDS - 1 && !arrived.contains(&Size::Small) => &[Size::Full],
        _ => &[Size::Small, Size::Standard, Size::Full],
    }
}
