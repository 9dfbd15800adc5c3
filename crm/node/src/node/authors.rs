//! Records who has asked for each action, in the history of every member.
//!
//! Every authorized request passes [`Node::record_author`], whichever front end or procedure has made it. Changes of
//! the CIB carry their author themselves, and are recorded when they are applied.

use cib_model::redaction;
use cib_store::{Requester, Version};
use cib_xml::Doc;
use common_text::shortened;
use crm_api::{ProcedureOrder, Request};
use crm_attributes::{Change, Update};
use crm_controller::Level;
use crm_history::{Fact, ticket_actions};
use crm_procedures::orders;
use crm_service::expiry::OF_WEB_SERVER;
use membership_base::{Instant, NodeId};

use super::Node;
use crate::{Message, author};

/// Maximum length of an action's description, in bytes.
const ACTION_MAX: usize = 500;
/// Maximum number of nodes in one entry.
const NODES_MAX: usize = 64;

/// The `client` of a fence, which the fencing history and the incident show.
///
/// The tag stays at the end, where drills look for it. Root is left out, so that the tools print what Pacemaker's do.
pub(super) fn fence_client(who: &Requester, tag: Option<&str>) -> String {
    let program = tag.map_or(who.client.clone(), |tag| format!("{}.{tag}", who.client));
    match author::name(who) {
        "" | "root" => program,
        user => format!("{user} via {program}"),
    }
}

/// The fields of an entry that describe the action.
fn action<'a>(
    text: impl AsRef<str>,
    nodes: impl IntoIterator<Item = &'a String>,
    resource: Option<&str>,
) -> crm_history::Request {
    crm_history::Request {
        action: shortened(text.as_ref(), ACTION_MAX).into_owned(),
        nodes: nodes.into_iter().take(NODES_MAX).cloned().collect(),
        resources: resource.into_iter().map(str::to_owned).collect(),
        ..crm_history::Request::default()
    }
}

fn by(who: &Requester, action: crm_history::Request) -> crm_history::Request {
    let Requester { user, client, command, .. } = author::named(who);
    crm_history::Request { user, client, command, ..action }
}

impl Node {
    pub(super) fn record_author(&mut self, now: Instant, who: &Requester, request: &Request) {
        let Some(action) = self.describe(who, request) else { return };
        let at_ms = self.wall_ms(now);
        self.recorded_requests += 1;
        let id = format!("request-{}-{at_ms}-{}", self.setup.local, self.recorded_requests);
        let entry =
            crm_history::Request { id, at_ms, node: self.name().to_owned(), ..by(who, action) };

        // This node does not wait for the delivery: it may be about to leave, or to be fenced.
        self.log(Level::Notice, entry.to_string());
        self.record(now, Fact::Requested(entry.clone()));
        if self.view.members.len() > 1 && !self.only_votes() {
            self.send(Message::Requested(entry));
        }
    }

