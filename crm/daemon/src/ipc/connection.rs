//! Serves one connection: identifies the peer, reads its requests, and writes the replies in order.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cib_store::Requester;
use crm_api::{Login, Request, Response, exit};
use crm_runner::tasks;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::UnixStream;
use tokio::net::unix::UCred;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::time::timeout;
use tracing::info;

use super::leftovers::Leftovers;
use super::login;
use super::peer::{self, PeerResolver, is_trusted};
use super::requests::{ClientRequest, Requests, failed};
use super::slots::{Slot, Slots};

/// Maximum number of queued replies and events before a slow reader is disconnected.
const BACKLOG_MAX: usize = 4096;
/// Maximum number of pipelined requests per connection. For users other than root and the cluster user, the
/// limit is one.
const AHEAD_MAX: usize = 64;
/// The maximum size of a request, except from root and the cluster's user.
const OTHERS_FRAME_MAX: usize = 1 << 20;
/// The maximum time from the first byte of a request to the last.
const FRAME_TIME: Duration = Duration::from_secs(60);
/// Idle timeout before a request. Does not apply to root and the cluster user.
const BEGIN_TIME: Duration = Duration::from_secs(30);
/// Timeout for the peer to read a reply.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared by all connections.
pub(crate) struct IpcContext {
    trusted: mpsc::Sender<ClientRequest>,
    others: mpsc::Sender<ClientRequest>,
    slots: Arc<Slots>,
    resolver: PeerResolver,
    /// The id of the cluster user, once it has been looked up.
    pub(super) cluster: OnceLock<Option<u32>>,
    /// The PAM service that checks passwords.
    pam_service: String,
}

impl IpcContext {
    pub(super) fn new(pam_service: &str) -> (IpcContext, Requests) {
        let (trusted, others, requests) = Requests::channels();
        let (slots, resolver, cluster) = (Arc::default(), PeerResolver::new(), OnceLock::new());
        let pam_service = pam_service.to_owned();
        (IpcContext { trusted, others, slots, resolver, cluster, pam_service }, requests)
    }

    fn cluster_user(&self) -> Option<u32> {
        self.cluster.get().copied().flatten()
    }

    /// Submits a request from a remote node with the permissions of `user`, and of the group of remote nodes.
    ///
    /// # Errors
    /// The response to send if the request is not submitted.
    pub(crate) async fn ask(
        &self,
        user: &str,
        client: String,
        request: Request,
    ) -> Result<mpsc::Receiver<Response>, Response> {
        let refuse = |(code, reason)| Response::Failed { code, reason };
        // A remote node does not say who has started a tool.
        let root = Requester {
            user: "root".to_owned(),
            client,
            may_be_agent: true,
            ..Requester::default()
        };
        let groups = vec![cib_store::acl::REMOTE_NODES.to_owned()];
        let who = self.resolver.on_behalf_of(&root, user.to_owned(), Some(groups));
        let who = who.await.map_err(refuse)?;
        let sink = if is_trusted(&who.user) { &self.trusted } else { &self.others };
        let (answer, answers) = mpsc::channel(if request.subscribes() { BACKLOG_MAX } else { 1 });
        let sent = sink.send(ClientRequest { who, request, answer }).await;
        sent.map_err(|_| refuse((exit::DISCONNECT, "the daemon is shutting down".to_owned())))?;
        Ok(answers)
    }

    /// Serves a new connection, or refuses it with a reason.
    pub(super) fn accept(self: &Arc<IpcContext>, stream: UnixStream, credentials: UCred) {
        match self.slots.take(credentials.uid(), self.cluster_user()) {
            Ok(slot) => {
                let ipc_context = Arc::clone(self);
                tasks::spawn(async move {
                    // A disconnect or malformed request affects only that client.
                    let _ = ipc_context.serve(stream, credentials, slot).await;
                });
            }
            Err(reason) => refuse(&stream, exit::ERROR, reason),
        }
    }

