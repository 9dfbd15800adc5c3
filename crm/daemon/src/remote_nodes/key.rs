//! Writes the key of the remote nodes on a member that lacks it.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use common_fs::durable::{self, Access};
use crm_api::secret::Place;
use crm_node::SecretJob;
use tracing::warn;

use super::RemoteNodes;

impl RemoteNodes {
    /// Blocks. An existing key is never replaced, because nodes and bundles may be using it.
    pub(crate) fn install_key(&self, job: &SecretJob) {
        let (SecretJob::Keep { change, .. } | SecretJob::Fill { change, .. }) = job else { return };
        if change.place != Place::of_remote_key() {
            return;
        }
        let Some(encoded) = &change.value else { return };
        let Ok(key) = BASE64_STANDARD.decode(encoded.expose_unterminated()) else {
            warn!(
                "the received key for remote nodes is damaged; copy it from another cluster node"
            );
            return;
        };

        if let Some(file) = self.access.missing_key_file() {
            if let Err(error) = write(file, &key) {
                warn!(
                    "cannot write {}: {error}; copy it from another cluster node",
                    file.display()
                );
            }
        } else if self.access.has_other_key(&key) {
            warn!(
                "this node's authkey differs from the one that the last new remote node got; a remote \
                 node is fenced if its connection moves to a node with another key, so give all cluster \
                 nodes the same /etc/pacemaker/authkey"
            );
        }
    }
}

fn write(file: &Path, key: &[u8]) -> anyhow::Result<()> {
    durable::create_directories(file.parent().unwrap_or(Path::new("/")), 0o755)?;
    Ok(durable::replace(file, key, Access::Mode(0o400))?)
}
