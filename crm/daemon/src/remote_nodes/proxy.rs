//! Serves requests from tools and agents on a remote node.
//!
//! Each has a session with one of Pacemaker's services. Its requests are translated to our own protocol and
//! handled like those of a local tool. As in Pacemaker, ACLs identify the client by the remote node's name,
//! regardless of the user running the tool: the node's administrator is not a cluster administrator.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_store::ErrorKind;
use cib_xml::Doc;
use crm_api::{Info, Request, Response, exit};
use crm_attributes::Update;
use crm_remote::message::Proxied;
use crm_remote::proxied::{
    WANTS_RESPONSE, acknowledgement, attributes, cib, controller, fencer, own,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::clock::wall;
use crate::ipc::{IpcContext, failed};

/// Limits on concurrent sessions per remote node, and on outstanding requests per session.
const SESSIONS_MAX: usize = 256;
const REQUESTS_MAX: usize = 16;
/// Maximum number of concurrent requests per remote node. The daemon treats all its tools as one user, and
/// this matches the per-user queue limit.
const CONCURRENT_REQUESTS_MAX: usize = 16;

pub(super) struct Tools {
    node: String,
    ipc_context: Arc<IpcContext>,
    outbound: mpsc::Sender<Proxied>,
    permits: Arc<Semaphore>,
    sessions: BTreeMap<String, Session>,
    /// Background tasks for the remote node itself.
    tasks: JoinSet<()>,
}

struct Session {
    service: String,
    /// Aborted when the session ends.
    requests: JoinSet<()>,
}

impl Tools {
    pub(super) fn new(
        node: &str,
        ipc_context: Arc<IpcContext>,
        outbound: mpsc::Sender<Proxied>,
    ) -> Tools {
        let (sessions, tasks) = Default::default();
        let permits = Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX));
        Tools { node: node.to_owned(), ipc_context, outbound, permits, sessions, tasks }
    }

    /// Handles a message from the remote node. Replies are sent to the connection task.
    pub(super) fn receive(&mut self, message: Proxied) {
        while self.tasks.try_join_next().is_some() {}
        match message {
            Proxied::New { session, service } => {
                let services = [
                    attributes::SERVICE,
                    cib::SERVICE,
                    cib::SERVICE_TO_READ,
                    controller::SERVICE,
                    fencer::SERVICE,
                    own::SERVICE,
                ];
                let is_served = services.contains(&service.as_str());
                if is_served && self.sessions.len() < SESSIONS_MAX {
                    let new = Session { service, requests: JoinSet::new() };
                    self.sessions.insert(session, new);
                } else {
                    let reason = match is_served {
                        true => "too many tools are connected from that node",
                        false => "the service is available only on cluster nodes",
                    };
                    info!("a tool on {} cannot use the service {service}: {reason}", self.node);
                    self.disconnect(session);
                }
            }
            Proxied::Request { session, id, flags, client, message, .. } => {
                let Some(open) = self.sessions.get_mut(&session) else {
                    return self.disconnect(session);
                };
                while open.requests.try_join_next().is_some() {}
                if open.requests.len() >= REQUESTS_MAX {
                    self.sessions.remove(&session);
                    return self.disconnect(session);
                }
                let caller = Caller {
                    node: self.node.clone(),
                    ipc_context: Arc::clone(&self.ipc_context),
                    outbound: self.outbound.clone(),
                    permits: Arc::clone(&self.permits),
                    session,
                    id,
                    wants_response: flags & WANTS_RESPONSE != 0,
                    client: format!("{client} on {}", self.node),
                };
                let service = open.service.clone();
                open.requests.spawn(async move { caller.serve(&service, message).await });
            }
            Proxied::Destroy { session } => _ = self.sessions.remove(&session),
            Proxied::ShutdownRequest => self.shut_down(),
            // Only the cluster sends these.
            Proxied::Response { .. }
            | Proxied::Event { .. }
            | Proxied::ShutdownAck
            | Proxied::ShutdownNack => {}
        }
    }

    fn disconnect(&mut self, session: String) {
        let outbound = self.outbound.clone();
        // If the connection has ended, so have its sessions.
        let disconnect = async move { drop(outbound.send(Proxied::Destroy { session }).await) };
        self.tasks.spawn(disconnect);
    }

    /// Requests that the node's resources be stopped, and then its connection.
    fn shut_down(&mut self) {
        info!("remote node {} is shutting down", self.node);
        let (ipc_context, outbound, node) =
            (Arc::clone(&self.ipc_context), self.outbound.clone(), self.node.clone());
        self.tasks.spawn(async move {
            let now = wall().as_secs().to_string();
            let request = Request::UpdateAttributes(vec![Update::set(&node, "shutdown", &now)]);
            let response = first_response(&ipc_context, "root", format!("the remote node {node}"), request).await;
            let answer = match response {
                Response::Done => Proxied::ShutdownAck,
                response => {
                    let reason = reason(response);
                    warn!(
                        "remote node {node} is shutting down with its resources still running: {reason}"
                    );
                    Proxied::ShutdownNack
                }
            };
            // Ignore the error if the connection has ended.
            let _ = outbound.send(answer).await;
        });
    }
}

