use crm_fencer::{OperationId, Record, State};
use membership_base::Incarnation;

use super::*;
use crate::ipc;

fn fenced(target: &str) -> Record {
    let id = OperationId {
        owner: "n3".to_owned(),
        incarnation: Incarnation::default(),
        asked_by: "n3".to_owned(),
        number: 1,
    };
    Record {
        id,
        target: target.to_owned(),
        action: crm_fencer::FenceAction::Reboot,
        incarnation: None,
        client: "controller".to_owned(),
        state: State::Done,
        cause: None,
        device: None,
        executor: None,
        at_s: 5,
    }
}

#[tokio::test]
async fn pacemaker_tools_can_read_the_fencing_history() {
    let directory = tempfile::tempdir().unwrap();
    let (mut requests, remote) = ipc::listen(&directory.path().join("socket"), "login").unwrap();
    let (outbound, mut answers) = mpsc::channel(1);
    let mut tools = Tools::new("far", remote.ipc_context.clone(), outbound);
    let (session, service) = ("s".to_owned(), fencer::SERVICE.to_owned());
    tools.receive(Proxied::New { session: session.clone(), service });
    let message = fencer::Request::History { call: 7, target: Some("n2".to_owned()) }.to_doc();
    let (client, user, flags) = ("crm_mon".to_owned(), "root".to_owned(), WANTS_RESPONSE);
    tools.receive(Proxied::Request { session, id: 1, flags, client, user, message });

    let asked = requests.next().await.expect("the cluster is asked");
    assert_eq!((asked.request, asked.who.user.as_str()), (Request::FencingHistory, "far"));
    let history = ["n1", "n2"].map(|target| (fenced(target), 5));
    asked.answer.send(Response::Fencing(history.into())).await.unwrap();
    let Some(Proxied::Response { id: 1, message, .. }) = answers.recv().await else {
        panic!("the tool gets no answer")
    };
    let entries = vec![fencer::Entry::from(fenced("n2"))];
    let expected = fencer::Answer::History { call: 7, entries };
    assert_eq!(fencer::Answer::read(message.root()), Ok(expected));
}