    pub(super) fn author_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        entry: crm_history::Request,
    ) {
        if sender != self.setup.local {
            self.record(now, Fact::Requested(entry));
        }
    }

    /// Call on every member for a user's change of the status section, which leads to this version.
    pub(super) fn record_ticket_author(
        &mut self,
        now: Instant,
        who: &Requester,
        origin: NodeId,
        version: Version,
        patch: &Doc,
    ) {
        let actions = ticket_actions(patch);
        if actions.is_empty() {
            return;
        }

        let entry = crm_history::Request {
            id: format!("request-{version}"),
            at_ms: self.wall_ms(now),
            node: self.name_of(origin).unwrap_or_default(),
            ..by(who, action(actions.join(", "), [], None))
        };
        self.record(now, Fact::Requested(entry));
    }

    /// `None` for a request that changes nothing, or that is recorded when it is applied.
    fn describe(&self, who: &Requester, request: &Request) -> Option<crm_history::Request> {
        let general = |text: &str| action(text, [], None);
        let on_node = |text: String, node: &String| action(text, [node], None);

        Some(match request {
            // Agents set their attributes in every monitor.
            Request::UpdateAttributes(_) | Request::ClearAttributes { .. } if who.may_be_agent => {
                return None;
            }
            // A web server publishes these by itself, and they end with it.
            Request::ClearAttributes { prefix, .. } if prefix == OF_WEB_SERVER => return None,
            Request::UpdateAttributes(updates) => return self.describe_updates(updates),
            Request::ClearAttributes { node, prefix } => {
                on_node(format!("delete the attributes {prefix}* of {node}"), node)
            }
            Request::RefreshAttributes => general("write all attributes to the CIB again"),

            Request::Fence { target, action, .. } if action == "on" => {
                on_node(format!("unfence {target}"), target)
            }
            Request::Fence { target, action, .. } => {
                on_node(format!("fence {target} ({action})"), target)
            }
            Request::ConfirmFenced { target } => {
                on_node(format!("confirm that {target} is down"), target)
            }
            Request::ExpireWatchdog { target } => {
                on_node(format!("let the watchdog of {target} expire"), target)
            }
            Request::ClearFencingHistory { target } => {
                let of = target.as_deref().unwrap_or("all nodes");
                action(format!("clear the fencing history of {of}"), target, None)
            }

            Request::ForgetResource { node, resource } => {
                let what = resource.as_deref().unwrap_or("all resources");
                let on = node.as_deref().unwrap_or("all nodes");
                action(format!("clean up {what} on {on}"), node, resource.as_deref())
            }
            Request::ForgetFailedStarts { node, resource } => {
                let what = resource.as_deref().unwrap_or("all resources");
                let on = node.as_deref().unwrap_or("all nodes");
                action(format!("declare {what} repaired on {on}"), node, resource.as_deref())
            }
            Request::ReloadService(crm_api::reload::Order { resource, from, .. }) => {
                let source = from.as_ref().map(|node| format!(" with the files of {node}"));
                action(
                    format!("reload {resource}{}", source.unwrap_or_default()),
                    from,
                    Some(resource),
                )
            }
            Request::FailResource { node, resource } => {
                action(format!("treat {resource} on {node} as failed"), [node], Some(resource))
            }
            Request::KeepSecret(change) => {
                let verb = if change.value.is_some() { "set" } else { "delete" };
                let text = format!("{verb} the secret value of {}", change.place);
                action(text, [], Some(change.place.resource()))
            }

            Request::OrderProcedure(ProcedureOrder::Begin(json)) => {
                general(&format!("begin the {}", orders::title(self.setup.workloads, json)?))
            }
            Request::OrderProcedure(ProcedureOrder::Cancel(id)) => {
                general(&format!("cancel procedure {id}"))
            }
            Request::OrderProcedure(ProcedureOrder::Complete(id)) => {
                general(&format!("complete procedure {id}"))
            }

            Request::ExpectVotes(votes) => general(&format!("set the expected votes to {votes}")),
            Request::CancelWaitForAll => general("unblock quorum without waiting for all nodes"),
            Request::StopWaitingForCib => {
                general("continue without the nodes that may have a newer CIB")
            }
            Request::DismissCibLosses => general("dismiss the reports of lost changes"),
            Request::Reload { new_key: true, .. } => general("rotate the cluster key"),
            Request::Reload { text: Some(_), .. } => general("replace corosync.conf"),
            Request::Reload { .. } => general("reload corosync.conf"),
            Request::Shutdown => {
                on_node(format!("stop the daemon of {}", self.name()), &self.name().to_owned())
            }

            Request::Cib { .. }
            | Request::QueryAttributes { .. }
            | Request::FencingHistory
            | Request::FencingDevices { .. }
            | Request::Info
            | Request::Membership
            | Request::Cmap { .. }
            | Request::SubscribeToAlerts
            | Request::Subscribe
            | Request::Absences
            | Request::ActFor { .. }
            | Request::Alone(_)
            | Request::Readiness
            | Request::CheckLogin { .. }
            | Request::PasswordStamp { .. }
            | Request::History { .. }
            | Request::Log { .. }
            | Request::AwaitIdle { .. }
            | Request::Ping { .. }
            | Request::FailoverChecks
            | Request::RepeatFailoverChecks
            | Request::Incidents
            | Request::ResourceLog(_)
            | Request::CibProblems
            | Request::Procedures
            | Request::Watchdogs { .. }
            | Request::CheckChange(_)
            | Request::SharedDisks
            | Request::Objections
            | Request::Inquire(_)
            | Request::Starts
            | Request::Evidence
            | Request::Drill(_)
            | Request::DetailedProspects
            | Request::Retired => return None,
        })
    }

    /// Leaves out private attributes, which are messages between programs, and values that a script only repeats.
    fn describe_updates(&self, updates: &[Update]) -> Option<crm_history::Request> {
        let mut clauses = Vec::new();
        let mut nodes = Vec::new();
        let is_ordered =
            |update: &&Update| !update.private && !update.name.starts_with(OF_WEB_SERVER);
        for Update { name, node, change, .. } in updates.iter().filter(is_ordered) {
            let old = self.attributes.get(node, name);
            clauses.push(match change {
                Change::Set(value) if old != Some(value) => {
                    format!("set {name}={} on {node}", redaction::value(name, value))
                }
                Change::Add(number) => format!("add {number} to {name} on {node}"),
                Change::Delete if old.is_some() => format!("delete {name} on {node}"),
                Change::Set(_) | Change::Delete | Change::Keep => continue,
            });
            nodes.push(node);
        }

        nodes.dedup();
        (!clauses.is_empty()).then(|| action(clauses.join(", "), nodes, None))
    }
}