/// The sender of an outstanding request.
struct Caller {
    node: String,
    ipc_context: Arc<IpcContext>,
    outbound: mpsc::Sender<Proxied>,
    permits: Arc<Semaphore>,
    session: String,
    id: u32,
    wants_response: bool,
    client: String,
}

impl Caller {
    async fn serve(&self, service: &str, message: Doc) {
        let permit = self.permits.acquire().await;
        match service {
            attributes::SERVICE => self.serve_attributes(&message).await,
            controller::SERVICE => self.serve_controller(&message).await,
            fencer::SERVICE => self.serve_fencer(&message).await,
            own::SERVICE => self.serve_own(&message, permit).await,
            _ => self.serve_cib(&message, service == cib::SERVICE_TO_READ).await,
        }
    }

    async fn respond(&self, message: Doc) {
        if self.wants_response {
            let (session, id) = (self.session.clone(), self.id);
            // Ignore the error if the connection has ended.
            let _ = self.outbound.send(Proxied::Response { session, id, message }).await;
        }
    }

    async fn send_event(&self, message: Doc) {
        let session = self.session.clone();
        // As above.
        let _ = self.outbound.send(Proxied::Event { session, message }).await;
    }

    async fn refuse(&self, code: i32, reason: &str) {
        info!("refused a request from {}: {reason}", self.client);
        self.respond(acknowledgement(code)).await;
    }

    async fn ask(&self, request: Request) -> Response {
        first_response(&self.ipc_context, self.user(&request), self.client.clone(), request).await
    }

    /// The user whose permissions apply. Agents need access to the attributes of their own node.
    fn user(&self, request: &Request) -> &str {
        let is_own = match request {
            Request::UpdateAttributes(updates) => updates.iter().all(|u| u.node == self.node),
            Request::ClearAttributes { node, .. }
            | Request::QueryAttributes { node: Some(node), .. } => *node == self.node,
            _ => false,
        };
        if is_own { "root" } else { &self.node }
    }

    async fn serve_attributes(&self, message: &Doc) {
        use attributes::Request as Asked;
        let or_here = |name: String| if name.is_empty() { self.node.clone() } else { name };
        let requests = match Asked::read(message.root()) {
            Ok(Asked::Query { name, node }) => return self.values(name, node).await,
            Ok(Asked::Update { pattern: Some(pattern), .. }) => {
                let reason = format!(
                    "updating attributes by pattern ('{pattern}') is not supported on \
                    remote nodes"
                );
                return self.refuse(exit::USAGE, &reason).await;
            }
            Ok(Asked::Update { mut update, .. }) => {
                update.node = or_here(update.node);
                vec![Request::UpdateAttributes(vec![update])]
            }
            Ok(Asked::ClearFailures { node, resource, operation, interval }) => {
                let node = or_here(node);
                let of = match (resource.as_str(), operation.as_str()) {
                    ("", _) => String::new(),
                    (resource, "") => format!("{resource}#"),
                    (resource, operation) => {
                        let ms = cib_model::parse_ms(&interval).unwrap_or(0);
                        format!("{resource}#{operation}_{ms}")
                    }
                };
                let prefixes = [format!("fail-count-{of}"), format!("last-failure-{of}")];
                let clear = |prefix| Request::ClearAttributes { node: node.clone(), prefix };
                prefixes.map(clear).into()
            }
            Ok(Asked::Forget { node }) => {
                vec![Request::ClearAttributes { node: or_here(node), prefix: String::new() }]
            }
            Ok(Asked::Refresh) => vec![Request::RefreshAttributes],
            Err(error) => return self.refuse(exit::DATAERR, &error.to_string()).await,
        };
        for request in requests {
            if let Response::Failed { code, reason } = self.ask(request).await {
                return self.refuse(code, &reason).await;
            }
        }
        self.respond(acknowledgement(exit::OK)).await;
    }

