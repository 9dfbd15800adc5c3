//! Live events.

use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::access::{Credential, User};
use crate::app::App;
use crate::feed::event::Event;
use crate::problem::Problem;

type Streamed = ([(HeaderName, HeaderValue); 1], axum::body::Body);

/// Live events, as server-sent events.
///
/// Each event's data is an `Event`. A client that reconnects sends the id of its last event in
/// `Last-Event-ID`, as browsers do, and receives the events it missed. A user subject to ACLs only receives
/// configuration changes.
#[utoipa::path(get, path = "/api/v1/events", operation_id = "watch_events", tag = "status",
    params(("Last-Event-ID" = Option<String>, Header, description = "The id of the event to resume after")),
    responses(
        (status = 200, description = "The events", body = Event, content_type = "text/event-stream"),
        (status = 429, description = "Too many open event streams", body = Problem),
    )
)]
pub(crate) async fn events(
    State(app): State<App>,
    user: User,
    headers: HeaderMap,
) -> Result<Streamed, Problem> {
    app.daemon.scope_if_known(&user.name).await?;
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let stream = app.feeds.watch(&user.name, Credential::of(&app.access, &headers), last)?;
    let kind = HeaderValue::from_static("text/event-stream");
    Ok(([(header::CONTENT_TYPE, kind)], axum::body::Body::new(stream)))
}
