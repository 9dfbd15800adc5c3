//! The socket for tools. Peers are identified by their socket credentials.
//!
//! Root, the cluster user and members of the cluster group are served; all others get an error and are
//! disconnected before anything is read. Per-user connection limits and timeouts on requests and replies keep
//! any client from blocking others.

mod account;
mod connection;
pub(crate) mod fair_queue;
mod leftovers;
mod login;
mod pam;
mod peer;
mod remote;
mod requests;
mod slots;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use crm_runner::fs::if_exists;
use crm_runner::tasks;
use tokio::net::UnixListener;

pub(crate) use connection::IpcContext;
pub use pam::{CHECK_PASSWORD, check_password};
pub(crate) use peer::is_trusted;
pub(crate) use remote::Remote;
pub(crate) use requests::{ClientRequest, Requests, failed, reply};

/// The pause after a failed `accept`, so that a persistent error does not cause a busy loop.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Listens on the Unix socket `path`. Returns the queue of the tools' requests, and the listener
/// for tools on other hosts, which has no port yet. Passwords are checked by this PAM service.
pub(crate) fn listen(path: &Path, pam_service: &str) -> anyhow::Result<(Requests, Remote)> {
    if_exists(std::fs::remove_file(path))
        .with_context(|| format!("cannot replace {}", path.display()))?;
    let listener =
        UnixListener::bind(path).with_context(|| format!("cannot listen on {}", path.display()))?;
    // Any user may connect, so that rejected users get an error message.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))
        .with_context(|| format!("cannot make {} accessible to users", path.display()))?;

    let (ipc_context, requests) = IpcContext::new(pam_service);
    let ipc_context = Arc::new(ipc_context);
    let remote = Remote::new(Arc::clone(&ipc_context));

    tasks::spawn(look_up_cluster_user(Arc::clone(&ipc_context)));
    tasks::spawn(accept_connections(listener, ipc_context));
    Ok((requests, remote))
}

async fn look_up_cluster_user(ipc_context: Arc<IpcContext>) {
    let user = peer::cluster_user().await;
    // This cannot fail, because nothing else sets the value.
    let _ = ipc_context.cluster.set(user);
}

async fn accept_connections(listener: UnixListener, ipc_context: Arc<IpcContext>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };

        // The peer may have disconnected already.
        if let Ok(credentials) = stream.peer_cred() {
            ipc_context.accept(stream, credentials);
        }
    }
}
