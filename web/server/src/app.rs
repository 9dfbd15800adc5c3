//! State shared by the handlers.

use std::sync::{Arc, OnceLock};

use axum::extract::FromRef;

use crate::access::Access;
use crate::clusters::Clusters;
use crate::consoles::Consoles;
use crate::daemon::Daemon;
use crate::drills::Drills;
use crate::feed::Feeds;
use crate::previews::Previews;
use crate::replays::Replays;
use crate::settings::{Settings, Tls};
use crate::traces::Traces;

#[derive(Clone)]
pub(crate) struct App {
    pub(crate) daemon: Daemon,
    /// The cluster's name for page headers, once the daemon has reported it.
    pub(crate) name: Arc<OnceLock<String>>,
    pub(crate) access: Arc<Access>,
    pub(crate) feeds: Feeds,
    pub(crate) clusters: Clusters,
    pub(crate) drills: Drills,
    pub(crate) traces: Traces,
    pub(crate) previews: Previews,
    pub(crate) replays: Replays,
    pub(crate) consoles: Consoles,
}

impl App {
    pub(crate) fn new(settings: &Settings, clusters: Clusters) -> App {
        let secure = settings.tls == Tls::On || settings.plain_text;
        let daemon = Daemon::new();
        App {
            name: Arc::default(),
            access: Arc::new(Access::new(secure, &settings.state_dir)),
            feeds: Feeds::new(daemon.clone()),
            clusters,
            drills: Drills::default(),
            traces: Traces::default(),
            previews: Previews::default(),
            replays: Replays::default(),
            consoles: Consoles::default(),
            daemon,
        }
    }
}

impl FromRef<App> for Arc<Access> {
    fn from_ref(app: &App) -> Arc<Access> {
        Arc::clone(&app.access)
    }
}
