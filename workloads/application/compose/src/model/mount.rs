//! The mounts of a service.

use cib_model::container;

use super::extension::{Home, OfVolume};
use crate::document::yaml::Line;

#[derive(Clone, Debug)]
pub(crate) struct Mount {
    pub(crate) line: Line,
    pub(crate) origin: Origin,
    pub(crate) target: String,
    pub(crate) options: Vec<String>,
    pub(crate) extension: OfVolume,
}

#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// An absolute path. One that was written as relative belongs to the application.
    Path {
        path: String,
        is_relative: bool,
    },
    Volume {
        name: String,
        subpath: Option<String>,
        is_seeded: bool,
    },
    Anonymous,
}

impl Mount {
    /// As the runtime gets it, once its source is known.
    pub(crate) fn bound_to(&self, source: String) -> container::Mount {
        container::Mount { source, target: self.target.clone(), options: self.options.join(",") }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.options.iter().any(|option| option == "ro")
    }
}

/// A service's mount of data.
pub(crate) struct Use {
    /// A path on the host, or the name of a volume of the runtime.
    pub(crate) source: String,
    pub(crate) home: Option<Home>,
    pub(crate) writes: bool,
}
