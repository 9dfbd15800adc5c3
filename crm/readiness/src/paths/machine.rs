//! [`Paths`]: when a node makes a trial, and the steps of one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::Instant;

use super::findings::{Findings, Firewall, Tried};
use super::trial::Trial;
use super::{Interface, Job, Message, Need, Place, Port, Probe, Route, Target};

/// A closed port is named, and its repair noticed, within this time. A trial costs two messages and a packet for each
/// port and sender.
const INTERVAL: Duration = Duration::from_secs(30);
/// The delay after a change, which lets a recovery go first.
const SETTLE: Duration = Duration::from_secs(3);
/// A probe was sent before the message that says so, but may take another route.
const FLIGHT: Duration = Duration::from_millis(200);
/// For a step that waits for the driver or for other members. `firewall-cmd` takes seconds on a small host.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the ports of a server that runs nowhere are still tried, unless a node is missing. That covers its restart.
/// A node that has joined since does not know them, so a lasting difference would look like a defect.
const PORTS_KEPT: Duration = Duration::from_secs(120);
/// A member that gets to this round has a new finding.
const ROUND_OF_NEWS: u8 = 2;

/// `R` identifies the request of a tool.
#[derive(Debug)]
pub enum Input<R> {
    /// This node's name, and the other members that can send. Without any, nothing is tried.
    Members {
        local: String,
        others: Vec<String>,
    },
    Enabled(bool),
    /// The needs of the configuration.
    Listed(Vec<Need>),
    /// Make a trial now, with these further needs.
    Request(R, Vec<Need>),
    Delivered(String, Message),
    /// The result of [`Job::Listen`], or why this host cannot listen.
    Listening {
        trial: u32,
        interfaces: Result<BTreeMap<Place, Interface>, String>,
    },
    /// A probe has passed the firewall.
    Arrived {
        trial: u32,
        target: Target,
        mark: u16,
    },
    /// The result of [`Job::Send`].
    Sent {
        asker: String,
        trial: u32,
        round: u8,
        routes: Vec<Route>,
    },
    /// The result of [`Job::Identify`], in its order.
    Identified {
        trial: u32,
        firewalls: Vec<Firewall>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub enum Effect<R> {
    Job(Job),
    Broadcast(Message),
    Publish(Findings),
    Answer(R, Tried),
}

enum Step {
    Opening,
    /// With the probes of the senders that have yet to confirm them.
    Sending {
        round: u8,
        awaited: BTreeMap<String, Vec<Probe>>,
    },
    /// All probes of the round are on their way.
    Landing {
        round: u8,
    },
    /// With the findings for the configuration, and then those for each request.
    Identifying(Vec<Findings>),
}

struct Running<R> {
    trial: Trial,
    requests: Vec<R>,
    step: Step,
    until: Instant,
}

/// The trials of one node; see the module documentation.
pub struct Paths<R> {
    local: String,
    others: Vec<String>,
    is_enabled: bool,
    needs: Vec<Need>,
    /// The ports on which each ordinary server has last listened, and when. Its recovery needs them.
    server_ports: BTreeMap<String, (BTreeSet<Port>, Instant)>,
    /// The requests for the next trial. The node bounds their number.
    requests: Vec<(R, Vec<Need>)>,
    running: Option<Running<R>>,
    last_number: u32,
    last_began: Instant,
    due: Instant,
    findings: Findings,
    effects: VecDeque<Effect<R>>,
}

impl<R> Default for Paths<R> {
    fn default() -> Paths<R> {
        Paths {
            local: String::new(),
            others: Vec::new(),
            is_enabled: false,
            needs: Vec::new(),
            server_ports: BTreeMap::new(),
            requests: Vec::new(),
            running: None,
            last_number: 0,
            last_began: Instant::default(),
            due: Instant::default(),
            findings: Findings::default(),
            effects: VecDeque::new(),
        }
    }
}

impl<R> Paths<R> {
    pub fn handle(&mut self, now: Instant, input: Input<R>) {
        match input {
            Input::Members { local, mut others } => {
                // Each node prefers those after it, so that all get their share.
                others.sort_by_cached_key(|node| (*node < local, node.clone()));
                if (&local, &others) != (&self.local, &self.others) {
                    (self.local, self.others) = (local, others);
                    self.start_over(now);
                }
            }
            Input::Enabled(is_enabled) if is_enabled == self.is_enabled => {}
            Input::Enabled(is_enabled) => {
                self.is_enabled = is_enabled;
                self.start_over(now);
            }
            Input::Listed(needs) if needs == self.needs => {}
            Input::Listed(needs) => {
                self.needs = needs;
                self.due = self.due.min(now + SETTLE);
            }
            Input::Request(request, _) if !self.is_active() => {
                self.effects.push_back(Effect::Answer(request, Tried::default()));
            }
            Input::Request(request, needs) => self.requests.push((request, needs)),
            Input::Delivered(sender, message) => self.delivered(now, sender, message),
            Input::Sent { asker, trial, round, routes } => {
                let sent = Message::Sent { asker, trial, round, routes };
                self.effects.push_back(Effect::Broadcast(sent));
            }
            Input::Listening { trial, interfaces } => self.listening(now, trial, interfaces),
            Input::Arrived { trial, target, mark } => {
                if let Some(running) = self.running_as(trial) {
                    running.trial.arrived(target, mark);
                    self.skip_wait(now);
                }
            }
            Input::Identified { trial, firewalls } => {
                if self.running_as(trial).is_some() {
                    self.finish(&firewalls);
                }
            }
        }
    }

    /// `listening` gives the ports of the ordinary servers that run anywhere.
    pub fn handle_timeout(
        &mut self,
        now: Instant,
        listening: impl FnOnce() -> BTreeMap<String, BTreeSet<Port>>,
    ) {
        if self.poll_timeout().is_none_or(|at| at > now) {
            return;
        }
        match self.running.as_ref().map(|running| &running.step) {
            None => self.begin(now, listening()),
            Some(Step::Landing { round }) => self.ask(now, round + 1),
            Some(Step::Identifying(_)) => self.finish(&[]),
            Some(Step::Opening | Step::Sending { .. }) => self.give_up(),
        }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.running {
            Some(running) => Some(running.until),
            None if !self.is_active() => None,
            None if !self.requests.is_empty() => Some(Instant::default()),
            None => Some(self.due),
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect<R>> {
        self.effects.pop_front()
    }

    fn is_active(&self) -> bool {
        self.is_enabled && !self.others.is_empty()
    }

    fn running_as(&mut self, number: u32) -> Option<&mut Running<R>> {
        self.running.as_mut().filter(|running| running.trial.number == number)
    }

    fn start_over(&mut self, now: Instant) {
        self.give_up();
        self.due = now + SETTLE;

        // Nobody could see a repair any more.
        if !self.is_active() {
            self.publish(Findings::default());
            for (request, _) in std::mem::take(&mut self.requests) {
                self.effects.push_back(Effect::Answer(request, Tried::default()));
            }
        }
    }

    fn give_up(&mut self) {
        let Some(running) = self.running.take() else { return };
        self.effects.push_back(Effect::Job(Job::StopListening));

        let untried = Some("the other nodes have not sent their packets in time".to_owned());
        let tried = Tried { asked: Findings { untried, ..Findings::default() }, news: None };
        for request in running.requests {
            self.effects.push_back(Effect::Answer(request, tried.clone()));
        }
    }

    fn note_server_ports(&mut self, now: Instant, mut listening: BTreeMap<String, BTreeSet<Port>>) {
        let mut earlier = std::mem::take(&mut self.server_ports);
        for need in self.needs.iter().filter(|need| need.ports.is_empty()) {
            let is_present = |node: &String| *node == self.local || self.others.contains(node);
            let lacks_node = !need.nodes.iter().all(is_present);

            if let Some(ports) = listening.remove(&need.service)
                && !ports.is_empty()
            {
                self.server_ports.insert(need.service.clone(), (ports, now));
            } else if let Some((ports, seen_at)) = earlier.remove(&need.service)
                && (lacks_node || now.since(seen_at) < PORTS_KEPT)
            {
                self.server_ports.insert(need.service.clone(), (ports, seen_at));
            }
        }
    }

    fn begin(&mut self, now: Instant, listening: BTreeMap<String, BTreeSet<Port>>) {
        self.note_server_ports(now, listening);
        let mut needs = Vec::new();
        for need in &self.needs {
            match self.server_ports.get(&need.service) {
                _ if !need.ports.is_empty() => needs.push((None, need.clone())),
                Some((ports, _)) => {
                    needs.push((None, Need { ports: ports.clone(), ..need.clone() }))
                }
                None => {}
            }
        }

        let mut requests = Vec::new();
        for (position, (request, own)) in self.requests.drain(..).enumerate() {
            needs.extend(own.into_iter().map(|need| (Some(position), need)));
            requests.push(request);
        }

        self.last_number = self.last_number.wrapping_add(1);
        self.last_began = now;
        self.due = now + INTERVAL;

        let trial = Trial::new(self.last_number, needs, &self.others, &self.findings);
        let listen = Job::Listen { trial: trial.number, places: trial.places() };
        self.effects.push_back(Effect::Job(listen));
        self.running =
            Some(Running { trial, requests, step: Step::Opening, until: now + STEP_TIMEOUT });
    }

    fn listening(
        &mut self,
        now: Instant,
        number: u32,
        interfaces: Result<BTreeMap<Place, Interface>, String>,
    ) {
        let Some(running) = self.running_as(number) else { return };
        match interfaces {
            Ok(interfaces) => {
                running.trial.set_interfaces(interfaces);
                self.ask(now, 0);
            }
            Err(reason) => {
                let untried = Findings { untried: Some(reason), ..Findings::default() };
                running.step = Step::Identifying(vec![untried; running.requests.len() + 1]);
                self.finish(&[]);
            }
        }
    }

    /// Begins a round, or judges if nothing is left to ask.
    fn ask(&mut self, now: Instant, round: u8) {
        let Some(running) = &mut self.running else { return };
        let probes = running.trial.probes(round);
        if probes.is_empty() {
            return self.judge(now);
        }

        running.step = Step::Sending { round, awaited: probes.iter().cloned().collect() };
        running.until = now + STEP_TIMEOUT;
        let ask = Message::Ask { trial: running.trial.number, round, probes };
        self.effects.push_back(Effect::Broadcast(ask));
    }

    fn delivered(&mut self, now: Instant, sender: String, message: Message) {
        match message {
            Message::Ask { trial, round, probes } => {
                let Some((_, probes)) = probes.into_iter().find(|(node, _)| *node == self.local)
                else {
                    return;
                };
                let send = Job::Send { asker: sender, trial, round, probes };
                self.effects.push_back(Effect::Job(send));

                // What a closed port means depends on whether it is closed here too.
                if round == ROUND_OF_NEWS && now.since(self.last_began) > SETTLE {
                    self.due = now;
                }
            }
            Message::Sent { asker, trial, round, routes } if asker == self.local => {
                let Some(running) = self.running_as(trial) else { return };
                let Step::Sending { round: current, awaited } = &mut running.step else { return };
                if *current != round {
                    return;
                }

                let Some(asked) = awaited.remove(&sender) else { return };
                running.trial.sent(&sender, &asked, &routes);
                if awaited.is_empty() {
                    running.step = Step::Landing { round };
                    running.until = now + FLIGHT;
                    self.skip_wait(now);
                }
            }
            Message::Sent { .. } => {}
        }
    }

    fn skip_wait(&mut self, now: Instant) {
        if let Some(Running { trial, step: Step::Landing { .. }, .. }) = &self.running
            && trial.is_all_open()
        {
            self.judge(now);
        }
    }

    fn judge(&mut self, now: Instant) {
        let Some(running) = &mut self.running else { return };
        let requests = (0..running.requests.len()).map(Some);
        let mut all = Vec::from_iter(
            [None].into_iter().chain(requests).map(|request| running.trial.findings(request)),
        );

        // The firewall is looked up only for a new finding, because its tools are slow.
        let mut is_known = true;
        for closed in all.iter_mut().flat_map(|findings| &mut findings.closed) {
            let mut earlier = self.findings.closed.iter();
            match earlier.find(|old| (old.address, old.port) == (closed.address, closed.port)) {
                Some(old) => closed.firewall = old.firewall.clone(),
                None => is_known = false,
            }
        }

        let closed = all.iter().flat_map(|findings| &findings.closed);
        let sources = closed.filter_map(|closed| running.trial.source_of(closed)).collect();
        running.step = Step::Identifying(all);
        running.until = now + STEP_TIMEOUT;
        if is_known {
            self.finish(&[]);
        } else {
            let identify = Job::Identify { trial: running.trial.number, sources };
            self.effects.push_back(Effect::Job(identify));
        }
    }

    fn finish(&mut self, firewalls: &[Firewall]) {
        let is_judged = |running: &mut Running<R>| matches!(running.step, Step::Identifying(_));
        let Some(Running { requests, step: Step::Identifying(mut all), .. }) =
            self.running.take_if(is_judged)
        else {
            return;
        };
        self.effects.push_back(Effect::Job(Job::StopListening));

        let closed = all.iter_mut().flat_map(|findings| &mut findings.closed);
        for (closed, firewall) in closed.zip(firewalls) {
            closed.firewall = firewall.clone();
        }

        let standing = all.remove(0);
        let news = (standing != self.findings).then(|| standing.clone());
        self.publish(standing);
        for (request, asked) in requests.into_iter().zip(all) {
            self.effects.push_back(Effect::Answer(request, Tried { asked, news: news.clone() }));
        }
    }

    fn publish(&mut self, findings: Findings) {
        if findings != self.findings {
            self.findings = findings.clone();
            self.effects.push_back(Effect::Publish(findings));
        }
    }
}
