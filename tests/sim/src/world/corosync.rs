//! Daemons on top of Corosync. Systole's ring, with its process groups and vote counter, stands in for
//! Corosync. Here it is a separate program, which keeps voting when its host's daemon exits or hangs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::{NodeId, PROTOCOL, View};
use membership_cpg::{self as cpg, ClientId, Name};
use membership_quorum::Rules;
use membership_synchrony::{Effect, Group, Input, Process, Ring};

use super::resources::PLAYED;
use super::{Scenario, World, votes};

/// The time allowed for a daemon restart before its host is fenced.
pub(super) const RESTART_TIME: Duration = Duration::from_secs(2);

/// Whether a random run uses Corosync; about one in ten do. Never with a witness, vote-only nodes or
/// shrinking expected votes, where Systole's vote counter behaves differently from Corosync's.
pub(super) fn is_used(scenario: &Scenario) -> bool {
    let rules = votes::rules(&scenario.names(), scenario.seed);
    let is_plain = rules.device.is_none()
        && rules.last_man_standing.is_none()
        && !rules.allow_downscale
        && rules.votes_only.is_empty();
    scenario.seed > PLAYED && scenario.seed % 19 < 3 && is_plain
}

/// A daemon's connection to Corosync.
pub(crate) struct Member {
    pub(super) group: Group,
    client: ClientId,
    /// Inputs that the daemon has not read yet.
    reports: VecDeque<Input>,
    seen: Seen,
}

/// The group and ring state that a daemon has read so far.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Seen {
    processes: BTreeSet<Process>,
    ring: u64,
    hosts: Vec<NodeId>,
}

/// Unique view numbers for the checks. The daemons' own numbers reset when they all restart, and may be equal
/// in different partitions.
#[derive(Default)]
pub(super) struct ViewNumbers(BTreeMap<(u64, Seen), u64>);

impl ViewNumbers {
    /// The number of a view that a member has at this point.
    fn of(&mut self, member: &Member, view: &View) -> u64 {
        let next = self.0.len() as u64 + 1;
        *self.0.entry((view.id, member.seen.clone())).or_insert(next)
    }
}

/// Corosync numbers its rings in steps of four, and ours in steps of 1024.
fn ring_of(node: NodeId, seq: u64) -> Ring {
    Ring { node: node.0, seq: seq / 256 }
}

fn process(process: &cpg::Process) -> Process {
    Process { node: process.node, pid: process.pid }
}

impl World {
    /// Starts Corosync on a host unless it is already running.
    pub(super) fn start_corosync(&mut self, id: NodeId) {
        if self.hosts[&id].ring.is_none() {
            let now = self.now;
            let incarnation = self.host(id).next_incarnation(now);
            self.host(id).ring = Some(self.new_ring(id, incarnation, PROTOCOL));
            self.start_ring(id);
        }
    }

    /// Corosync crashes.
    pub(super) fn kill_corosync(&mut self, id: NodeId) {
        if self.on_corosync {
            self.host(id).ring = None;
            self.fail(id, "the connection to Corosync has ended".to_owned());
        }
    }

    /// A newly started daemon joins the daemons' process group.
    pub(super) fn join_group(&mut self, id: NodeId) {
        let (now, rules) = (self.now, Rules { me: id, ..self.rules.clone() });
        let host = self.host(id);
        let (Some(ring), Some(daemon)) = (&mut host.ring, &mut host.daemon) else { return };
        host.pids += 1;
        let (me, client) = (Process { node: id, pid: host.pids }, ClientId(daemon.incarnation));
        let group = Name::try_from(b"systole".to_vec()).unwrap_or_default();
        ring.programs.groups.connected(client);
        ring.programs.groups.join(client, group, me.pid, true).expect("the process is new");
        let mut member_of = Group::new(now, me, host.release.versions(), rules);
        if daemon.node.was_last_standing() {
            member_of.resume();
        }
        daemon.member = Some(Member {
            group: member_of,
            client,
            reports: VecDeque::new(),
            seen: Seen::default(),
        });
        self.report_quorum(id);
        self.tell_programs(id);
    }

    /// A daemon hangs for a while, but Corosync keeps running.
    pub(super) fn hang(&mut self, id: NodeId, time: Duration) {
        let until = self.now + time;
        if self.member(id).is_some() {
            let host = self.host(id);
            host.hangs_until = host.hangs_until.max(until);
        }
    }

