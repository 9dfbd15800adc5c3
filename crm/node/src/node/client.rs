//! Handles client requests.

use cib_store::Requester;
use crm_api::{EventKind, Info, Request, Response, exit};
use crm_attributes::Update;
use membership_base::{Instant, NodeId};

use super::authors::fence_client;
use super::log::Topic;
use super::pending_requests::FenceOriginator;
use super::{Node, Originator};
use crate::authorization::{self, Authorization, is_restricted};
use crate::query::{Answer, Asked, Outcome, Query};
use crate::{Effect, Message, REQUEST_MAX};

impl Node {
    pub(super) fn client(&mut self, now: Instant, id: u64, who: Requester, request: Request) {
        // Reject a request that is too large for the ring before anything waits for its delivery.
        let size = postcard::to_extend(&request, Vec::new()).map_or(usize::MAX, |b| b.len());
        if size > REQUEST_MAX {
            let reason = format!(
                "the request size of {size} bytes exceeds the cluster message limit of {REQUEST_MAX}; \
                 split it into smaller changes"
            );
            self.fail(id, exit::DATAERR, &reason);
            return;
        }
        let is_answered = matches!(
            request,
            Request::Info
                | Request::Absences
                | Request::CibProblems
                | Request::StopWaitingForCib
                | Request::Shutdown
        );
        if self.only_votes() && !is_answered {
            let reason = "this is a vote-only node (votes_only in corosync.conf) and has no cluster \
                status: run this command on another node";
            return self.fail(id, exit::DISCONNECT, reason);
        }
        let request = self.with_known_names(request);
        let asked = match (self.authorize(&who, &request), request) {
            (Authorization::Denied(response), _) => return self.reply(id, response),
            (Authorization::SubjectToAcls, Request::Cib { operation, force }) => {
                Asked::Cib { operation, force }
            }
            (Authorization::SubjectToAcls, request) => Asked::Act(request),
            (Authorization::Allowed, Request::Cib { operation, force }) if operation.is_query() => {
                Asked::Cib { operation, force }
            }
            (Authorization::Allowed, request) => return self.permitted(now, id, who, request),
        };
        self.effects.push_back(Effect::Ask {
            id,
            query: Query { workloads: self.setup.workloads, who, asked },
        });
    }

    /// Decides whether a user may make a request. The node applies this to every [`crate::Input::Client`]; a
    /// driver may answer a request itself only if it is [`Authorization::Allowed`].
    pub fn authorize(&self, who: &Requester, request: &Request) -> Authorization {
        authorization::authorize(self.setup.workloads, self.cib(), who, request)
    }

    /// Filters an event for a subscriber; `None` if it is hidden entirely.
    pub fn visible_event(&self, who: &Requester, event: &EventKind) -> Option<EventKind> {
        match event {
            _ if !is_restricted(self.cib(), who) => Some(event.clone()),
            // For details, the subscriber reads the CIB, subject to its ACLs.
            EventKind::CibChanged(_) => Some(EventKind::CibChanged(None)),
            _ => None,
        }
    }

    /// Handles the result of a query.
    pub(super) fn answered(&mut self, now: Instant, id: u64, answer: Answer) {
        match answer.0 {
            Outcome::Reply(response) => self.reply(id, response),
            Outcome::Change { who, operation, force } => {
                self.submit_to_store(now, Originator::Client(id), who, operation, force);
            }
            Outcome::Act { who, request } => self.permitted(now, id, who, request),
        }
    }

    /// Sends the part of `response` that the user may see.
    pub(super) fn show(&mut self, id: u64, who: Requester, response: Response) {
        if is_restricted(self.cib(), &who) {
            let query =
                Query { workloads: self.setup.workloads, who, asked: Asked::PartOf(response) };
            self.effects.push_back(Effect::Ask { id, query });
        } else {
            self.reply(id, response);
        }
    }

