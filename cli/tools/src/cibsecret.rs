//! `cibsecret`: resource parameters whose values are stored outside of the CIB.

use admin_base::error::ToolError;
use admin_base::secret_parameter::{self, Parameter};

use crate::args::{Opt, ParsedArgs, flag};
use crate::common::usage;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[flag("no-cib", 'C', "Do not read or write the CIB")];

const USAGE: &str = "a command is required: set RESOURCE PARAMETER [VALUE] (if VALUE is omitted, it is \
    read from standard input, which keeps it out of process lists), get, check, stash, unstash or delete \
    RESOURCE PARAMETER, or sync";

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let words: Vec<&str> = given.rest.iter().map(String::as_str).collect();
    let warn = &mut |text: &str| out.error(text);
    let (command, resource, name, value) = match words[..] {
        ["sync"] => return secret_parameter::sync(warn).map(|summary| out.line(&summary)),
        ["set", resource, name, value] => ("set", resource, name, Some(value.to_owned())),
        [command, resource, name] => (command, resource, name, None),
        _ => return Err(usage(USAGE)),
    };
    let uses_cib = !given.has("no-cib");
    let parameter = Parameter::new(resource, name, uses_cib)?;
    match command {
        "stash" | "unstash" if !uses_cib => {
            let text = format!("'{command}' requires the CIB and cannot be used with -C");
            Err(usage(text))
        }
        "set" => parameter.set(value.map_or_else(secret_parameter::read_value, Ok)?, warn),
        "get" => parameter.get().map(|secret| out.line(secret.expose_unterminated())),
        "check" => parameter.get().map(drop),
        "stash" => parameter.stash(warn),
        "unstash" => parameter.unstash(warn),
        "delete" => parameter.delete(warn),
        _ => Err(usage(USAGE)),
    }
}
