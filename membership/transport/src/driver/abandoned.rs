//! Sends notices to abandoned nodes, and remembers one that this node has received.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use common_fs::durable::{self, Access};
use membership_base::NodeId;
use membership_totem::{Input, NoticeKey};

use super::Driver;
use crate::shared::{Event, StartError};
use crate::socket::Outgoing;

/// The file has the node's notice key, so it no longer applies once the host has another id or is in another cluster.
fn record_in(state_dir: &Path) -> PathBuf {
    state_dir.join("abandoned")
}

fn record_of(key: NoticeKey) -> String {
    format!("{:032x}\n", u128::from_be_bytes(key))
}

/// Keeps an abandoned node from starting when it cannot reach a survivor.
pub(super) fn ensure_not_recorded(state_dir: &Path, key: NoticeKey) -> Result<(), StartError> {
    let path = record_in(state_dir);
    match common_fs::bounded::read_to_string(&path, common_fs::SETTINGS_MAX) {
        Ok(record) if record == record_of(key) => Err(StartError::Abandoned { path }),
        Ok(_) => {
            // The host has been added again. Tools take the file to mean that it has not.
            if let Err(error) = std::fs::remove_file(&path) {
                tracing::warn!(%error, file = %path.display(), "cannot delete an outdated record");
            }
            Ok(())
        }
        Err(_) => Ok(()),
    }
}

impl Driver {
    pub(super) fn abandoned_nodes(&self) -> Input {
        Input::Abandoned(
            self.config.abandoned.iter().map(|node| (node.id, node.notice_key)).collect(),
        )
    }

    pub(super) fn send_notice(&mut self, node: NodeId, link: u8, bytes: Bytes) {
        let socket = self.sockets.iter_mut().find(|socket| socket.link == link);
        let (Some(socket), Some(source)) = (socket, self.source) else { return };
        socket.push(Outgoing { node, to: source.into(), bytes });

        let address = source.ip();
        self.rejected(
            link,
            &format!("the abandoned node {node} runs at {address}, and is told to stop"),
        );
    }

    pub(super) fn end_as_abandoned(&mut self) {
        let path = record_in(&self.state_dir);
        // The resources must not wait for the disk.
        (self.sink)(Event::Failed(StartError::Abandoned { path: path.clone() }.to_string()));
        self.done = true;

        let record = record_of(self.machine.own_notice_key());
        if let Err(error) = durable::replace(&path, record, Access::PRIVATE) {
            tracing::warn!(%error, file = %path.display(), "cannot record that this node was abandoned");
        }
    }
}
