//! `systole secret`: resource parameters whose values are stored outside the CIB.

use admin_base::error::ToolError;
use admin_base::secret_parameter;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::{print_json, print_tool_warning, tool_error};

/// A parameter of a resource.
#[derive(Args)]
pub(crate) struct Parameter {
    /// The resource
    resource: String,
    /// The parameter
    parameter: String,
}

/// Verbs for secrets.
#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Store a value outside the CIB; it is read from standard input
    Set(Parameter),
    /// Print a secret
    Get(Parameter),
    /// Check that this node has a secret, and that it is unchanged
    Check(Parameter),
    /// Move a value from the CIB to the secret store
    Stash(Parameter),
    /// Move a secret back into the CIB
    Unstash(Parameter),
    /// Delete a secret
    Delete(Parameter),
    /// Copy this node's secrets to all others
    Sync,
}

pub(crate) fn run(verb: &Verb, json: bool) -> anyhow::Result<()> {
    perform(verb, json).map_err(|error| tool_error("cibsecret", &error, json))
}

fn perform(verb: &Verb, json: bool) -> Result<(), ToolError> {
    let warn = &mut |text: &str| print_tool_warning(json, text);
    match verb {
        Verb::Set(of) => of.open()?.set(secret_parameter::read_value()?, warn),
        Verb::Get(of) => of.open()?.get().map(|secret| match json {
            true => print_json(&json!({ "name": of.parameter, "value": secret.expose() })),
            false => outln!("{}", secret.expose_unterminated()),
        }),
        Verb::Check(of) => of.open()?.get().map(drop),
        Verb::Stash(of) => of.open()?.stash(warn),
        Verb::Unstash(of) => of.open()?.unstash(warn),
        Verb::Delete(of) => of.open()?.delete(warn),
        Verb::Sync => secret_parameter::sync(warn).map(|summary| progress!(json, "{summary}")),
    }
}

impl Parameter {
    fn open(&self) -> Result<secret_parameter::Parameter<'_>, ToolError> {
        secret_parameter::Parameter::new(&self.resource, &self.parameter, true)
    }
}
