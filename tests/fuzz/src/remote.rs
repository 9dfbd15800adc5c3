//! Messages between remote nodes and the cluster.

use crm_remote::frame::{Frame, Reader};
use crm_remote::message::{Answer, Command, Notice, Proxied, Request};
use crm_remote::proxied::{attributes, cib, controller, fencer, own};

use crate::text;

/// The byte stream of a connection, or a single unframed message.
pub fn remote(data: &[u8]) {
    let mut reader = Reader::new(1 << 20);
    reader.receive(data);
    while let Ok(Some(message)) = reader.next() {
        understood(&message);
    }
    text(data).into_iter().for_each(understood);
}

/// A parsed message must round-trip.
fn understood(message: &str) {
    if let Ok(answer) = Answer::parse(message) {
        let written = answer.to_xml();
        let again = Answer::parse(&written).expect("an answer of our own is one");
        assert_eq!(again.to_xml(), written);
        if let Answer::Notice(Notice::Proxied(proxied)) = &answer {
            tunnelled(proxied);
        }
    }
    if let Ok(request) = Request::parse(message) {
        let written = request.to_xml();
        let again = Request::parse(&written).expect("a request of our own is one");
        assert_eq!(again.to_xml(), written);
        if let Command::Proxied(proxied) = &request.command {
            tunnelled(proxied);
        }
    }
}

fn tunnelled(proxied: &Proxied) {
    let (Proxied::Request { message, .. }
    | Proxied::Response { message, .. }
    | Proxied::Event { message, .. }) = proxied
    else {
        return;
    };
    let root = message.root();
    // Receivers reject messages that these parsers fail on.
    let _ = (attributes::Request::read(root), attributes::Values::read(root));
    let _ = (cib::Request::read(root), cib::Answer::read(root));
    let _ = (controller::Request::read(root), controller::Reply::read(root));
    let _ = (fencer::Request::read(root), fencer::Answer::read(root));
    let _ = own::unwrap(root);
}

/// Pacemaker's messages, with its framing.
pub(crate) fn messages() -> Vec<Vec<u8>> {
    let proxied = |message: &str| {
        format!(
            "<lrmd_ipc_proxy lrmd_ipc_op=\"request\" lrmd_ipc_session=\"s\" lrmd_ipc_client=\"c\" \
             lrmd_ipc_user=\"root\" lrmd_ipc_msg_id=\"3\" lrmd_ipc_msg_flags=\"768\" \
             lrmd_remote_msg_type=\"notify\"><lrmd_ipc_msg>{message}</lrmd_ipc_msg></lrmd_ipc_proxy>"
        )
    };
    let messages = [
        "<lrmd_reply lrmd_rc=\"0\" lrmd_callid=\"1\" lrmd_op=\"register\" lrmd_clientid=\"t\" \
         lrmd_protocol_version=\"1.1\" lrmd_remote_msg_id=\"1\" lrmd_remote_msg_type=\"reply\"/>"
            .to_owned(),
        "<lrmd_notify lrmd_timeout=\"20000\" lrmd_rsc_interval=\"0\" lrmd_exec_rc=\"5\" \
         lrmd_exec_op_status=\"7\" lrmd_callid=\"9\" lrmd_op=\"lrmd_rsc_exec\" lrmd_rsc_id=\"web\" \
         lrmd_rsc_action=\"start\" lrmd_rsc_userdata_str=\"17\" lrmd_remote_msg_type=\"notify\">\
         <attributes port=\"80\"><param name=\"0x\" value=\"1\"/></attributes></lrmd_notify>"
            .to_owned(),
        "<lrmd_command t=\"lrmd\" lrmd_async_id=\"t\" lrmd_op=\"lrmd_rsc_exec\" lrmd_callopt=\"2\" \
         lrmd_remote_msg_id=\"3\"><lrmd_calldata><lrmd_rsc lrmd_rsc_id=\"web\" \
         lrmd_rsc_action=\"start\" lrmd_timeout=\"20000\"><attributes port=\"80\"/></lrmd_rsc>\
         </lrmd_calldata></lrmd_command>"
            .to_owned(),
        proxied(
            "<a t=\"attrd\" task=\"update\" attr_name=\"ping\" attr_value=\"100\" \
             attr_dampening=\"5s\"/>",
        ),
        proxied(
            "<cib_command t=\"cib\" cib_op=\"cib_modify\" cib_section=\"nodes\" cib_callid=\"2\" \
             cib_callopt=\"4104\"><cib_calldata><node id=\"1\"/></cib_calldata></cib_command>",
        ),
        proxied("<c t=\"crmd\" crm_task=\"node-info\" reference=\"1\" crm_sys_from=\"s\"/>"),
        proxied("<systole_frame>0a0b</systole_frame>"),
    ];
    messages
        .iter()
        .map(|message| {
            let frame = Frame::new(1, message);
            [&frame.header[..], &frame.payload].concat()
        })
        .chain(messages.iter().map(|message| message.clone().into_bytes()))
        .collect()
}
