//! Tells an open page, every second, that this server and its daemon still answer.

use std::sync::LazyLock;
use std::time::Duration;

use admin_ops::Cluster;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde::Serialize;

use crate::app::App;
use crate::cached::Cached;
use crate::consoles::Console;
use crate::problem::Problem;

pub(super) const PATH: &str = "/heartbeat";
/// Less than the time for which `console.js` waits, so that it can tell a silent daemon from a silent server.
const DAEMON_TIME: Duration = Duration::from_secs(2);

/// All pages share one question to the daemon.
static DAEMON_ANSWERS: LazyLock<Cached<bool>> =
    LazyLock::new(|| Cached::new(Duration::from_millis(500)));

#[derive(Serialize)]
pub(super) struct Beat {
    has_daemon: bool,
    consoles: Vec<Console>,
}

pub(super) async fn beat(
    State(app): State<App>,
    headers: HeaderMap,
) -> Result<Json<Beat>, Problem> {
    if app.access.session(&headers).is_none() {
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "the session has ended"));
    }

    let ask = async {
        let info = tokio::time::timeout(DAEMON_TIME, app.daemon.run_as_server(Cluster::info)).await;
        Ok(matches!(info, Ok(Ok(_))))
    };
    Ok(Json(Beat { has_daemon: *DAEMON_ANSWERS.get(ask).await?, consoles: app.consoles.others() }))
}