    async fn serve(
        &self,
        stream: UnixStream,
        credentials: UCred,
        _slot: Slot,
    ) -> anyhow::Result<()> {
        let who = match self.resolver.identify(credentials, self.cluster_user()).await {
            Ok(who) => who,
            Err((code, reason)) => {
                refuse(&stream, code, reason);
                return Ok(());
            }
        };
        let trusted = is_trusted(&who.user);
        let (limits, sink) = match trusted {
            true => (Limits::TRUSTED, &self.trusted),
            false => (Limits::OTHERS, &self.others),
        };
        self.exchange(stream.into_split(), who, limits, sink).await
    }

    /// Serves a user who has logged in from another host.
    pub(super) async fn serve_remote(
        self: &Arc<IpcContext>,
        stream: impl AsyncRead + AsyncWrite,
        who: Requester,
        uid: u32,
    ) -> anyhow::Result<()> {
        let (reader, mut writer) = tokio::io::split(stream);
        match self.slots.take(uid, self.cluster_user()) {
            Ok(_slot) => self.exchange((reader, writer), who, Limits::REMOTE, &self.others).await,
            Err(reason) => {
                let refusal = Response::Failed { code: exit::ERROR, reason };
                timeout(RESPONSE_TIMEOUT, send(&mut writer, &crm_ipc::encode(&refusal)?)).await??;
                Ok(())
            }
        }
    }

    async fn exchange(
        &self,
        (reader, writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
        who: Requester,
        limits: Limits,
        sink: &mpsc::Sender<ClientRequest>,
    ) -> anyhow::Result<()> {
        let (replies, answers) = mpsc::channel(limits.ahead);
        let (reader, writer) = (BufReader::new(reader), BufWriter::new(writer));
        let mut leftovers = Leftovers::default();
        let taking = self.take(reader, limits, who, sink, replies, &mut leftovers);
        let ended = tokio::try_join!(taking, answer(writer, answers));

        if let Some(removal) = leftovers.removal() {
            sink.send(removal).await?;
        }
        ended.map(drop)
    }

    /// Authenticates a user on another host, and returns the identity and user id.
    pub(super) async fn log_in(
        &self,
        login: Login,
        from: IpAddr,
    ) -> Result<(Requester, u32), Response> {
        let user = login.user.clone();
        let checked = login::check(&self.resolver, &self.pam_service, login, from).await;
        checked.map_err(|refusal| login::refuse(&user, from, refusal))
    }

    /// Checks another user's password on behalf of this peer.
    async fn check_login(&self, peer: &Requester, login: Login, from: &str) -> Response {
        if !is_trusted(&peer.user) {
            let reason =
                format!("user {} is not permitted to verify other users' passwords", peer.user);
            return Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, reason };
        }
        let Ok(from) = from.parse::<IpAddr>() else {
            return failed(exit::USAGE, format!("'{from}' is not an IP address"));
        };
        match self.log_in(login, from).await {
            Ok((who, _)) => {
                info!("user {} logged in to {} from {from}", who.user, peer.client);
                Response::User(who.user)
            }
            Err(refusal) => refusal,
        }
    }

    /// Reads requests until the client disconnects, as far ahead as the capacity of `replies` allows.
    async fn take(
        &self,
        mut stream: impl AsyncRead + Unpin,
        limits: Limits,
        peer: Requester,
        sink: &mpsc::Sender<ClientRequest>,
        replies: mpsc::Sender<Answers>,
        leftovers: &mut Leftovers,
    ) -> anyhow::Result<()> {
        let mut begin = limits.begin;
        let mut who = peer.clone();
        loop {
            let response = match next_request(&mut stream, limits.frame, begin.take()).await {
                Ok(Some(request)) if limits.remote && !is_served_remotely(&request) => {
                    let reason = "this request is supported only on a cluster node";
                    failed(exit::INSUFFICIENT_PRIVILEGES, reason)
                }
                Ok(Some(Request::ActFor { user, groups })) => {
                    match self.resolver.on_behalf_of_account(&peer, user, groups).await {
                        Ok(other) => {
                            who = other;
                            Response::Done
                        }
                        Err((code, reason)) => failed(code, reason),
                    }
                }
                Ok(Some(Request::PasswordStamp { user })) => {
                    match self.resolver.password_stamp(&peer, &user).await {
                        Ok(stamp) => Response::PasswordStamp(stamp),
                        Err((code, reason)) => failed(code, reason),
                    }
                }
                Ok(Some(Request::CheckLogin { login, from })) => {
                    self.check_login(&peer, login, &from).await
                }
                Ok(Some(request)) => {
                    leftovers.note(&who, &request);
                    let (answer, answers) =
                        mpsc::channel(if request.subscribes() { BACKLOG_MAX } else { 1 });
                    replies.send(answers).await?;
                    sink.send(ClientRequest { who: who.clone(), request, answer }).await?;
                    continue;
                }
                Ok(None) => return Ok(()),
                Err((code, reason)) => return reply_in_order(&replies, failed(code, reason)).await,
            };
            reply_in_order(&replies, response).await?;
        }
    }
}