    pub(super) fn permitted(&mut self, now: Instant, id: u64, who: Requester, request: Request) {
        if is_subject_to_backpressure(&request) && self.own_messages.is_backlogged() {
            let reason = "too many requests are queued for the ring; try again in a moment";
            return self.fail(id, exit::BUSY, reason);
        }
        self.record_author(now, &who, &request);

        match request {
            Request::Cib { operation, force } => {
                self.submit_to_store(now, Originator::Client(id), who, operation, force)
            }
            Request::CibProblems => self.reply(id, Response::CibProblems(self.cib_problems())),
            Request::Watchdogs { test } => self.begin_survey(now, id, test),
            Request::SharedDisks => self.reply(id, Response::SharedDisks(self.members_disks())),
            Request::ExpireWatchdog { target } => {
                self.send(crate::Message::ExpireWatchdog { target });
                self.reply_when_delivered(id, Response::Done);
            }
            Request::Procedures => self.list_procedures(now, id, &who),
            Request::OrderProcedure(order) => self.order_procedure(now, id, who, &order),
            Request::StopWaitingForCib => self.order_store(now, id, cib_store::Input::StopWaiting),
            Request::DismissCibLosses => self.order_store(now, id, cib_store::Input::DismissLosses),
            Request::KeepSecret(_) if self.awaits_cib() => {
                self.fail(id, exit::QUORUM, &self.describe_wait().unwrap_or_default());
            }
            Request::KeepSecret(change) => {
                self.with_secrets(now, |secrets, cx| secrets.request_change(cx, id, change))
            }
            Request::UpdateAttributes(updates) => {
                let is_known = |u: &Update| self.knows(&u.node);
                if let Some(unknown) = updates.iter().find(|u| !is_known(u)) {
                    let reason = format!("node {} is not known", unknown.node);
                    return self.fail(id, exit::NOSUCH, &reason);
                }
                if let Some(update) = updates.iter().find(|update| self.is_futile_shutdown(update))
                {
                    let reason =
                        format!("{} is in maintenance, so nothing is stopped there", update.node);
                    return self.fail(id, exit::ERROR, &reason);
                }
                self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
                self.reply_when_delivered(id, Response::Done);
            }
            Request::ClearAttributes { node, prefix } => {
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
                self.reply_when_delivered(id, Response::Done);
            }
            Request::QueryAttributes { name: Some(name), .. }
                if name == crm_procedures::reprobes::ATTRIBUTE =>
            {
                let histories = self.reprobes.all(now).into_iter();
                let found = histories.map(|(node, xml)| (name.clone(), node, xml)).collect();
                self.show(id, who, Response::Attributes(found));
            }
            Request::QueryAttributes { name, node } => {
                let found = self.attribute_values(name, node);
                self.show(id, who, Response::Attributes(found));
            }
            Request::RefreshAttributes => {
                self.attributes.handle(now, crm_attributes::Input::Refresh);
                self.reply(id, Response::Done);
            }
            Request::Fence { target, action, timeout_ms, delay_ms, tag } => {
                let action = match action.parse::<crm_fencer::FenceAction>() {
                    Ok(action) => action,
                    Err(reason) => return self.fail(id, exit::USAGE, &reason),
                };
                let input = crm_fencer::Input::Request {
                    ticket: self.pending_requests.begin_fence(FenceOriginator::Client(id)),
                    incarnation: self.controller.incarnation(&target),
                    target,
                    action,
                    client: fence_client(&who, tag.as_deref()),
                    timeout_ms,
                    unless_returned: false,
                    delay_ms,
                };
                self.fencer.handle(now, input);
            }
            Request::ConfirmFenced { target } if !self.may_need_fencing(&target) => {
                let nodes: Vec<&str> = self.setup.nodes.values().map(String::as_str).collect();
                let reason = format!(
                    "node {target} is not known, so nothing was confirmed; the nodes are {}",
                    nodes.join(", ")
                );
                self.fail(id, exit::NOSUCH, &reason);
            }
            Request::ConfirmFenced { target } => {
                let client = format!("{} ({})", who.client, who.user);
                let incarnation = self.controller.incarnation(&target);
                self.fencer.handle(now, crm_fencer::Input::Confirm { target, incarnation, client });
                self.reply_when_delivered(id, Response::Done);
            }
            Request::FencingHistory => {
                let all = self.fencer.history().map(|r| (r.clone(), r.at_s)).collect();
                self.show(id, who, Response::Fencing(all));
            }
            Request::ClearFencingHistory { target } => {
                self.fencer.handle(now, crm_fencer::Input::Forget { target });
                self.reply_when_delivered(id, Response::Done);
            }
            Request::Prospects => {
                let voting = self.voting.clone().map(Box::new);
                self.reply(id, Response::Prospects(voting, self.prospects(now)));
            }
            Request::FailoverChecks => {
                self.reply(id, Response::FailoverChecks(self.readiness_results()))
            }
            Request::RepeatFailoverChecks => self.recheck_readiness(id),
            Request::Readiness => self.show(id, who, Response::Readiness(self.fencer.readiness())),
            Request::FencingDevices { target } => {
                let ids = self.fencer.devices_for(target.as_deref());
                self.show(id, who, Response::Devices(ids));
            }
            Request::ForgetResource { node, resource } => self.forget_request(id, node, resource),
            Request::FailResource { node, resource } => {
                let reason =
                    format!("Simulated failure, requested by {} ({})", who.client, who.user);
                self.fail_resource(id, &node, resource, reason);
            }
            Request::Info => {
                let info = Box::new(self.info(now));
                self.show(id, who, Response::Info(info));
            }
            Request::Absences => {
                self.reply(id, Response::Absences(self.controller.absences().to_vec()));
            }
            Request::Log { from_ms, to_ms } => {
                self.query_logs(now, id, Topic::Span((from_ms, to_ms)))
            }
            Request::ResourceLog(selection) => self.query_resource_logs(now, id, selection),
            Request::AwaitIdle { timeout_ms } => self.await_idle(now, id, timeout_ms),
            Request::Ping { node, timeout_ms } => self.ping(now, id, who, node, timeout_ms),
            Request::Objections => self.ask_for_objections(id),
            Request::Shutdown => {
                self.reply(id, Response::Done);
                self.shut_down(now);
            }
            Request::Alone(_) => {
                let reason =
                    "this request is only for stand-alone daemons: in a cluster, change the CIB";
                self.fail(id, exit::ERROR, reason);
            }
            Request::Membership
            | Request::Cmap { .. }
            | Request::ExpectVotes(_)
            | Request::CancelWaitForAll
            | Request::Reload { .. }
            | Request::ActFor { .. }
            | Request::CheckLogin { .. }
            | Request::History { .. }
            | Request::Incidents
            | Request::CheckChange(_)
            | Request::Subscribe => {
                self.fail(id, exit::ERROR, "this request must be handled by the daemon's driver");
            }
        }
    }