    async fn values(&self, name: String, node: Option<String>) {
        let request = Request::QueryAttributes { name: Some(name.clone()), node };
        match self.ask(request).await {
            Response::Attributes(found) => {
                let name = Some(name).filter(|_| !found.is_empty());
                let values = found.into_iter().map(|(_, node, value)| (node, Some(value)));
                let values = attributes::Values { name, values: values.collect() };
                self.respond(values.to_doc()).await;
            }
            Response::Failed { code, reason } => self.refuse(code, &reason).await,
            other => self.refuse(exit::ERROR, &reason(other)).await,
        }
    }

    async fn serve_cib(&self, message: &Doc, only_reads: bool) {
        let call = match cib::Request::read(message.root()) {
            Ok(cib::Request::Register { .. }) => {
                let token = self.session.clone();
                return self.respond(cib::Answer::Registered { token }.to_doc()).await;
            }
            Ok(cib::Request::Notify { is_on: false, .. }) => {
                return self.respond(acknowledgement(exit::OK)).await;
            }
            Ok(cib::Request::Notify { kind, .. }) => {
                let reason = format!("remote nodes cannot subscribe to CIB notifications ({kind})");
                return self.refuse(exit::USAGE, &reason).await;
            }
            Ok(cib::Request::Call(call)) => call,
            Err(error) => return self.refuse(exit::DATAERR, &error.to_string()).await,
        };
        let is_query = matches!(call.operation, cib_store::Operation::Query { .. });
        let response = if only_reads && !is_query {
            failed(exit::INSUFFICIENT_PRIVILEGES, "this session is read-only")
        } else {
            self.ask(Request::Cib { operation: call.operation, force: call.force }).await
        };
        let result = match response {
            // The cluster's own output is always parseable.
            Response::Cib(found) => {
                Ok(found.and_then(|text| Doc::parse(&text).ok()).map(with_known_schema))
            }
            Response::Failed { code, .. } => {
                Err(ErrorKind::from_exit_code(code).unwrap_or(ErrorKind::Invalid))
            }
            _ => Ok(None),
        };
        let answer = cib::Answer::Done { call: call.id, result }.to_doc();
        if call.is_synchronous {
            return self.respond(answer).await;
        }
        self.respond(acknowledgement(exit::OK)).await;
        if !call.discards_answer {
            self.send_event(answer).await;
        }
    }

    async fn serve_fencer(&self, message: &Doc) {
        use fencer::Request as Asked;
        let (call, target, request) = match Asked::read(message.root()) {
            Ok(Asked::Register { .. }) => {
                let token = self.session.clone();
                return self.respond(fencer::Answer::Registered { token }.to_doc()).await;
            }
            // Tools detect a disconnect themselves.
            Ok(Asked::Notify { is_on, kind }) if !is_on || kind == "st_notify_disconnect" => {
                return self.respond(acknowledgement(exit::OK)).await;
            }
            Ok(Asked::Notify { kind, .. }) if kind != "st_notify_fence" => {
                let reason = format!("remote nodes cannot subscribe to fencing events ({kind})");
                return self.refuse(exit::USAGE, &reason).await;
            }
            // A tool sends this before it requests fencing.
            Ok(Asked::Notify { .. }) | Err(_) => {
                let reason = "remote nodes can only view and clear the fencing history";
                return self.disconnect(reason).await;
            }
            Ok(Asked::History { call, target }) => (call, target, Request::FencingHistory),
            Ok(Asked::Forget { call, target }) => {
                (call, None, Request::ClearFencingHistory { target })
            }
        };
        let records = match self.ask(request).await {
            Response::Fencing(records) => records,
            Response::Done => Vec::new(),
            Response::Failed { code, reason } => return self.refuse(code, &reason).await,
            other => return self.refuse(exit::ERROR, &reason(other)).await,
        };
        let records = records.into_iter().map(|(record, _)| record);
        let wanted = records.filter(|r| target.as_ref().is_none_or(|target| *target == r.target));
        let entries = wanted.map(fencer::Entry::from).collect();
        self.respond(fencer::Answer::History { call, entries }.to_doc()).await;
    }

    /// Disconnects a tool that would otherwise wait forever for an event.
    async fn disconnect(&self, reason: &str) {
        info!("disconnecting {}: {reason}", self.client);
        let session = self.session.clone();
        // If the connection has ended, so has the session.
        let _ = self.outbound.send(Proxied::Destroy { session }).await;
    }

