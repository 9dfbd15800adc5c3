//! The latest decision on this host's guards. There is one systemd, so all of this process shares it.

use std::sync::{Arc, LazyLock};

use crm_host::guard::Guards;
use tokio::sync::watch;

pub(super) static WANTED: LazyLock<watch::Sender<Arc<Guards>>> =
    LazyLock::new(|| watch::Sender::new(Arc::default()));

pub(super) fn is_resource(unit: &str) -> bool {
    WANTED.borrow().resources.contains(unit)
}