    /// Passes an operator's order to the store, and replies once its broadcast has been delivered.
    fn order_store(&mut self, now: Instant, id: u64, order: cib_store::Input) {
        self.store.handle(now, order);
        self.settle(now);
        self.reply_when_delivered(id, Response::Done);
    }

    /// The values of one attribute or all, on one node or all: name, node and value.
    fn attribute_values(
        &self,
        name: Option<String>,
        node: Option<String>,
    ) -> Vec<(String, String, String)> {
        let wanted =
            |have: &str, want: &Option<String>| want.as_deref().is_none_or(|want| want == have);
        let all = self.attributes.all();
        let found: Vec<_> = all
            .filter(|(n, host, _)| wanted(n, &name) && wanted(host, &node))
            .map(|(n, host, value)| (n.to_owned(), host.to_owned(), value.to_owned()))
            .collect();
        match (name, node) {
            (Some(name), Some(node)) if found.is_empty() && self.attributes.exists(&name) => {
                vec![(name, node, String::new())]
            }
            _ => found,
        }
    }

    /// Canonicalizes the node names in a request. As in Pacemaker, names are case-insensitive, and an
    /// attribute request with no node or `localhost` refers to this node.
    fn with_known_names(&self, mut request: Request) -> Request {
        let (nodes, may_be_local): (Vec<&mut String>, bool) = match &mut request {
            Request::UpdateAttributes(updates) => {
                (updates.iter_mut().map(|update| &mut update.node).collect(), true)
            }
            Request::ClearAttributes { node, .. }
            | Request::QueryAttributes { node: Some(node), .. } => (vec![node], true),
            Request::Fence { target: node, .. }
            | Request::ConfirmFenced { target: node }
            | Request::ClearFencingHistory { target: Some(node) }
            | Request::FencingDevices { target: Some(node) }
            | Request::ForgetResource { node: Some(node), .. }
            | Request::FailResource { node, .. }
            | Request::Ping { node, .. } => (vec![node], false),
            _ => (Vec::new(), false),
        };
        for node in nodes {
            match self.known_name(node) {
                Some(name) => *node = name,
                None if may_be_local && (node.is_empty() || node == "localhost") => {
                    self.name().clone_into(node);
                }
                None => {}
            }
        }
        request
    }

