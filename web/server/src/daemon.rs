//! Access to the local daemon, with one connection per request.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use admin_ops::Cluster;
use axum::http::StatusCode;
use cib_store::acl::{self, Scope};
use cib_store::{Operation, Requester, Target};
use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_ipc::Client;
use nix::unistd::{Group, User};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::problem::Problem;

/// Maximum concurrent daemon requests. This stays below the daemon's limit for the cluster user, which also
/// runs other tools.
const CONCURRENT_MAX: usize = 48;
/// How long a request waits for a free slot.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request waits for an answer that it can do without.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Members of this group may use the cluster.
const GROUP: &str = "haclient";

/// A type-erased job to run on a connection.
type Job = Box<dyn FnOnce(&mut Cluster) -> anyhow::Result<Box<dyn Any + Send>> + Send>;

/// The daemon on this node.
#[derive(Clone)]
pub(crate) struct Daemon {
    permits: Arc<Semaphore>,
}

impl Daemon {
    pub(crate) fn new() -> Daemon {
        Daemon { permits: Arc::new(Semaphore::new(CONCURRENT_MAX)) }
    }

    /// Runs `work` with a user's permissions.
    ///
    /// # Errors
    /// If the daemon is unreachable or rejects the request.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        user: &str,
        work: impl FnOnce(&mut Cluster) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        let user = user.to_owned();
        self.run_as_server(move |cluster| {
            cluster.ask(impersonate(&user)?)?;
            work(cluster)
        })
        .await
    }

    /// How much of the CIB the ACLs leave to a user.
    ///
    /// # Errors
    /// If the daemon is unreachable, or the user may no longer use the cluster.
    pub(crate) async fn scope(&self, user: &str) -> Result<Scope, Problem> {
        let mut who = Requester { user: user.to_owned(), ..Requester::default() };
        if !acl::required(&who) {
            return Ok(Scope::Administrator);
        }
        let look = move |cluster: &mut Cluster| {
            // The user's own view of the CIB may not contain the ACLs.
            let cib = without_status(cluster)?;
            cluster.ask(impersonate(&who.user)?)?;
            who.groups = groups_of(&who.user);
            Ok(acl::scope(&cib, &who))
        };
        self.run_as_server(look).await
    }

    /// Whether no ACLs apply to a user.
    ///
    /// # Errors
    /// As [`Daemon::scope`].
    pub(crate) async fn has_full_access(&self, user: &str) -> Result<bool, Problem> {
        Ok(self.scope(user).await? == Scope::Administrator)
    }

    /// For requests that do not need the daemon: `None` if it is unavailable.
    ///
    /// # Errors
    /// If the user may no longer use the cluster.
    pub(crate) async fn scope_if_known(&self, user: &str) -> Result<Option<Scope>, Problem> {
        match tokio::time::timeout(OPTIONAL_TIMEOUT, self.scope(user)).await {
            Ok(Ok(scope)) => Ok(Some(scope)),
            Ok(Err(problem)) if problem.code() == StatusCode::FORBIDDEN => Err(problem),
            Ok(Err(_)) | Err(_) => Ok(None),
        }
    }

    /// Runs `work` with this process's permissions, i.e. as the cluster user.
    ///
    /// # Errors
    /// As [`Daemon::run`].
    pub(crate) async fn run_as_server<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Cluster) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        let answer = self.execute(Box::new(move |cluster| Ok(Box::new(work(cluster)?)))).await?;
        Ok(*answer.downcast::<T>().expect("the value has the type that `work` returned"))
    }

    /// Non-generic, so that it is compiled only once.
    async fn execute(&self, work: Job) -> Result<Box<dyn Any + Send>, Problem> {
        let turn =
            tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await;
        let Ok(Ok(turn)) = turn else {
            let text =
                format!("{CONCURRENT_MAX} requests are already waiting for the cluster daemon");
            return Err(
                Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again later")
            );
        };
        let done = spawn_blocking(move || {
            let result = Client::connect().map_err(anyhow::Error::from);
            let result = result.and_then(|client| work(&mut Cluster::over(client)));
            drop(turn);
            result
        });
        match done.await {
            Ok(result) => Ok(result?),
            Err(error) => {
                tracing::error!("request failed: {error}");
                let text = "internal server error; see the server log for details";
                Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text))
            }
        }
    }
}

/// The CIB without its largest part.
fn without_status(cluster: &mut Cluster) -> anyhow::Result<Doc> {
    let target = Target::Section("configuration".to_owned());
    let operation = Operation::Query { target, no_children: false, paths: false };
    match cluster.ask(Request::Cib { operation, force: false })? {
        Response::Cib(Some(xml)) => Ok(Doc::parse(&format!("<cib>{xml}</cib>"))?),
        _ => anyhow::bail!("unexpected response from the daemon"),
    }
}

/// Builds the impersonation request for a user. The user lookup may block.
///
/// # Errors
/// If the user may no longer use the cluster.
pub(crate) fn impersonate(user: &str) -> Result<Request, Problem> {
    let groups = groups_of(user);
    if !groups.iter().any(|group| group == GROUP) {
        let text = format!("user {user} is not a member of the group {GROUP}");
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    Ok(Request::ActFor { user: user.to_owned(), groups: Some(groups) })
}

/// The names of a user's groups; none if there is no such user.
fn groups_of(name: &str) -> Vec<String> {
    let Some(user) = User::from_name(name).ok().flatten() else { return Vec::new() };
    let name = std::ffi::CString::new(name).unwrap_or_default();
    let ids = nix::unistd::getgrouplist(&name, user.gid).unwrap_or_else(|_| vec![user.gid]);
    ids.into_iter().filter_map(|id| Group::from_gid(id).ok()?).map(|group| group.name).collect()
}
