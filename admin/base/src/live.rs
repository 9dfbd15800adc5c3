//! The tools' access to the running cluster: a [`Cib`] that is backed by the daemon, and one-off requests, each of
//! which opens its own connection.

use std::time::Duration;

use cib_store::{Applied, ErrorKind, Operation, StoreError, Target, Version};
use cib_xml::Doc;
use crm_api::{Idle, Request, Response};
use crm_ipc::{Client, Error};

use crate::cib::{Cib, as_one};
use crate::client;
use crate::error::ToolError;

struct LiveCib {
    client: Client,
}

fn to_store_error(error: Error) -> StoreError {
    let code = error.exit_code();
    let kind = ErrorKind::from_exit_code(code).unwrap_or(ErrorKind::NotConnected);
    StoreError::new(kind, error.to_string())
}

impl Cib for LiveCib {
    fn apply(&mut self, op: &Operation, force: bool) -> Result<Applied, StoreError> {
        let warnings = self.warnings(op);

        let request = Request::Cib { operation: op.clone(), force };
        let output = match self.client.ask(&request).map_err(to_store_error)? {
            Response::Cib(Some(text)) => Some(
                Doc::parse(&text)
                    .map_err(|e| StoreError::new(ErrorKind::Corrupt, e.to_string()))?,
            ),
            _ => None,
        };
        for warning in &warnings {
            errln!("warning: {warning}");
        }

        // The daemon returns only the output of an operation, not what it has changed.
        let version = output.as_ref().map(Version::of).unwrap_or_default();
        Ok(Applied {
            output,
            old: version,
            new: version,
            config_changed: false,
            patch: None,
            edits: None,
        })
    }

    fn apply_all(&mut self, steps: Vec<Operation>, force: bool) -> Result<(), StoreError> {
        let Some(op) = as_one(steps) else { return Ok(()) };
        let Err(error) = self.apply(&op, force) else { return Ok(()) };

        // A remote node cannot pass a transaction on to a cluster that runs Pacemaker, so send the steps one by one.
        if let Operation::Transaction(steps) = &op
            && error.detail.contains(crm_api::ONLY_ON_CLUSTER_NODES)
        {
            for step in steps {
                self.apply(step, force)?;
            }
            return Ok(());
        }
        Err(error)
    }

    fn is_live(&self) -> bool {
        true
    }
}

impl LiveCib {
    /// Warnings about ineffective settings in this change. Some tools replace the whole configuration to
    /// change one setting, so pre-existing ones are omitted.
    fn warnings(&mut self, op: &Operation) -> Vec<String> {
        let mut found = without_effect(op);
        if matches!(op, Operation::Replace { .. })
            && !found.is_empty()
            && let Ok(before) = self.read()
        {
            omit_known(&mut found, &before);
        }
        found
    }
}

/// Removes warnings that already applied before the change.
fn omit_known(warnings: &mut Vec<String>, before: &Doc) {
    let known = cib_model::ignored_settings(before.root());
    warnings.retain(|text| !known.contains_key(text));
}

/// The settings in the XML of an operation that have no effect, each with the reason.
fn without_effect(op: &Operation) -> Vec<String> {
    let (target, xml) = match op {
        Operation::Create { target, xml }
        | Operation::Modify { target, xml, .. }
        | Operation::Replace { target, xml } => (Some(target), xml),
        Operation::Patch { xml } => (None, xml),
        Operation::Transaction(steps) => return steps.iter().flat_map(without_effect).collect(),
        _ => return Vec::new(),
    };
    let section = match target {
        Some(Target::Section(section)) => Some(section.as_str()),
        _ => None,
    };
    let Ok(doc) = Doc::parse(xml) else { return Vec::new() };
    cib_model::without_effect(doc.root(), section)
}

/// Connects to the cluster.
///
/// # Errors
/// If no daemon can be reached.
pub fn connect() -> Result<Box<dyn Cib>, StoreError> {
    let client = client::connect().map_err(to_store_error)?;
    Ok(Box::new(LiveCib { client }))
}

/// Sends a request to the cluster.
///
/// # Errors
/// If the cluster is unreachable or rejects the request.
pub fn ask(request: &Request) -> Result<Response, ToolError> {
    client::connect().and_then(|mut client| client.ask(request)).map_err(to_tool_error)
}

/// See [`Client::await_idle`].
///
/// # Errors
/// If the cluster is unreachable.
pub fn await_idle(timeout: Duration) -> Result<Idle, ToolError> {
    client::connect().and_then(|mut client| client.await_idle(timeout)).map_err(to_tool_error)
}

/// Sends a request to the daemon `name` if it runs stand-alone on this host, or else to the cluster.
///
/// # Errors
/// If the recipient is unreachable or rejects the request.
pub fn request_component(name: &str, request: &Request) -> Result<Response, ToolError> {
    match request_standalone(name, request) {
        Some(response) => response,
        None => ask(request),
    }
}

/// Sends a request to the daemon `name` if it runs stand-alone on this host.
pub fn request_standalone(name: &str, request: &Request) -> Option<Result<Response, ToolError>> {
    let mut client = Client::connect_to_standalone(name)?;
    Some(client.ask(request).map_err(to_tool_error))
}

/// Sends a request to the local daemon with this process's permissions, ignoring `CIB_user` as Corosync's
/// tools do.
///
/// # Errors
/// If the daemon is unreachable or rejects the request.
pub fn request_as_self(request: &Request) -> Result<Response, ToolError> {
    Client::connect().and_then(|mut client| client.ask(request)).map_err(to_tool_error)
}

fn to_tool_error(error: Error) -> ToolError {
    ToolError::new(error.exit_code(), error.to_string())
}

/// The name of the local node, if the running cluster is used.
pub fn local_name() -> Option<String> {
    let file = crate::cib::env("CIB_file").or(crate::cib::env("CIB_shadow"));
    if file.is_some() {
        return None;
    }
    match ask(&Request::Info).ok()? {
        Response::Info(info) => Some(info.name.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_warns_only_about_new_settings() {
        let config = |more: &str| {
            format!(
                "<configuration><crm_config><cluster_property_set id='cib-bootstrap-options'>\
                 <nvpair id='a' name='cluster-ipc-limit' value='10'/>{more}\
                 </cluster_property_set></crm_config></configuration>"
            )
        };
        let before = Doc::parse(&format!("<cib>{}<status/></cib>", config(""))).unwrap();
        let target = Target::Section("configuration".to_owned());
        let xml = config("<nvpair id='cib-bootstrap-options-b' name='no-such-option' value='1'/>");
        let mut warnings = without_effect(&Operation::Replace { target, xml });
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        omit_known(&mut warnings, &before);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].starts_with("no-such-option in the cluster options"), "{warnings:?}");
    }

    #[test]
    fn a_request_that_is_too_large_is_not_a_lost_connection() {
        let reason = "the request has 40000000 bytes".to_owned();
        let error =
            to_store_error(Error::Failed { code: crm_api::exit::DATAERR, reason: reason.clone() });
        assert_eq!(
            (error.kind, error.exit_code(), error.detail),
            (ErrorKind::TooLarge, 65, reason)
        );
    }
}