    /// The configured spelling of the name of a cluster node or remote node.
    fn known_name(&self, node: &str) -> Option<String> {
        if node.is_empty() {
            return None;
        }
        // Two names may differ only in case.
        if self.knows(node) {
            return Some(node.to_owned());
        }
        let remotes = cib_model::remote_nodes(self.cib().root()).map(|remote| remote.name);
        let connected = self.controller.remote_nodes().map(|(name, _)| name.clone());
        let mut names = self.setup.nodes.values().cloned().chain(remotes).chain(connected);
        names.find(|name| name.eq_ignore_ascii_case(node))
    }

    /// Whether the cluster could be waiting to fence this node, which may no longer be configured.
    fn may_need_fencing(&self, node: &str) -> bool {
        let root = self.cib().root();
        self.knows(node)
            || cib_model::node_names(root).any(|(_, name)| name == node)
            || self.fencer.history().any(|record| record.target == node)
    }

    fn forget_request(&mut self, id: u64, node: Option<String>, resource: Option<String>) {
        match self.forget(node, resource) {
            Ok(()) => self.reply_when_delivered(id, Response::Done),
            Err(reason) => self.fail(id, exit::NOSUCH, &reason),
        }
    }

    /// Clears fail counts and history. Fails if the node is unknown or not connected.
    pub(super) fn forget(
        &mut self,
        node: Option<String>,
        resource: Option<String>,
    ) -> Result<(), String> {
        let is_meant = |name: &String| node.as_ref().is_none_or(|n| n == name);
        let members = self.setup.nodes.iter().filter(|(_, name)| is_meant(name));
        let members = members.map(|(id, name)| (*id, name.clone(), None));
        let remotes = self.controller.remote_nodes().filter(|(name, _)| is_meant(name));
        let remotes = remotes.map(|(name, router)| (router, name.clone(), Some(name.clone())));
        let mut targets: Vec<(NodeId, String, Option<String>)> = members.chain(remotes).collect();
        // A remote node that was shut down has no connection host, but the DC also receives this message.
        if let (Some(name), Some(resource)) = (&node, &resource)
            && targets.is_empty()
            && self.is_locked_to(name, resource)
        {
            targets.push((self.setup.local, name.clone(), Some(name.clone())));
        }
        if targets.is_empty() {
            let name = node.unwrap_or_default();
            // Keep the node's history until the node can be probed again.
            let reason = match self.knows(&name) {
                true => format!("no node is connected to remote node {name}"),
                false => format!("node {name} is not known"),
            };
            return Err(reason);
        }
        for (to, name, remote) in targets {
            let suffix = resource.as_ref().map_or_else(String::new, |r| format!("{r}#"));
            for prefix in ["fail-count-", "last-failure-"] {
                let (node, prefix) = (name.clone(), format!("{prefix}{suffix}"));
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
            }
            self.forget_tolerated(&name, resource.as_deref());
            // For a node that was shut down, this releases the resource's `shutdown-lock`, so the node must
            // be named explicitly.
            if node.is_some() || self.view.members.contains(&to) {
                self.send(Message::Controller(crm_controller::Message::Forget {
                    to,
                    remote,
                    resource: resource.clone(),
                    tag: None,
                }));
            }
        }
        Ok(())
    }

