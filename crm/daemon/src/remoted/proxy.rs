//! Proxies the requests of tools on a remote node to the connection host.
//!
//! Each request uses its own session. A Systole cluster receives the tools' own frames; a Pacemaker cluster
//! receives Pacemaker's messages ([`crm_remote::inquiry`]).

use std::collections::BTreeMap;
use std::time::Duration;

use cib_xml::Doc;
use crm_api::{Response, exit};
use crm_remote::inquiry::{Inquiry, Step};
use crm_remote::message::Proxied;
use crm_remote::proxied::{IS_PROXIED, WANTS_RESPONSE, own};
use crm_remote::service::Server;
use membership_base::Instant;
use tokio::sync::mpsc;

use crate::ipc::{ClientRequest, failed, reply};

/// Maximum number of in-flight requests.
const OPEN_MAX: usize = 1000;
/// The largest request. It is sent as hexadecimal digits, in a message of 32 MiB at most.
const FRAME_MAX: usize = 15 << 20;
/// Grace period beyond the tool's own timeout.
const GRACE: Duration = Duration::from_secs(5);

/// The in-flight requests, by session.
pub(super) struct Tools {
    prefix: String,
    count: u64,
    open: BTreeMap<String, Pending>,
    /// The name of this node, as reported by Pacemaker.
    node: Option<String>,
}

struct Pending {
    tool: Tool,
    protocol: Protocol,
}

/// The requesting tool.
struct Tool {
    client: String,
    user: String,
    answer: mpsc::Sender<Response>,
    /// The deadline; `None` for a subscriber.
    until: Option<Instant>,
}

enum Protocol {
    Frames,
    Inquiry(Box<Inquiry>),
}

/// Replies to a tool without sending any message to the cluster.
fn finish(answer: &mpsc::Sender<Response>, response: Response) -> Vec<Proxied> {
    reply(answer, response);
    Vec::new()
}

impl Tools {
    /// `prefix` is prepended to all session names.
    pub(super) fn new(prefix: &str) -> Tools {
        Tools { prefix: prefix.to_owned(), count: 0, open: BTreeMap::new(), node: None }
    }

    /// Handles a request and returns the messages to send. `node` is the name of this node, if known.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        server: Option<Server>,
        node: Option<String>,
        asked: ClientRequest,
    ) -> Vec<Proxied> {
        let ClientRequest { who, request, answer } = asked;
        let Some(server) = server else {
            let reason = "this is a remote node, and no cluster is currently connected to it; check its \
                connection resource with 'crm_mon' on a cluster node";
            return finish(&answer, failed(exit::DISCONNECT, reason));
        };
        if self.open.len() >= OPEN_MAX {
            return finish(
                &answer,
                failed(exit::BUSY, "too many requests to the cluster are pending"),
            );
        }
        let until = (!request.subscribes()).then(|| now + crm_ipc::time_for(&request) + GRACE);
        let tool = Tool { client: who.client, user: who.user, answer, until };
        if server.is_systole {
            return match crm_ipc::encode(&request) {
                Ok(frame) if frame.len() > FRAME_MAX => {
                    let reason = "the request is too large for a remote node: use a cluster node";
                    finish(&tool.answer, failed(exit::DATAERR, reason))
                }
                Ok(frame) => self.open(tool, Protocol::Frames, own::SERVICE, own::wrap(&frame)),
                Err(error) => finish(&tool.answer, failed(error.exit_code(), error)),
            };
        }
        let (inquiry, step) = Inquiry::begin(request, node.or_else(|| self.node.clone()));
        self.advance(tool, Box::new(inquiry), step)
    }

    /// Handles a message for a tool and returns the messages to send.
    pub(super) fn receive(&mut self, proxied: Proxied) -> Vec<Proxied> {
        let (session, message) = match proxied {
            Proxied::Response { session, message, .. } | Proxied::Event { session, message } => {
                (session, message)
            }
            Proxied::Destroy { session } => {
                if let Some(pending) = self.open.remove(&session) {
                    let reason =
                        "the cluster node closed the connection; the request may still take effect";
                    reply(&pending.tool.answer, failed(exit::DISCONNECT, reason));
                }
                return Vec::new();
            }
            _ => return Vec::new(),
        };
        // Ignore the reply to an abandoned request.
        let Some(Pending { tool, protocol }) = self.open.remove(&session) else {
            return Vec::new();
        };
        let mut messages = Vec::new();
        match protocol {
            Protocol::Frames => {
                let response = own::unwrap(message.root())
                    .and_then(|frame| crm_ipc::decode(frame.get(4..)?).ok())
                    .unwrap_or_else(|| failed(76, "cannot parse the cluster's response"));
                let is_subscribed =
                    tool.until.is_none() && !matches!(response, Response::Failed { .. });
                if tool.answer.try_send(response).is_ok() && is_subscribed {
                    self.open.insert(session, Pending { tool, protocol: Protocol::Frames });
                } else {
                    messages.push(Proxied::Destroy { session });
                }
            }
            Protocol::Inquiry(mut inquiry) => {
                let step = inquiry.receive(message.root());
                self.node = inquiry.node().map(str::to_owned).or_else(|| self.node.take());
                if matches!(step, Step::Wait) {
                    self.open
                        .insert(session, Pending { tool, protocol: Protocol::Inquiry(inquiry) });
                } else {
                    messages.push(Proxied::Destroy { session });
                    messages.extend(self.advance(tool, inquiry, step));
                }
            }
        }
        messages
    }

    /// Handles a change or loss of the connection host.
    pub(super) fn server_changed(&mut self) {
        self.node = None;
        for pending in std::mem::take(&mut self.open).into_values() {
            let reason = "the connection to the cluster changed; the request may still take effect";
            reply(&pending.tool.answer, failed(exit::DISCONNECT, reason));
        }
    }

    /// Abandons requests that have timed out, or whose tools have disconnected.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<Proxied> {
        let is_over = |_: &String, pending: &mut Pending| {
            let Tool { answer, until, .. } = &pending.tool;
            until.is_some_and(|until| until <= now) || answer.is_closed()
        };
        let ended = self.open.extract_if(.., is_over);
        let ended = ended.map(|(session, pending)| {
            let reason = "the cluster did not respond; the request may still take effect";
            reply(&pending.tool.answer, failed(exit::TIMEOUT, reason));
            Proxied::Destroy { session }
        });
        ended.collect()
    }

    /// When [`Tools::expire`] should be called.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.open.values().filter_map(|pending| pending.tool.until).min()
    }

    fn advance(&mut self, tool: Tool, inquiry: Box<Inquiry>, step: Step) -> Vec<Proxied> {
        match step {
            Step::Ask { service, message } => {
                self.open(tool, Protocol::Inquiry(inquiry), service, message)
            }
            Step::Done(response) => finish(&tool.answer, response),
            Step::Wait => unreachable!("an inquiry waits only for the answer to a question"),
        }
    }

    fn open(
        &mut self,
        tool: Tool,
        protocol: Protocol,
        service: &str,
        message: Doc,
    ) -> Vec<Proxied> {
        self.count += 1;
        let session = format!("{}-{}", self.prefix, self.count);
        let (client, user) = (tool.client.clone(), tool.user.clone());
        self.open.insert(session.clone(), Pending { tool, protocol });
        let flags = WANTS_RESPONSE | IS_PROXIED;
        vec![
            Proxied::New { session: session.clone(), service: service.to_owned() },
            Proxied::Request { session, id: 1, flags, client, user, message },
        ]
    }
}