/// The limits of a peer's requests.
#[derive(Clone, Copy)]
struct Limits {
    /// Bytes per request.
    frame: usize,
    /// Maximum number of pipelined requests.
    ahead: usize,
    /// Idle timeout before a request.
    begin: Option<Duration>,
    /// Whether the peer is on another host, which restricts the allowed requests.
    remote: bool,
}

impl Limits {
    const TRUSTED: Limits =
        Limits { frame: crm_ipc::FRAME_MAX, ahead: AHEAD_MAX, begin: None, remote: false };
    const OTHERS: Limits =
        Limits { frame: OTHERS_FRAME_MAX, ahead: 1, begin: Some(BEGIN_TIME), remote: false };
    const REMOTE: Limits = Limits { remote: true, ..Limits::OTHERS };
}

/// Whether a request is allowed remotely: it concerns the CIB, or other data that `crm_mon` shows.
fn is_served_remotely(request: &Request) -> bool {
    matches!(
        request,
        Request::Cib { .. }
            | Request::QueryAttributes { .. }
            | Request::FencingHistory
            | Request::FencingDevices { .. }
            | Request::Info
            | Request::AwaitIdle { .. }
            | Request::Ping { .. }
            | Request::SubscribeToAlerts
            | Request::Subscribe
    )
}

/// Sends the reason and closes the connection.
fn refuse(stream: &UnixStream, code: i32, reason: String) {
    if let Ok(frame) = crm_ipc::encode(&Response::Failed { code, reason }) {
        // The message fits into the buffer of a new connection, and the peer may have disconnected already.
        let _ = stream.try_write(&frame);
    }
}

/// The replies to one request.
type Answers = mpsc::Receiver<Response>;

/// Replies in request order without involving the main loop.
async fn reply_in_order(replies: &mpsc::Sender<Answers>, response: Response) -> anyhow::Result<()> {
    let (answer, answers) = mpsc::channel(1);
    answer.send(response).await?;
    replies.send(answers).await?;
    Ok(())
}

/// Reads a request, which has to begin within `begin`; `None` if the peer closes the connection.
async fn next_request(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
    begin: Option<Duration>,
) -> Result<Option<Request>, peer::Refusal> {
    let late = |what: &str, time: Duration| {
        let reason =
            format!("closing the connection: no {what} request within {} s", time.as_secs());
        (exit::TIMEOUT, reason)
    };
    let mut length = [0; 4];
    let first = stream.read_exact(&mut length[..1]);
    let first = match begin {
        Some(time) => timeout(time, first).await.map_err(|_| late("first", time))?,
        None => first.await,
    };
    if first.is_err() {
        return Ok(None);
    }
    let rest = async {
        if stream.read_exact(&mut length[1..]).await.is_err() {
            return Ok(None);
        }
        let length = u32::from_le_bytes(length) as usize;
        if length > limit {
            return Err((exit::DATAERR, format!("a request of {length} bytes is too large")));
        }
        let mut body = Vec::new();
        // Allocates memory for data that has arrived, not for the length that the header claims.
        let read = (&mut *stream).take(length as u64).read_to_end(&mut body).await;
        Ok(read.is_ok().then_some(body))
    };
    let rest = timeout(FRAME_TIME, rest).await.map_err(|_| late("whole", FRAME_TIME))?;
    let Some(body) = rest? else { return Ok(None) };
    crm_ipc::decode(&body).map(Some).map_err(|error| (76, error.to_string()))
}

pub(super) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    frame: &[u8],
) -> std::io::Result<()> {
    stream.write_all(frame).await?;
    stream.flush().await
}

