//! Handles the requests of tools, such as `systole` and `crm_mon`.
//!
//! [`Node::client`] validates and authorizes a request. Reading the CIB and evaluating ACLs can be slow,
//! so the driver does both on a snapshot ([`Effect::Ask`]), and the result arrives in
//! [`Node::answered`]. [`Node::permitted`] then executes the request.
//!
//! Throughout this file, `id` is the driver's id for the request, which its reply must carry.

use cib_store::Requester;
use crm_api::inquiry::Question;
use crm_api::{EventKind, Info, Request, Response, exit};
use crm_attributes::Update;
use membership_base::{Instant, NodeId};

use super::authors::fence_client;
use super::pending_requests::FenceOriginator;
use super::{Node, Originator};
use crate::authorization::{self, Authorization, is_restricted};
use crate::query::{Answer, Asked, Outcome, Query};
use crate::{Effect, Message, REQUEST_MAX};

/// A node on which a request acts.
struct Target {
    name: String,
    /// The cluster node that runs the target's executor: the target itself, or its connection host.
    host: NodeId,
    is_remote: bool,
}

impl Target {
    fn remote_name(&self) -> Option<String> {
        self.is_remote.then(|| self.name.clone())
    }
}

impl Node {
    /// Validates and authorizes a new request.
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

        if self.only_votes() && !is_served_by_vote_only_node(&request) {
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

    /// Continues a request once the driver has evaluated its [`Effect::Ask`].
    pub(super) fn answered(&mut self, now: Instant, id: u64, answer: Answer) {
        match answer.0 {
            Outcome::Reply(response) => self.reply(id, response),
            Outcome::Change { who, operation, force } => {
                self.submit_to_store(now, Originator::Client(id), who, operation, force);
            }
            Outcome::Act { who, request } => self.permitted(now, id, who, request),
        }
    }

    /// Replies with the part of `response` that the ACLs let the user see.
    pub(super) fn show(&mut self, id: u64, who: Requester, response: Response) {
        if is_restricted(self.cib(), &who) {
            let query =
                Query { workloads: self.setup.workloads, who, asked: Asked::PartOf(response) };
            self.effects.push_back(Effect::Ask { id, query });
        } else {
            self.reply(id, response);
        }
    }

    /// Executes a request that has been authorized.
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
            Request::Watchdogs { test } => self.inquire(now, id, Question::Watchdog { test }),
            Request::Inquire(question) => match question.decode() {
                Some(question) => self.inquire(now, id, question),
                None => {
                    let reason = "the running daemon is from an older release that does not know this question; restart it";
                    self.fail(id, exit::PROTOCOL, reason);
                }
            },
            Request::SharedDisks => self.reply(id, Response::SharedDisks(self.members_disks())),
            Request::ExpireWatchdog { target } => {
                self.send(Message::ExpireWatchdog { target });
                self.reply_when_delivered(id, Response::Done);
            }
            Request::Drill(crm_api::drill::Order::Found(_))
                if !self.view.supports(membership_base::Feature::EVIDENCE) =>
            {
                self.reply(id, Response::Done);
            }
            Request::Drill(order) => {
                self.send(Message::Drill(order));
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
            Request::UpdateAttributes(updates) => self.request_attribute_updates(id, updates),
            Request::ClearAttributes { node, prefix } => {
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
                self.reply_when_delivered(id, Response::Done);
            }
            // This name is not a real attribute: it queries the histories of resources that are being probed again.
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
            Request::ConfirmFenced { target } => self.confirm_fenced(now, id, &who, target),
            Request::FencingHistory => {
                let records =
                    self.fencer.history().map(|record| (record.clone(), record.at_s)).collect();
                self.show(id, who, Response::Fencing(records));
            }
            Request::ClearFencingHistory { target } => {
                self.fencer.handle(now, crm_fencer::Input::Forget { target });
                self.reply_when_delivered(id, Response::Done);
            }
            Request::DetailedProspects => {
                let voting = self.voting.clone().map(Box::new);
                let prospects = self.prospects(now);
                let details = prospects.details();
                self.reply(id, Response::DetailedProspects(voting, Box::new((prospects, details))));
            }
            Request::Retired => self.fail(id, exit::PROTOCOL, "this request no longer exists"),
            Request::FailoverChecks => {
                self.reply(id, Response::FailoverChecks(self.readiness_results()))
            }
            Request::RepeatFailoverChecks => self.recheck_readiness(id),
            Request::Evidence => self.reply(id, Response::Evidence(self.evidence())),
            Request::ReloadService(order) => self.order_reload(now, id, &who, order),
            Request::Starts => {
                let all = self.evidence().into_iter();
                let starts = all.map(|(member, records)| (member, (&records).into()));
                self.reply(id, Response::Starts(starts.collect()));
            }
            Request::ForgetFailedStarts { node, resource } => {
                self.forget_failed_starts(id, node, resource);
            }
            Request::Readiness => self.show(id, who, Response::Readiness(self.fencer.readiness())),
            Request::FencingDevices { target } => {
                let ids = self.fencer.devices_for(target.as_deref());
                self.show(id, who, Response::Devices(ids));
            }
            Request::ForgetResource { node, resource } => match self.forget(node, resource) {
                Ok(()) => self.reply_when_delivered(id, Response::Done),
                Err(reason) => self.fail(id, exit::NOSUCH, &reason),
            },
            Request::FailResource { node, resource } => {
                let user = crate::author::name(&who);
                let reason = format!("Simulated failure, requested by {} ({user})", who.client);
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
                self.inquire(now, id, Question::Log { span: (from_ms, to_ms) })
            }
            Request::ResourceLog(selection) => {
                self.inquire(now, id, Question::ResourceLog(selection))
            }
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
            | Request::PasswordStamp { .. }
            | Request::History { .. }
            | Request::Incidents
            | Request::CheckChange(_)
            | Request::SubscribeToAlerts
            | Request::Subscribe => {
                self.fail(id, exit::ERROR, "this request must be handled by the daemon's driver");
            }
        }
    }