#[cfg(test)]
mod tests {
    use cib_store::Requester;
    use crm_api::Request;
    use crm_remote::service::Connection;

    use super::*;

    const NOW: Instant = Instant(0);

    fn ask(tools: &mut Tools, is_systole: bool) -> (Vec<Proxied>, mpsc::Receiver<Response>) {
        let (answer, answers) = mpsc::channel(1);
        let server = Some(Server { connection: Connection(1), is_systole });
        let who = Requester { user: "root".to_owned(), ..Requester::default() };
        let asked = ClientRequest { who, request: Request::RefreshAttributes, answer };
        (tools.ask(NOW, server, None, asked), answers)
    }

    fn session(messages: &[Proxied]) -> String {
        let [Proxied::New { session, .. }, Proxied::Request { .. }] = messages else {
            panic!("{messages:?}")
        };
        session.clone()
    }

    #[test]
    fn requests_use_the_protocol_of_the_connected_cluster() {
        let mut tools = Tools::new("x");
        for is_systole in [true, false] {
            let (messages, mut answers) = ask(&mut tools, is_systole);
            let session = session(&messages);
            let message = match is_systole {
                true => own::wrap(&crm_ipc::encode(&Response::Done).unwrap()),
                false => crm_remote::proxied::acknowledgement(0),
            };
            let ended = tools.receive(Proxied::Response { session, id: 1, message });
            assert!(matches!(ended[..], [Proxied::Destroy { .. }]));
            assert_eq!(answers.try_recv(), Ok(Response::Done));
        }
        assert!(tools.open.is_empty());
    }

    #[test]
    fn a_tool_gets_a_reason_if_there_is_no_answer() {
        let mut tools = Tools::new("x");
        let reason = |answers: &mut mpsc::Receiver<Response>| match answers.try_recv() {
            Ok(Response::Failed { reason, .. }) => reason,
            other => panic!("{other:?}"),
        };
        let (messages, mut answers) = ask(&mut tools, false);
        tools.receive(Proxied::Destroy { session: session(&messages) });
        assert!(reason(&mut answers).contains("closed the connection"));
        let (_, mut answers) = ask(&mut tools, false);
        tools.server_changed();
        assert!(reason(&mut answers).contains("cluster changed"));
        let (_, mut answers) = ask(&mut tools, true);
        let due = tools.poll_timeout().unwrap();
        assert!(matches!(tools.expire(due)[..], [Proxied::Destroy { .. }]));
        assert!(reason(&mut answers).contains("did not respond"));
    }
}