    async fn serve_controller(&self, message: &Doc) {
        let Ok(request) = controller::Request::read(message.root()) else {
            let reason = "remote nodes can query the controller only for node information; use a cluster \
                node";
            return self.disconnect(reason).await;
        };
        self.respond(acknowledgement(exit::OK)).await;
        if request.command == controller::Command::Hello {
            return;
        }
        let Response::Info(info) = self.ask(Request::Info).await else { return };
        let (from, answer) = match request.command {
            controller::Command::Ping { node } => {
                // If that node does not reply, the tool times out.
                let Some(node) = node.or(info.dc) else { return };
                let ping = Request::Ping { node, timeout_ms: crm_api::Pong::WAIT_MAX_MS };
                let Response::Pong(pong) = self.ask(ping).await else { return };
                let state = pong.state.unwrap_or_else(|| "unknown".to_owned());
                (pong.node, controller::Answer::State { state })
            }
            command => (info.name.clone(), self.answer(&info, command)),
        };
        let (reference, to) = (request.reference, request.sender);
        self.send_event(controller::Reply { reference, to, from, answer }.to_doc()).await;
    }

    fn answer(&self, info: &Info, command: controller::Command) -> controller::Answer {
        use controller::{Answer, Command, Member};
        let member = |(id, name, is_member): &(membership_base::NodeId, String, bool)| Member {
            id: id.0,
            name: name.clone(),
            state: if *is_member { "member" } else { "lost" }.to_owned(),
        };
        match command {
            Command::Nodes => Answer::Nodes(info.nodes.iter().map(member).collect()),
            Command::Node { id, name } => {
                let is_wanted = |node: &&(membership_base::NodeId, String, bool)| {
                    name.as_ref().map_or(node.0.0 == id, |name| node.1 == *name)
                };
                let has_quorum = info.quorate;
                let is_here = name.as_ref().map_or(id == 0, |name| *name == self.node);
                let node = match info.nodes.iter().find(is_wanted) {
                    // Tools on a remote node query their own node without knowing its name.
                    _ if is_here => {
                        Member { id: 0, name: self.node.clone(), state: "member".to_owned() }
                    }
                    Some(node) => member(node),
                    None => Member::default(),
                };
                Answer::Node { node, is_remote: is_here, has_quorum }
            }
            Command::Ping { .. } | Command::Hello => Answer::State { state: info.state.clone() },
        }
    }

    async fn serve_own(&self, message: &Doc, permit: impl Send) {
        let frame = own::unwrap(message.root()).unwrap_or_default();
        let request = match crm_ipc::decode(frame.get(4..).unwrap_or_default()) {
            Ok(request) => own::from_node(request, &self.node),
            Err(error) => Err(Response::Failed { code: 76, reason: error.to_string() }),
        };
        // Release the permit: the operations being waited for may need permits for their own requests.
        let mut permit = (!matches!(request, Ok(Request::AwaitIdle { .. } | Request::Ping { .. })))
            .then_some(permit);
        let ask = async {
            let request = request?;
            self.ipc_context.ask(self.user(&request), self.client.clone(), request).await
        };
        let mut answers = match ask.await {
            Ok(answers) => answers,
            Err(refusal) => return self.respond(frame_of(refusal)).await,
        };
        let mut is_first = true;
        while let Some(response) = answers.recv().await {
            let frame = frame_of(own::to_node(response, &self.node));
            match std::mem::take(&mut is_first) {
                true => self.respond(frame).await,
                false => self.send_event(frame).await,
            }
            // Subscribers keep receiving events without holding a permit.
            drop(permit.take());
        }
    }
}

/// Pacemaker's tools fail on a schema that their release lacks. 3.9 is the last one in Debian 12, and 4.0 has mostly
/// removed syntax.
fn with_known_schema(mut cib: Doc) -> Doc {
    let schema = cib.root().attr("validate-with").unwrap_or_default();
    if schema == "pacemaker-3.10" || schema.starts_with("pacemaker-4.") {
        cib.set_attr(cib.root_id(), "validate-with", "pacemaker-3.9");
    }
    cib
}

fn frame_of(response: Response) -> Doc {
    let too_large = |error| crm_ipc::encode(&failed(exit::ERROR, error)).unwrap_or_default();
    own::wrap(&crm_ipc::encode(&response).unwrap_or_else(too_large))
}

/// Submits a request and waits for the first response.
async fn first_response(
    ipc_context: &IpcContext,
    user: &str,
    client: String,
    request: Request,
) -> Response {
    let gone = || failed(exit::DISCONNECT, "the cluster node does not respond");
    match ipc_context.ask(user, client, request).await {
        Ok(mut answers) => answers.recv().await.unwrap_or_else(gone),
        Err(refusal) => refusal,
    }
}

fn reason(response: Response) -> String {
    match response {
        Response::Failed { reason, .. } => reason,
        _ => "the response does not match the request".to_owned(),
    }
}

#[cfg(test)]
mod tests;
