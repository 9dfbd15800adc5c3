//! Writes the key of the remote nodes on a member that lacks it.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use common_fs::durable::{self, Access};
use crm_api::secret::{Place, Secret};
use crm_node::SecretJob;
use tracing::warn;

use super::RemoteNodes;

impl RemoteNodes {
    /// Blocks. An existing key is never replaced, because nodes and bundles may be using it.
    pub(crate) fn install_key(&self, job: &SecretJob) {
        let (SecretJob::Keep { change, .. } | SecretJob::Fill { change, .. }) = job else { return };
        if change.place == Place::of_remote_key()
            && let Some(key) = &change.value
            && let Some(file) = self.access.missing_key_file()
            && let Err(error) = write(file, key)
        {
            warn!("cannot write {}: {error}; copy it from another cluster node", file.display());
        }
    }
}

fn write(file: &Path, key: &Secret) -> anyhow::Result<()> {
    let key = BASE64_STANDARD
        .decode(key.expose_unterminated())
        .map_err(|_| anyhow::anyhow!("the key is damaged"))?;
    durable::create_directories(file.parent().unwrap_or(Path::new("/")), 0o755)?;
    Ok(durable::replace(file, &key, Access::Mode(0o400))?)
}