    fn request_attribute_updates(&mut self, id: u64, updates: Vec<Update>) {
        if let Some(update) = updates.iter().find(|update| !self.is_known_node(&update.node)) {
            let reason = format!("node {} is not known", update.node);
            return self.fail(id, exit::NOSUCH, &reason);
        }
        if let Some(update) = updates.iter().find(|update| self.is_futile_shutdown(update)) {
            let reason = format!("{} is in maintenance, so nothing is stopped there", update.node);
            return self.fail(id, exit::ERROR, &reason);
        }

        self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
        self.reply_when_delivered(id, Response::Done);
    }

    /// Accepts an operator's statement that a node is down, in place of a fence.
    fn confirm_fenced(&mut self, now: Instant, id: u64, who: &Requester, target: String) {
        if !self.may_need_fencing(&target) {
            let nodes: Vec<&str> = self.setup.nodes.values().map(String::as_str).collect();
            let reason = format!(
                "node {target} is not known, so nothing was confirmed; the nodes are {}",
                nodes.join(", ")
            );
            return self.fail(id, exit::NOSUCH, &reason);
        }

        let client = format!("{} ({})", who.client, crate::author::name(who));
        let incarnation = self.controller.incarnation(&target);
        self.fencer.handle(now, crm_fencer::Input::Confirm { target, incarnation, client });
        self.reply_when_delivered(id, Response::Done);
    }

    /// Passes an operator's order to the store, and replies once its broadcast has been delivered.
    fn order_store(&mut self, now: Instant, id: u64, order: cib_store::Input) {
        self.store.handle(now, order);
        // Settling sends the broadcast, which the reply has to wait for.
        self.settle(now);
        self.reply_when_delivered(id, Response::Done);
    }

