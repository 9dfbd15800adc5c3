//! A subscription to the daemon's events.

use anyhow::ensure;
use crm_api::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::daemon;

/// Events queued for the subscriber before reading pauses.
const WAITING_MAX: usize = 256;
/// Maximum size of an event from the daemon.
const EVENT_BYTES: usize = 1 << 20;

/// Subscribes to the daemon's events as `user`, or as this process. Dropping the second value ends the
/// subscription.
pub(crate) async fn connect(
    user: Option<&str>,
) -> anyhow::Result<(mpsc::Receiver<crm_api::Event>, JoinSet<()>)> {
    let act = match user.map(str::to_owned) {
        Some(user) => Some(tokio::task::spawn_blocking(move || daemon::impersonate(&user)).await??),
        None => None,
    };
    let mut stream = UnixStream::connect(crm_ipc::socket_path()).await?;
    for request in act.into_iter().chain([Request::Subscribe]) {
        stream.write_all(&crm_ipc::encode(&request)?).await?;
        ensure!(
            receive(&mut stream).await? == Response::Done,
            "unexpected response from the daemon"
        );
    }
    let (sender, events) = mpsc::channel(WAITING_MAX);
    let mut reader = JoinSet::new();
    reader.spawn(async move {
        while let Ok(Response::Event(event)) = receive(&mut stream).await {
            if sender.send(event).await.is_err() {
                break;
            }
        }
    });
    Ok((events, reader))
}

async fn receive(stream: &mut UnixStream) -> anyhow::Result<Response> {
    let length = stream.read_u32_le().await? as usize;
    ensure!(length <= EVENT_BYTES, "event is too large: {length} bytes");
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    match crm_ipc::decode(&body)? {
        Response::Failed { code, reason } => Err(crm_ipc::Error::Failed { code, reason }.into()),
        response => Ok(response),
    }
}
