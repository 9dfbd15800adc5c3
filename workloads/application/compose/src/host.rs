//! What a translation asks the host on which it runs. The paths that a file names are read directly.

pub(crate) mod engines;
mod logins;
pub(crate) mod registry;

use std::io;

use application_workload::engine::Engine;
use common_fs::mounts::{self, Mount};

/// The questions are functions, because most files need only some of the answers.
pub struct Host {
    pub is_installed: fn(Engine) -> bool,
    /// The user's `USER:PASSWORD` for the registry of an image. It may add warnings.
    pub login: fn(&str, &mut Vec<String>) -> Option<String>,
    /// Whether the registry of an image refuses that login.
    pub refuses_login: fn(Engine, &str, &str) -> bool,
    pub mounts: fn() -> io::Result<Vec<Mount>>,
}

impl Host {
    pub const LOCAL: Host = Host {
        is_installed,
        login: logins::find,
        refuses_login: logins::is_refused,
        mounts: mounts::own,
    };
}

fn is_installed(engine: Engine) -> bool {
    which::which(engine.name()).is_ok()
}
