//! Shared page infrastructure: layout and authentication.

use std::time::Duration;

use admin_ops::Cluster;
use askama::Template;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use cib_store::acl::Scope;
use tokio::time::timeout;

use crate::access::{User, random_text};
use crate::app::App;
use crate::consoles::Console;
use crate::previews::PREFIX;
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
    /// `None` before login.
    pub(super) user: Option<String>,
    /// `None` if the user's rights are not known.
    scope: Option<Scope>,
    /// The cluster's name; unknown before login.
    pub(super) cluster: Option<String>,
    /// The menu entry of this page or its parent.
    pub(super) entry: &'static str,
    /// The names of other clusters, and the addresses of their consoles.
    pub(super) clusters: Vec<(String, String)>,
    /// The consoles of the other nodes.
    pub(super) consoles: Vec<Console>,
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
            consoles: app.consoles.others(),
        }
    }

    /// A frame that needs no answer from the daemon.
    pub(super) fn of_session(app: &App, headers: &HeaderMap) -> Frame {
        match app.access.session(headers) {
            Some((name, scope)) => Frame::new(app, &Visitor { name, scope }, ""),
            None => Frame::default(),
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

/// A confirmation for a button without a preview, so that a second click gets the result of the first.
pub(super) fn once() -> String {
    random_text().map(|text| format!("{PREFIX}{text}")).unwrap_or_default()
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
                    Ok(scope) => {
                        if let Some(scope) = scope {
                            app.access.remember(&parts.headers, scope);
                        }
                        Ok(ConsoleUser(Visitor { name, scope }))
                    }
                    Err(problem) => Err(problem.into_response()),
                }
            }
            Err(problem) if problem.code() == StatusCode::UNAUTHORIZED => {
                // A confirmed action returns to its preview, which has the same URL.
                let back = parts.uri.path_and_query().map_or("/", |back| back.as_str());
                let back = back.replace('%', "%25").replace('&', "%26").replace('+', "%2B");
                Err(Redirect::to(&format!("/login?next={back}")).into_response())
            }
            Err(problem) => Err(problem.into_response()),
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

/// A rendered page, or an error that [`super::errors`] turns into one.
pub(super) type PageResult = Result<Html<String>, Problem>;

/// Renders a page's template.
pub(super) fn render(page: &impl Template) -> PageResult {
    page.render().map(Html).map_err(|error| {
        let text = format!("cannot render this page: {error}");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    })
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
}