    /// A daemon leaves the group.
    pub(super) fn leave_group(&mut self, id: NodeId) {
        let member = self.host(id).daemon.as_mut().and_then(|daemon| daemon.member.take());
        self.disconnect(id, member);
    }

    /// Corosync detects a closed connection.
    pub(super) fn disconnect(&mut self, id: NodeId, member: Option<Member>) {
        let now = self.now;
        if let Some((ring, member)) = self.host(id).ring.as_mut().zip(member) {
            ring.programs.groups.disconnected(now, member.client);
            self.tell_programs(id);
        }
    }

    fn member(&mut self, id: NodeId) -> Option<&mut Member> {
        self.host(id).daemon.as_mut()?.member.as_mut()
    }

    /// Queues an input for a host's daemon.
    pub(super) fn tell_member(&mut self, id: NodeId, input: Input) {
        if let Some(member) = self.member(id) {
            member.reports.push_back(input);
        }
    }

    /// Sends a daemon the quorum state of the last ring.
    pub(super) fn report_quorum(&mut self, id: NodeId) {
        let Some(ring) = &self.hosts[&id].ring else { return };
        let (last, quorate) = (ring.programs.at.ring, ring.views.view().quorate);
        self.tell_member(id, Input::Quorum { ring: ring_of(last.rep, last.seq), quorate });
    }

    /// Forwards a group event to a daemon, as `libcpg` does.
    pub(super) fn report_group(&mut self, id: NodeId, effect: &cpg::Effect) {
        let Some(client) = self.member(id).map(|member| member.client) else { return };
        let input = match effect {
            cpg::Effect::Changed { to, members, left, .. } if to.contains(&client) => {
                let left = left.iter().map(|(left, _)| process(left)).collect();
                Input::Members { members: members.iter().map(process).collect(), left }
            }
            cpg::Effect::Ring { to, ring, members } if to.contains(&client) => {
                Input::Ring(ring_of(ring.node, ring.seq), members.clone())
            }
            cpg::Effect::Message { to, from, bytes, start, .. } if to.contains(&client) => {
                Input::Message { from: process(from), bytes: bytes[*start..].to_vec() }
            }
            _ => return,
        };
        self.tell_member(id, input);
    }

    /// Executes the next effect of a daemon's group, or reads its next report. Returns whether there was any
    /// work.
    pub(super) fn member_step(&mut self, id: NodeId) -> bool {
        let now = self.now;
        let Some(member) = self.member(id) else { return false };
        if let Some(effect) = member.group.poll_effect() {
            self.member_effect(id, effect);
            return true;
        }
        let Some(input) = member.reports.pop_front() else { return false };
        let seen = &mut member.seen;
        match &input {
            Input::Members { members, .. } => seen.processes.clone_from(members),
            Input::Ring(ring, hosts) => (seen.ring, seen.hosts) = (ring.seq, hosts.clone()),
            _ => {}
        }
        member.group.handle(now, input);
        true
    }

    fn member_effect(&mut self, id: NodeId, effect: Effect) {
        let host = self.hosts.get_mut(&id).expect("every configured node has a host");
        let member = host.daemon.as_ref().and_then(|daemon| daemon.member.as_ref());
        let Some((ring, member)) = host.ring.as_mut().zip(member) else { return };
        match effect {
            Effect::Send(bytes) => {
                ring.programs.groups.send(member.client, &bytes).expect("it has joined");
                self.tell_programs(id);
            }
            Effect::View(view) => {
                // A transitional view carries the quorum state of the previous ring.
                if view.id == member.group.view().id {
                    self.checker
                        .votes(&View { members: member.seen.hosts.clone(), ..view.clone() });
                }
                let number = self.view_numbers.of(member, &view);
                self.install(id, number, view, false);
            }
            Effect::Silent { view, node, since } => self.tell_silence(id, view, node, since),
            Effect::Deliver(delivered) => self.delivered(id, delivered),
            Effect::Configure => {}
            Effect::Warning(text) => self.heard(id, &text),
            Effect::Excluded(reason) => self.fail(id, reason),
        }
    }

    /// Ends a daemon's membership with an error. A hung daemon learns of it later.
    fn fail(&mut self, id: NodeId, reason: String) {
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.own.push_back(crm_node::Input::Fail { reason });
        }
        self.leave_group(id);
        self.wake_at(id, self.now);
    }
}
