//! The default time limits of commands that stop or start resources.

use std::time::Duration;

use cib_xml::Doc;

use super::clock::model_of;

/// Lengthens a limit that is meant for ordinary services by what the slowest stop and start may take.
pub fn for_services(cib: &Doc, ordinary: Duration) -> Duration {
    let (model, _) = model_of(cib.clone());
    ordinary + model.longest_excess("stop") + model.longest_excess("start")
}
