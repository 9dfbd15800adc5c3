//! Handles requests from clients of Corosync's libraries like those of tools run by root.

use cib_store::Requester;
use crm_api::{Request, Response};
use crm_node::Input;
use membership_clients::Order;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::event_queue::{Incoming, Sender};
use crate::ipc::ClientRequest;

/// Forwards commands to the main loop without blocking the caller.
pub(crate) fn orders(sender: Sender) -> Box<dyn Fn(Order) + Send> {
    let runtime = Handle::current();
    Box::new(move |order| {
        let sender = sender.clone();
        _ = runtime.spawn(async move {
            match order {
                Order::End(reason) => sender.send(Incoming::Node(Input::Fail { reason })).await,
                Order::Shutdown => _ = ask(&sender, Request::Shutdown).await,
                Order::Reload(done) => {
                    let request = Request::Reload { text: None, new_key: false };
                    done(matches!(ask(&sender, request).await, Some(Response::Reloaded(_))));
                }
            }
        });
    })
}

async fn ask(sender: &Sender, request: Request) -> Option<Response> {
    let (answer, mut answers) = mpsc::channel(1);
    let client = "a Corosync library client".to_owned();
    let who = Requester { user: "root".to_owned(), client, ..Requester::default() };
    sender.send(Incoming::Asked(ClientRequest { who, request, answer })).await;
    let response = answers.recv().await;
    if let Some(Response::Failed { reason, .. }) = &response {
        tracing::warn!("a request from a Corosync library client failed: {reason}");
    }
    response
}
