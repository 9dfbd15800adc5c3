//! Messages between a tool on the remote node and a service of the cluster.

use cib_xml::{Doc, Node};

use super::{Malformed, missing, number_or_0, required, set, set_text, text_of};

/// A message of a tool's session on the remote node, or about the node's shutdown.
#[derive(Clone, Debug)]
pub enum Proxied {
    /// A tool has connected to a service.
    New {
        session: String,
        /// The service: `cib_rw`, `attrd`, …
        service: String,
    },
    /// A request from a tool.
    Request {
        session: String,
        /// Request id, echoed in the response.
        id: u32,
        /// Local IPC flags that specify how the tool waits for the response.
        flags: u32,
        /// The tool's name.
        client: String,
        /// The user running the tool.
        user: String,
        message: Doc,
    },
    /// The response to a request.
    Response {
        session: String,
        /// The request id.
        id: u32,
        message: Doc,
    },
    /// An event for the tool.
    Event { session: String, message: Doc },
    /// The session has ended.
    Destroy { session: String },
    /// The remote node wants to shut down and asks the cluster to stop its resources.
    ShutdownRequest,
    /// The cluster will stop the resources and then disconnect.
    ShutdownAck,
    /// The cluster does not manage the node and will not stop the resources, so the node need not wait.
    ShutdownNack,
}

impl Proxied {
    pub(super) fn to_doc(&self) -> Doc {
        let mut doc = Doc::new("lrmd_ipc_proxy");
        let root = doc.root_id();
        let (operation, session) = match self {
            Proxied::New { session, .. } => ("new", session.as_str()),
            Proxied::Request { session, .. } => ("request", session.as_str()),
            Proxied::Response { session, .. } => ("response", session.as_str()),
            Proxied::Event { session, .. } => ("event", session.as_str()),
            Proxied::Destroy { session } => ("destroy", session.as_str()),
            // Pacemaker recognizes proxy messages by the presence of a session id.
            Proxied::ShutdownRequest => ("shutdown_req", "0"),
            Proxied::ShutdownAck => ("shutdown_ack", ""),
            Proxied::ShutdownNack => ("shutdown_nack", ""),
        };
        doc.set_attr(root, "lrmd_ipc_op", operation);
        set_text(&mut doc, root, "lrmd_ipc_session", session);
        match self {
            Proxied::New { service, .. } => doc.set_attr(root, "lrmd_ipc_server", service),
            Proxied::Request { id, flags, client, user, .. } => {
                doc.set_attr(root, "lrmd_ipc_client", client);
                doc.set_attr(root, "lrmd_ipc_user", user);
                set(&mut doc, root, "lrmd_ipc_msg_id", id);
                set(&mut doc, root, "lrmd_ipc_msg_flags", flags);
            }
            Proxied::Response { id, .. } => set(&mut doc, root, "lrmd_ipc_msg_id", id),
            _ => {}
        }
        if let Proxied::Request { message, .. }
        | Proxied::Response { message, .. }
        | Proxied::Event { message, .. } = self
        {
            let holder = doc.append_element(root, "lrmd_ipc_msg");
            doc.append_copy(holder, message.root());
        }
        doc
    }

    pub(super) fn read(root: Node<'_>) -> Result<Proxied, Malformed> {
        let session = || required(root, "lrmd_ipc_session").map(str::to_owned);
        let message = || {
            let message = root.child("lrmd_ipc_msg").and_then(|holder| holder.children().next());
            message.map(Doc::from_node).ok_or_else(|| missing(root, "lrmd_ipc_msg"))
        };
        Ok(match required(root, "lrmd_ipc_op")? {
            "new" => Proxied::New {
                session: session()?,
                service: required(root, "lrmd_ipc_server")?.to_owned(),
            },
            "request" => Proxied::Request {
                session: session()?,
                id: number_or_0(root, "lrmd_ipc_msg_id")?,
                flags: number_or_0(root, "lrmd_ipc_msg_flags")?,
                client: text_of(root, "lrmd_ipc_client"),
                user: text_of(root, "lrmd_ipc_user"),
                message: message()?,
            },
            "response" => Proxied::Response {
                session: session()?,
                id: number_or_0(root, "lrmd_ipc_msg_id")?,
                message: message()?,
            },
            "event" => Proxied::Event { session: session()?, message: message()? },
            "destroy" => Proxied::Destroy { session: session()? },
            "shutdown_req" => Proxied::ShutdownRequest,
            "shutdown_ack" => Proxied::ShutdownAck,
            "shutdown_nack" => Proxied::ShutdownNack,
            _ => return Err(missing(root, "lrmd_ipc_op")),
        })
    }
}
