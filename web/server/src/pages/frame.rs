//! Shared page infrastructure: layout, authentication and error pages.

use std::time::Duration;

use admin_ops::Cluster;
use askama::Template;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, IntoResponse, Redirect, Response};
use cib_store::acl::Scope;
use tokio::time::timeout;

use crate::access::User;
use crate::app::App;
use crate::problem::Problem;

const NAME_TIMEOUT: Duration = Duration::from_secs(2);

/// The pages of the menu, with the scope that each needs.
const MENU: [MenuEntry; 7] = [
    MenuEntry { id: "overview", path: "/", title: "Overview", needs: Scope::Part },
    MenuEntry {
        id: "applications",
        path: "/applications",
        title: "Applications",
        needs: Scope::Administrator,
    },
    MenuEntry {
        id: "readiness",
        path: "/readiness",
        title: "Readiness",
        needs: Scope::Administrator,
    },
    MenuEntry { id: "graph", path: "/graph", title: "Constraints", needs: Scope::Part },
    MenuEntry { id: "history", path: "/history", title: "History", needs: Scope::Administrator },
    MenuEntry { id: "procedures", path: "/procedures", title: "Planned work", needs: Scope::Part },
    MenuEntry { id: "backup", path: "/backup", title: "Backup", needs: Scope::Administrator },
];

pub(super) struct MenuEntry {
    pub(super) id: &'static str,
    pub(super) path: &'static str,
    pub(super) title: &'static str,
    needs: Scope,
}

/// The layout data around a page's content.
#[derive(Default)]
pub(super) struct Frame {
    /// `None` before login. The name is empty on error pages, which do not know it.
    pub(super) user: Option<String>,
    /// `None` if the user's rights are not known, as on error pages.
    scope: Option<Scope>,
    /// The cluster's name; unknown before login and on error pages.
    pub(super) cluster: Option<String>,
    /// The menu entry of this page or its parent.
    pub(super) entry: &'static str,
    /// The names of other clusters, and the addresses of their consoles.
    pub(super) clusters: Vec<(String, String)>,
}

impl Frame {
    pub(super) fn new(app: &App, user: &Visitor, entry: &'static str) -> Frame {
        let others = app.clusters.iter();
        let clusters = others.map(|other| (other.name().to_owned(), other.console().to_owned()));
        Frame {
            user: Some(user.name.clone()),
            scope: user.scope,
            cluster: app.name.get().cloned(),
            entry,
            clusters: clusters.collect(),
        }
    }

    /// Whether the user may open the history, the logs and the other pages that ACLs cannot filter.
    pub(super) fn is_administrator(&self) -> bool {
        self.scope == Some(Scope::Administrator)
    }

    pub(super) fn reads_everything(&self) -> bool {
        self.scope >= Some(Scope::ReadsAll)
    }

    /// The pages that the user may open.
    pub(super) fn menu(&self) -> Vec<&'static MenuEntry> {
        let scope = self.scope.unwrap_or(Scope::Part);
        MENU.iter().filter(|entry| entry.needs <= scope).collect()
    }
}

/// A user of the console.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) name: String,
    /// `None` if the daemon does not respond, which the page itself reports.
    scope: Option<Scope>,
}

impl Visitor {
    pub(super) fn reads_everything(&self) -> bool {
        self.scope >= Some(Scope::ReadsAll)
    }
}

impl From<Visitor> for User {
    fn from(visitor: Visitor) -> User {
        User { name: visitor.name }
    }
}

/// A logged-in user. Others are redirected to the login form and back.
pub(super) struct ConsoleUser(pub(super) Visitor);

impl FromRequestParts<App> for ConsoleUser {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<ConsoleUser, Response> {
        match User::from_request_parts(parts, app).await {
            Ok(User { name }) => {
                learn_cluster_name(app).await;
                match app.daemon.scope_if_known(&name).await {
                    Ok(scope) => Ok(ConsoleUser(Visitor { name, scope })),
                    Err(problem) => Err(PageError(problem).into_response()),
                }
            }
            Err(problem) if problem.code() == StatusCode::UNAUTHORIZED => {
                // A confirmed action returns to its preview, which has the same URL.
                let back = parts.uri.path_and_query().map_or("/", |back| back.as_str());
                let back = back.replace('%', "%25").replace('&', "%26").replace('+', "%2B");
                Err(Redirect::to(&format!("/login?next={back}")).into_response())
            }
            Err(problem) => Err(PageError(problem).into_response()),
        }
    }
}

/// Errors are ignored, because the page itself reports an unresponsive daemon.
async fn learn_cluster_name(app: &App) {
    if app.name.get().is_none()
        && let Ok(Ok(info)) = timeout(NAME_TIMEOUT, app.daemon.run_as_server(Cluster::info)).await
    {
        app.name.get_or_init(|| info.cluster);
    }
}

/// A rendered page or an error.
pub(super) type PageResult = Result<Html<String>, PageError>;

/// Renders a page's template.
pub(super) fn render(page: &impl Template) -> PageResult {
    page.render().map(Html).map_err(|error| {
        let text = format!("cannot render this page: {error}");
        PageError(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text))
    })
}

/// An error page.
pub(super) struct PageError(pub(super) Problem);

impl From<Problem> for PageError {
    fn from(problem: Problem) -> PageError {
        PageError(problem)
    }
}

#[derive(Template)]
#[template(path = "problem.html")]
struct ProblemPage {
    frame: Frame,
    title: &'static str,
    advice: &'static str,
    problem: Problem,
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let PageError(problem) = self;
        let status = problem.code();
        let (title, advice) = match status {
            StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
            | StatusCode::BAD_GATEWAY => (
                "The cluster is not responding on this node",
                "Resources on other nodes are not affected, and you can use those nodes' consoles. For \
                 details, see 'systole status' and the system log on this node. This page refreshes every \
                 few seconds.",
            ),
            StatusCode::FORBIDDEN => (
                "Permission denied",
                "The cluster's access control lists (ACLs) determine what each user can view and change. \
                 A role with write access to the whole CIB gives a user the whole console.",
            ),
            StatusCode::NOT_FOUND => (
                "Not found",
                "The object may have been removed or renamed. The overview lists the current resources and \
                 nodes.",
            ),
            _ => ("The request failed", "The overview shows the current state."),
        };
        // Only logged-in users get here; others see the login form.
        let frame = Frame { user: Some(String::new()), ..Frame::default() };
        match render(&ProblemPage { frame, title, advice, problem }) {
            Ok(page) => (status, page).into_response(),
            Err(PageError(problem)) => problem.into_response(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_menu_has_only_pages_that_the_user_may_open() {
        let paths = |scope| {
            let frame = Frame { scope, ..Frame::default() };
            Vec::from_iter(frame.menu().iter().map(|entry| entry.path))
        };
        assert_eq!(paths(Some(Scope::ReadsAll)), ["/", "/graph", "/procedures"]);
        assert_eq!(paths(None), paths(Some(Scope::Part)));
        assert_eq!(paths(Some(Scope::Administrator)).len(), MENU.len());
    }

    #[tokio::test]
    async fn error_page_offers_logout_without_a_name() {
        let page = PageError(Problem::new(StatusCode::NOT_FOUND, "gone")).into_response();
        let page = axum::body::to_bytes(page.into_body(), usize::MAX).await.unwrap();
        assert!(String::from_utf8_lossy(&page).contains(">Log out</button>"));
    }
}
