//! `cibsecret`: resource parameters whose values are stored outside of the CIB.
//!
//! Changes go through the local daemon to all members; values are read from this machine's files.

use std::io::IsTerminal;

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live::ask;
use admin_base::secrets;
use crm_api::secret::{Change, MARK, Place, Secret};
use crm_api::{Request, Response};

use crate::args::{self, Opt, ParsedArgs, flag};
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[flag("no-cib", 'C', "Do not read or write the CIB")];

const USAGE: &str = "a command is required: set RESOURCE PARAMETER [VALUE] (if VALUE is omitted, it is \
    read from standard input, which keeps it out of process lists), get, check, stash, unstash or delete \
    RESOURCE PARAMETER, or sync";

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> i32 {
    let done = perform(given, out).map(|()| exit::OK);
    out.status(done)
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let words: Vec<&str> = given.rest.iter().map(String::as_str).collect();
    if words[..] == ["sync"] {
        return sync(out);
    }
    let (command, resource, parameter, value) = match words[..] {
        ["set", resource, parameter, value] => ("set", resource, parameter, Some(value)),
        [command, resource, parameter] => (command, resource, parameter, None),
        _ => return Err(ToolError::new(exit::USAGE, USAGE)),
    };
    let place = Place::new(resource, parameter).map_err(|e| ToolError::new(exit::USAGE, e))?;
    let work = SecretContext { resource, parameter, place, cib: !given.has("no-cib") };
    if matches!(command, "stash" | "unstash") && !work.cib {
        return Err(ToolError::new(
            exit::USAGE,
            format!("'{command}' requires the CIB and cannot be used with -C"),
        ));
    }
    match command {
        "set" => work.set(value, out),
        "get" => {
            let secret = work.check()?;
            out.line(secret.expose());
            Ok(())
        }
        "check" => work.check().map(|_| ()),
        "stash" => work.stash(out),
        "unstash" => work.unstash(out),
        "delete" => work.delete(out),
        _ => Err(ToolError::new(exit::USAGE, USAGE)),
    }
}

/// One parameter of one resource.
struct SecretContext<'a> {
    resource: &'a str,
    parameter: &'a str,
    place: Place,
    /// Whether the CIB is read and written.
    cib: bool,
}

