//! Removal of former nodes.

use cib_store::Operation;
use crm_api::Request;

use crate::connect::connect;
use crate::error::ToolError;
use crate::live::ask;

/// Removes a node, given by name or id, from the configuration, the status and the attribute manager.
///
/// # Errors
/// If the CIB is unreachable or rejects the change.
pub fn purge(name: &str) -> Result<(), ToolError> {
    let mut cib = connect()?;
    let quoted = cib_xml::quoted(name);
    let steps = [("nodes", "node"), ("status", "node_state")].map(|(section, element)| {
        let base = cib_store::section_path(section).unwrap_or_default();
        Operation::delete_xpath(format!("{base}/{element}[@uname={quoted} or @id={quoted}]"))
    });
    cib.apply_all(steps.into(), true)?;
    if cib.is_live() {
        let request = Request::ClearAttributes { node: name.into(), prefix: String::new() };
        ask(&request)?;
    }
    Ok(())
}
