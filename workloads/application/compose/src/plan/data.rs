//! The data behind a mount, before its node or storage is chosen.

use resource_agents_agents::container_spec::Volume;

use crate::model::extension::Home;

/// A mount's data.
pub(crate) struct Data {
    /// A path on the host, or the name of a volume of the runtime.
    pub(crate) source: String,
    pub(crate) volume: Volume,
    pub(crate) home: Option<Home>,
    pub(crate) movable: Movable,
}

/// What `--replicated` can do with data that has no home.
pub(crate) enum Movable {
    /// The file, or `--volumes`, says where it is.
    No,
    Path,
    Volume(Named),
}

pub(crate) struct Named {
    /// Unique in the application.
    pub(crate) key: String,
    /// Where the cluster keeps it otherwise; `None` if it is external.
    pub(crate) directory: Option<String>,
    /// What Compose calls it; `None` if it is anonymous.
    pub(crate) runtime_name: Option<String>,
    /// Empty, or with a leading slash.
    pub(crate) subpath: String,
    pub(crate) seed: Option<String>,
}

pub(crate) fn host_data(path: String, seed: Option<String>, home: Option<Home>) -> Data {
    Data {
        source: path.clone(),
        volume: Volume::Host { path, shared: false, seed, node: None, since: None },
        home,
        movable: Movable::No,
    }
}