    fn fail_resource(&mut self, id: u64, node: &str, resource: String, reason: String) {
        let named = |id: &&NodeId| self.setup.nodes.get(id).is_some_and(|name| name == node);
        let member = self.view.members.iter().find(named).map(|to| (*to, None));
        let router = || self.controller.remote_nodes().find(|(name, _)| *name == node);
        let remote = || router().map(|(name, router)| (router, Some(name.clone())));
        let Some((to, remote)) = member.or_else(remote) else {
            return self.fail(id, exit::NOSUCH, &format!("node {node} is not a member"));
        };
        let order = crm_controller::Message::FailResource { to, remote, resource, reason };
        self.send(Message::Controller(order));
        self.reply_when_delivered(id, Response::Done);
    }

    /// Whether this is a node of the cluster or a remote node. A remote node outlives its definition: its agents
    /// run until its connection has stopped, and a guest's machine is stopped even later.
    fn knows(&self, node: &str) -> bool {
        let root = self.cib().root();
        self.setup.nodes.values().any(|name| name == node)
            || self.controller.remote_nodes().any(|(name, _)| name == node)
            || cib_model::remote_nodes(root).any(|remote| remote.name == node)
            || cib_model::RecordedNode::all(root).any(|n| n.is_remote() && n.id() == Some(node))
    }

    /// The state of this node and of the cluster.
    pub(super) fn info(&self, now: Instant) -> Info {
        let name_of = |id| self.setup.nodes.get(&id).cloned();
        let node =
            |(id, name): (&NodeId, &String)| (*id, name.clone(), self.view.members.contains(id));
        Info {
            local: self.setup.local,
            name: self.name().to_owned(),
            cluster: self.setup.cluster.clone(),
            dc: self.controller.dc().and_then(name_of),
            state: self.controller.phase().name().to_owned(),
            quorate: self.view.quorate,
            nodes: self.setup.nodes.iter().map(node).collect(),
            awaited: self.controller.awaited(now),
            fenced: self.controller.fenced_nodes(),
            detained: self.detained_nodes(),
            waits_for: self.controller.waits_for(),
            version: self.setup.version.clone(),
        }
    }

    pub(super) fn reply(&mut self, id: u64, response: Response) {
        if id != super::procedures::OWN_CLIENT {
            self.effects.push_back(Effect::Reply { id, response });
        }
    }

    pub(super) fn fail(&mut self, id: u64, code: i32, reason: &str) {
        self.reply(id, Response::Failed { code, reason: reason.to_owned() });
    }
}

/// Whether a request is refused while too many replies wait for the ring. Queries are not, and changes of
/// the CIB or of secrets do not use that queue.
fn is_subject_to_backpressure(request: &Request) -> bool {
    !matches!(
        request,
        Request::Cib { .. }
            | Request::KeepSecret(_)
            | Request::QueryAttributes { .. }
            | Request::FencingHistory
            | Request::FencingDevices { .. }
            | Request::Readiness
            | Request::FailoverChecks
            | Request::Prospects
            | Request::Info
            | Request::Absences
            | Request::CibProblems
            | Request::Watchdogs { .. }
            | Request::Procedures
            | Request::OrderProcedure(_)
            | Request::AwaitIdle { .. }
            | Request::Ping { .. }
    )
}