    /// The matching attributes as `(name, node, value)`. `None` matches every name or node.
    fn attribute_values(
        &self,
        name: Option<String>,
        node: Option<String>,
    ) -> Vec<(String, String, String)> {
        let mut found = Vec::new();
        for (attribute, host, value) in self.attributes.all() {
            let name_matches = name.as_deref().is_none_or(|name| name == attribute);
            let node_matches = node.as_deref().is_none_or(|node| node == host);
            if name_matches && node_matches {
                found.push((attribute.to_owned(), host.to_owned(), value.to_owned()));
            }
        }

        // An attribute that exists, but has no value on the requested node, is reported as empty.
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
        let may_be_local = matches!(
            request,
            Request::UpdateAttributes(_)
                | Request::ClearAttributes { .. }
                | Request::QueryAttributes { .. }
        );

        for node in node_names_in(&mut request) {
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
        // An exact match comes first, because two names may differ only in case.
        if self.is_known_node(node) {
            return Some(node.to_owned());
        }

        let remotes = cib_model::remote_nodes(self.cib().root()).map(|remote| remote.name);
        let connected = self.controller.remote_nodes().map(|(name, _)| name.clone());
        let mut names = self.setup.nodes.values().cloned().chain(remotes).chain(connected);
        names.find(|name| name.eq_ignore_ascii_case(node))
    }

    /// Whether the cluster could be waiting to fence the named node, which may no longer be configured.
    fn may_need_fencing(&self, node: &str) -> bool {
        let root = self.cib().root();
        self.is_known_node(node)
            || cib_model::node_names(root).any(|(_, name)| name == node)
            || self.fencer.history().any(|record| record.target == node)
    }

    /// Cleans up a resource on a node: clears its fail counts and its operation history. `None` means all
    /// nodes or all resources. Fails if the node is unknown or not connected.
    pub(super) fn forget(
        &mut self,
        node: Option<String>,
        resource: Option<String>,
    ) -> Result<(), String> {
        let targets = self.cleanup_targets(node.as_deref(), resource.as_deref());
        if targets.is_empty() {
            // The history of a disconnected remote node is kept until the node can be probed again.
            let name = node.unwrap_or_default();
            return Err(if self.is_known_node(&name) {
                format!("no node is connected to remote node {name}")
            } else {
                format!("node {name} is not known")
            });
        }

        let suffix = resource.as_ref().map_or_else(String::new, |resource| format!("{resource}#"));
        for target in targets {
            for kind in ["fail-count-", "last-failure-"] {
                let clear = crm_attributes::Message::Clear {
                    node: target.name.clone(),
                    prefix: format!("{kind}{suffix}"),
                };
                self.send(Message::Attributes(clear));
            }
            self.forget_tolerated(&target.name, resource.as_deref());

            // For a node that was shut down, this releases the resource's `shutdown-lock`, so the node must
            // be named explicitly.
            if node.is_some() || self.view.members.contains(&target.host) {
                self.send(Message::Controller(crm_controller::Message::Forget {
                    to: target.host,
                    remote: target.remote_name(),
                    resource: resource.clone(),
                    tag: None,
                }));
            }
        }
        Ok(())
    }

    /// The nodes that a cleanup applies to: the named one, or all.
    fn cleanup_targets(&self, node: Option<&str>, resource: Option<&str>) -> Vec<Target> {
        let mut targets = self.targets();
        if let Some(name) = node {
            targets.retain(|target| target.name == name);
        }

        // A remote node that was shut down has no connection host, but may hold a `shutdown-lock`. The
        // message is then addressed to this node, which suffices because the DC receives it too.
        if targets.is_empty()
            && let Some(name) = node
            && let Some(resource) = resource
            && self.is_locked_to(name, resource)
        {
            targets.push(Target { name: name.to_owned(), host: self.setup.local, is_remote: true });
        }
        targets
    }

    /// All configured cluster nodes, followed by the connected remote nodes.
    fn targets(&self) -> Vec<Target> {
        let mut targets = Vec::new();
        for (id, name) in &self.setup.nodes {
            targets.push(Target { name: name.clone(), host: *id, is_remote: false });
        }
        for (name, host) in self.controller.remote_nodes() {
            targets.push(Target { name: name.clone(), host, is_remote: true });
        }
        targets
    }

    /// Makes a node report a simulated failure of a resource.
    fn fail_resource(&mut self, id: u64, node: &str, resource: String, reason: String) {
        let is_online =
            |target: &Target| target.is_remote || self.view.members.contains(&target.host);
        let target =
            self.targets().into_iter().find(|target| target.name == node && is_online(target));
        let Some(target) = target else {
            return self.fail(id, exit::NOSUCH, &format!("node {node} is not a member"));
        };

        let order = crm_controller::Message::FailResource {
            to: target.host,
            remote: target.remote_name(),
            resource,
            reason,
        };
        self.send(Message::Controller(order));
        self.reply_when_delivered(id, Response::Done);
    }

    /// Whether the name is that of a cluster node or a remote node.
    ///
    /// A remote node stays known after its definition is deleted: its agents run until its connection has
    /// stopped, and a guest's machine is stopped even later.
    pub(super) fn is_known_node(&self, node: &str) -> bool {
        let root = self.cib().root();
        self.setup.nodes.values().any(|name| name == node)
            || self.controller.remote_nodes().any(|(name, _)| name == node)
            || cib_model::remote_nodes(root).any(|remote| remote.name == node)
            || cib_model::RecordedNode::all(root).any(|n| n.is_remote() && n.id() == Some(node))
    }

    /// The state of this node and of the cluster.
    pub(super) fn info(&self, now: Instant) -> Info {
        let name_of = |id| self.setup.nodes.get(&id).cloned();
        let describe_node =
            |(id, name): (&NodeId, &String)| (*id, name.clone(), self.view.members.contains(id));
        Info {
            local: self.setup.local,
            name: self.name().to_owned(),
            cluster: self.setup.cluster.clone(),
            dc: self.controller.dc().and_then(name_of),
            state: self.controller.phase().name().to_owned(),
            quorate: self.view.quorate,
            nodes: self.setup.nodes.iter().map(describe_node).collect(),
            awaited: self.controller.awaited(now),
            fenced: self.controller.fenced_nodes(),
            detained: self.detained_nodes(),
            waits_for: self.controller.waits_for(),
            version: self.setup.version.clone(),
        }
    }

    /// Replies at once. Procedures make requests too, but take no replies.
    pub(super) fn reply(&mut self, id: u64, response: Response) {
        if id != super::procedures::OWN_CLIENT {
            self.effects.push_back(Effect::Reply { id, response });
        }
    }

    pub(super) fn fail(&mut self, id: u64, code: i32, reason: &str) {
        self.reply(id, Response::Failed { code, reason: reason.to_owned() });
    }
}

/// The node names in a request.
fn node_names_in(request: &mut Request) -> Vec<&mut String> {
    match request {
        Request::UpdateAttributes(updates) => {
            updates.iter_mut().map(|update| &mut update.node).collect()
        }
        Request::ClearAttributes { node, .. }
        | Request::QueryAttributes { node: Some(node), .. }
        | Request::Fence { target: node, .. }
        | Request::ConfirmFenced { target: node }
        | Request::ClearFencingHistory { target: Some(node) }
        | Request::FencingDevices { target: Some(node) }
        | Request::ForgetResource { node: Some(node), .. }
        | Request::ForgetFailedStarts { node: Some(node), .. }
        | Request::FailResource { node, .. }
        | Request::ReloadService(crm_api::reload::Order { from: Some(node), .. })
        | Request::Ping { node, .. } => vec![node],
        _ => Vec::new(),
    }
}

/// A vote-only node keeps no cluster state, so it serves only requests about itself.
fn is_served_by_vote_only_node(request: &Request) -> bool {
    matches!(
        request,
        Request::Info
            | Request::Absences
            | Request::CibProblems
            | Request::StopWaitingForCib
            | Request::Shutdown
    )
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
            | Request::Starts
            | Request::Evidence
            | Request::DetailedProspects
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
