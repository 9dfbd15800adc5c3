//! What is wrong with a configuration.

use cib_xml::Doc;
use cli_tools::addresses;
use serde::Serialize;

use crate::faults::Report;

/// What is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// What makes the configuration invalid.
    pub errors: Vec<String>,
    /// What has no effect, or may surprise.
    pub warnings: Vec<String>,
    /// The failures that it does not survive, if these were tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub faults: Option<Report>,
}

impl Findings {
    /// Those about a CIB, and these about files of this node.
    pub fn of(cib: Doc, of_files: Vec<String>) -> Findings {
        let addresses = addresses::problems(&cib, &addresses::node_address);
        let (errors, warnings): (Vec<_>, Vec<_>) =
            cli_tools::verify(cib).into_iter().partition(|(is_error, _)| *is_error);
        let texts = |found: Vec<(bool, String)>| found.into_iter().map(|(_, text)| text);
        let warnings = texts(warnings).chain(of_files).collect();
        Findings { errors: texts(errors).chain(addresses).collect(), warnings, faults: None }
    }
}