/// Writes the replies in the order of the requests.
async fn answer(
    mut stream: impl AsyncWrite + Unpin,
    mut replies: mpsc::Receiver<Answers>,
) -> anyhow::Result<()> {
    while let Some(mut answers) = next_or_flush(&mut replies, &mut stream).await? {
        while let Some(response) = next_or_flush(&mut answers, &mut stream).await? {
            let frame = crm_ipc::encode(&response)?;
            timeout(RESPONSE_TIMEOUT, stream.write_all(&frame)).await??;
        }
    }
    Ok(timeout(RESPONSE_TIMEOUT, stream.flush()).await??)
}

/// Returns the next item of a queue, flushing before it blocks. This batches ready replies without delaying
/// any of them.
async fn next_or_flush<T>(
    queue: &mut mpsc::Receiver<T>,
    stream: &mut (impl AsyncWrite + Unpin),
) -> anyhow::Result<Option<T>> {
    match queue.try_recv() {
        Ok(item) => Ok(Some(item)),
        Err(TryRecvError::Disconnected) => Ok(None),
        Err(TryRecvError::Empty) => {
            timeout(RESPONSE_TIMEOUT, stream.flush()).await??;
            Ok(queue.recv().await)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_clients_can_only_change_the_cib() {
        let operation = cib_store::Operation::Erase;
        assert!(
            is_served_remotely(&Request::Cib { operation, force: false })
                && is_served_remotely(&Request::Info)
        );
        let target = "node1".to_owned();
        let act = Request::ActFor { user: "root".to_owned(), groups: None };
        for request in [Request::Shutdown, Request::ConfirmFenced { target }, act] {
            assert!(!is_served_remotely(&request), "{request:?}");
        }
    }

    async fn reply_to(stream: &mut UnixStream) -> Response {
        let mut length = [0; 4];
        stream.read_exact(&mut length).await.unwrap();
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut body).await.unwrap();
        crm_ipc::decode(&body).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn request_timeout_disconnects_the_client_with_an_error() {
        for (begin, sent) in [(Some(BEGIN_TIME), &[][..]), (None, &[9, 0][..])] {
            let (mut tool, daemon) = UnixStream::pair().unwrap();
            tool.write_all(sent).await.unwrap();
            let (mut reader, _writer) = daemon.into_split();
            let refused = next_request(&mut reader, 1000, begin).await.unwrap_err();
            assert_eq!(refused.0, exit::TIMEOUT);
            assert!(refused.1.contains("closing the connection"), "{}", refused.1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_does_not_read_is_disconnected() {
        let (_tool, daemon) = UnixStream::pair().unwrap();
        let (_reader, writer) = daemon.into_split();
        let (replies, waiting) = mpsc::channel(1);
        let (sender, answers) = mpsc::channel(1);
        replies.send(answers).await.unwrap();
        let large = Response::Cib(Some("x".repeat(8 << 20)));
        sender.send(large).await.unwrap();
        assert!(answer(writer, waiting).await.is_err());
    }

    #[tokio::test]
    async fn rejection_reaches_a_client_that_has_already_sent_a_request() {
        let (mut tool, daemon) = UnixStream::pair().unwrap();
        tool.write_all(&crm_ipc::encode(&Request::Info).unwrap()).await.unwrap();
        refuse(&daemon, exit::ERROR, "no".to_owned());
        drop(daemon);
        let no = Response::Failed { code: exit::ERROR, reason: "no".to_owned() };
        assert_eq!(reply_to(&mut tool).await, no);
    }

    #[tokio::test]
    async fn privileged_and_other_users_are_both_served() {
        let (ipc_context, mut requests) = IpcContext::new("login");
        let ask = |sink: &mpsc::Sender<ClientRequest>, user: &str| {
            let who = Requester { user: user.to_owned(), ..Requester::default() };
            let asked = ClientRequest { who, request: Request::Info, answer: mpsc::channel(1).0 };
            sink.try_send(asked).is_ok()
        };
        while ask(&ipc_context.others, "ann") {}
        assert!(ask(&ipc_context.trusted, "root"));
        let users: Vec<String> = requests.waiting().map(|asked| asked.who.user).collect();
        assert_eq!(users, ["root", "ann"]);
    }
}