impl SecretContext<'_> {
    fn set(&self, value: Option<&str>, out: &mut Out) -> Result<(), ToolError> {
        let value = match value {
            Some(value) => value.to_string(),
            None => read_value()?,
        };
        let current = self.configured()?;
        if let Some(current) = current.filter(|c| self.cib && c != MARK && *c != value) {
            let text = format!(
                "the CIB has a different value for {} ({} characters): delete it first, or use 'stash'",
                self.place,
                current.chars().count()
            );
            return Err(ToolError::new(exit::CONFIG, text));
        }
        self.store(value, out)
    }

    fn stash(&self, out: &mut Out) -> Result<(), ToolError> {
        match self.configured()? {
            None => Err(ToolError::new(exit::NOSUCH, format!("{} is not set", self.place))),
            Some(value) if value == MARK => {
                Err(ToolError::new(exit::EXISTS, format!("{} is already a secret", self.place)))
            }
            Some(value) => self.store(value, out),
        }
    }

    fn store(&self, value: String, out: &mut Out) -> Result<(), ToolError> {
        let secret = Secret::new(value).map_err(|e| ToolError::new(exit::DATAERR, e))?;
        change(&self.place, Some(secret))?;
        self.configure(&["--set-parameter", self.parameter, "--parameter-value", MARK])?;
        warn_offline_nodes(out);
        Ok(())
    }

    fn unstash(&self, out: &mut Out) -> Result<(), ToolError> {
        if !secrets::exists(&self.place) {
            let text = format!("{} has no secret on this node", self.place);
            return Err(ToolError::new(exit::NOSUCH, text));
        }
        let secret = secrets::read(&self.place)?;
        if self.configured()?.as_deref() != Some(MARK) {
            out.error(&format!(
                "WARNING: {} is not marked as secret in the CIB; using its local value anyway",
                self.place
            ));
        }
        let (name, value) = (self.parameter, secret.expose());
        self.configure(&["--set-parameter", name, "--parameter-value", value])?;
        change(&self.place, None)?;
        warn_offline_nodes(out);
        Ok(())
    }

    fn delete(&self, out: &mut Out) -> Result<(), ToolError> {
        self.configured()?;
        // This order ensures that the CIB never refers to a deleted secret.
        self.configure(&["--delete-parameter", self.parameter])?;
        change(&self.place, None)?;
        warn_offline_nodes(out);
        Ok(())
    }

    /// The locally stored secret, if it is intact.
    fn check(&self) -> Result<Secret, ToolError> {
        if self.cib && self.configured()?.as_deref() != Some(MARK) {
            return Err(ToolError::new(exit::CONFIG, format!("{} is not a secret", self.place)));
        }
        secrets::read(&self.place)
    }

    /// The value in the CIB.
    fn configured(&self) -> Result<Option<String>, ToolError> {
        if !self.cib {
            return Ok(None);
        }
        let text = self.resource_tool(&["--get-parameter", self.parameter])?;
        let value = text.strip_suffix('\n').unwrap_or(&text);
        Ok((!value.is_empty()).then(|| value.to_string()))
    }

    fn configure(&self, words: &[&str]) -> Result<(), ToolError> {
        if self.cib {
            self.resource_tool(words)?;
        }
        Ok(())
    }

    /// Runs `crm_resource` and captures its output.
    fn resource_tool(&self, words: &[&str]) -> Result<String, ToolError> {
        let words = ["--resource", self.resource].into_iter().chain(words.iter().copied());
        let words: Vec<String> = words.map(str::to_string).collect();
        let given = args::parse(crate::crm_resource::OPTIONS, &words)
            .map_err(|text| ToolError::new(exit::USAGE, text))?;
        let mut inner = Out::plain("cibsecret");
        inner.hold_errors();
        match crate::crm_resource::run_unchecked(&given, &mut inner) {
            exit::OK => Ok(inner.take()),
            code => Err(ToolError::new(code, inner.held_errors())),
        }
    }
}

/// The value from standard input, without the line break.
fn read_value() -> Result<String, ToolError> {
    if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
        admin_base::print::complain(format_args!("Enter value: "));
    }
    let mut line = String::new();
    let failed =
        |e: std::io::Error| ToolError::new(exit::NOINPUT, format!("cannot read the value: {e}"));
    std::io::stdin().read_line(&mut line).map_err(failed)?;
    Ok(line.trim_end_matches(['\n', '\r']).to_string())
}

fn change(place: &Place, value: Option<Secret>) -> Result<(), ToolError> {
    let change = Change { place: place.clone(), value };
    ask(&Request::KeepSecret(change)).map(|_| ())
}

/// Warns about offline nodes, which do not receive the change.
fn warn_offline_nodes(out: &mut Out) {
    let Ok(Response::Info(info)) = ask(&Request::Info) else { return };
    let absent: Vec<&str> =
        info.nodes.iter().filter(|(_, _, here)| !here).map(|(_, name, _)| name.as_str()).collect();
    if !absent.is_empty() {
        out.error(&format!(
            "WARNING: offline nodes will receive the change when they rejoin: {}",
            absent.join(", ")
        ));
    }
}

/// Sends the local secrets to all members.
fn sync(out: &mut Out) -> Result<(), ToolError> {
    // Read all secrets before sending any, so that a corrupt one does not cause a partial sync.
    let all = secrets::all()?;
    for (place, secret) in &all {
        change(place, Some(secret.clone()))?;
    }
    let plural = if all.len() == 1 { "" } else { "s" };
    out.line(&format!("{} secret{plural} synchronized to all cluster nodes", all.len()));
    warn_offline_nodes(out);
    Ok(())
}
