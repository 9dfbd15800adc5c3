//! Validates a configuration.

use admin_base::addresses;
use admin_base::checks::Mistakes;
use admin_base::verify::{Severity, Verification};
use cib_xml::Doc;
use serde::Serialize;

use crate::faults::Report;

/// Problems in the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct Findings {
    /// Errors that make the configuration invalid.
    pub errors: Vec<String>,
    /// Settings that have no effect or may be surprising.
    pub warnings: Vec<String>,
    /// Failures that the configuration does not survive, if they were simulated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub faults: Option<Report>,
}

impl Findings {
    /// Validates a CIB, and adds the given findings about this node's files.
    pub fn of(cib: Doc, of_files: Vec<String>) -> Findings {
        let addresses = addresses::problems(&cib, &addresses::node_address);
        let mistakes = Mistakes::of(&cib).warnings();
        let (errors, warnings): (Vec<_>, Vec<_>) =
            Verification::of(cib).into_messages().partition(|one| one.0 == Severity::Error);
        let texts = |found: Vec<(Severity, String)>| found.into_iter().map(|(_, text)| text);
        let warnings = texts(warnings).chain(mistakes).chain(of_files).collect();
        Findings { errors: texts(errors).chain(addresses).collect(), warnings, faults: None }
    }
}
