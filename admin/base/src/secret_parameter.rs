//! Moves the values of resource parameters between the CIB and the secret store.
//!
//! Changes go through the local daemon to all members; values are read from this machine's files.

mod configured;

use std::io::{ErrorKind, IsTerminal};

use common_fs::bounded;
use crm_api::secret::{Change, FILE_MAX, MARK, Place, Secret};
use crm_api::{Request, Response};
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};

use self::configured::Configured;
use crate::connect::connect;
use crate::error::ToolError;
use crate::live::ask;
use crate::{exit, secrets};

/// Receives warnings.
pub type Warn<'a> = &'a mut dyn FnMut(&str);

/// A parameter of a resource.
pub struct Parameter<'a> {
    resource: &'a str,
    name: &'a str,
    place: Place,
    /// If false, only the secret store is read and changed.
    uses_cib: bool,
}

impl<'a> Parameter<'a> {
    /// Fails if the names cannot be used as file names.
    pub fn new(resource: &'a str, name: &'a str, uses_cib: bool) -> Result<Self, ToolError> {
        let place = Place::new(resource, name).map_err(|e| ToolError::new(exit::USAGE, e))?;
        Ok(Parameter { resource, name, place, uses_cib })
    }

    /// Stores a secret, unless the CIB has a different value.
    pub fn set(&self, value: String, warn: Warn<'_>) -> Result<(), ToolError> {
        if let Some(current) = self.value()?.filter(|c| c != MARK && *c != value) {
            let text = format!(
                "the CIB has a different value for {} ({} characters): delete it first, or use 'stash'",
                self.place,
                current.chars().count()
            );
            return Err(ToolError::new(exit::CONFIG, text));
        }
        self.store(value, warn)
    }

    /// Moves the value from the CIB to the secret store.
    pub fn stash(&self, warn: Warn<'_>) -> Result<(), ToolError> {
        match self.value()? {
            None => Err(ToolError::new(exit::NOSUCH, format!("{} is not set", self.place))),
            Some(value) if value == MARK => {
                Err(ToolError::new(exit::EXISTS, format!("{} is already a secret", self.place)))
            }
            Some(value) => self.store(value, warn),
        }
    }

    fn store(&self, value: String, warn: Warn<'_>) -> Result<(), ToolError> {
        let secret = Secret::new(value).map_err(|e| ToolError::new(exit::DATAERR, e))?;
        if self.uses_cib {
            Configured::find(connect()?.read()?, self.resource, self.name)?
                .ensure_usable(&secret)?;
        }

        distribute(&self.place, Some(secret))?;
        self.write(Some(MARK))?;
        warn_offline_nodes(warn);
        Ok(())
    }

    /// Moves the secret back into the CIB.
    pub fn unstash(&self, warn: Warn<'_>) -> Result<(), ToolError> {
        if !secrets::exists(&self.place) {
            let text = format!("{} has no secret on this node", self.place);
            return Err(ToolError::new(exit::NOSUCH, text));
        }
        let secret = secrets::read(&self.place)?;
        if self.value()?.as_deref() != Some(MARK) {
            warn(&format!(
                "WARNING: {} is not marked as secret in the CIB; using its local value anyway",
                self.place
            ));
        }
        self.write(Some(secret.expose()))?;
        distribute(&self.place, None)?;
        warn_offline_nodes(warn);
        Ok(())
    }

    pub fn delete(&self, warn: Warn<'_>) -> Result<(), ToolError> {
        // This order ensures that the CIB never refers to a deleted secret.
        match self.write(None) {
            // A secret outlasts its resource.
            Err(error) if error.exit == exit::NOSUCH && secrets::exists(&self.place) => {}
            result => result?,
        }
        distribute(&self.place, None)?;
        warn_offline_nodes(warn);
        Ok(())
    }

    /// The locally stored secret, if it is intact.
    pub fn get(&self) -> Result<Secret, ToolError> {
        if self.uses_cib && self.value()?.as_deref() != Some(MARK) {
            return Err(ToolError::new(exit::CONFIG, format!("{} is not a secret", self.place)));
        }
        secrets::read(&self.place)
    }

    /// The value in the CIB.
    fn value(&self) -> Result<Option<String>, ToolError> {
        if !self.uses_cib {
            return Ok(None);
        }
        Ok(Configured::find(connect()?.read()?, self.resource, self.name)?.value())
    }

    /// Sets or deletes the value in the CIB.
    fn write(&self, value: Option<&str>) -> Result<(), ToolError> {
        if self.uses_cib {
            let mut cib = connect()?;
            let change = Configured::find(cib.read()?, self.resource, self.name)?.change(value)?;
            cib.apply_all(change.into_iter().collect(), false)?;
        }
        Ok(())
    }
}

/// The value from standard input. A single line loses its line break; several lines are kept as they are.
///
/// # Errors
/// If it cannot be read, or is too long.
pub fn read_value() -> Result<String, ToolError> {
    let read = if std::io::stdin().is_terminal() {
        read_typed()
    } else {
        bounded::text(std::io::stdin(), FILE_MAX)
    };
    let text = read.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => {
            ToolError::new(exit::DATAERR, "the value is too large: a secret must not exceed 16 KiB")
        }
        _ => ToolError::new(exit::NOINPUT, format!("cannot read the value: {error}")),
    })?;

    let line = text.trim_end_matches(['\n', '\r']);
    Ok(if line.contains('\n') { text } else { line.to_owned() })
}

/// Reads one line from the terminal, and refuses a paste of several, whose end cannot be known.
fn read_typed() -> std::io::Result<String> {
    let terminal = std::io::stdin();
    if std::io::stderr().is_terminal() {
        crate::print::eprint(format_args!("Enter value: "));
    }
    let mut line = String::new();
    bounded::read_line(&mut line)?;

    // Without line buffering, a read also returns an unfinished line, or nothing after 0.1 s. The rest is
    // consumed, so that the shell does not execute it.
    let normal = tcgetattr(&terminal)?;
    let mut unbuffered = normal.clone();
    unbuffered.local_flags.remove(LocalFlags::ICANON);
    unbuffered.control_chars[SpecialCharacterIndices::VMIN as usize] = 0;
    unbuffered.control_chars[SpecialCharacterIndices::VTIME as usize] = 1;
    tcsetattr(&terminal, SetArg::TCSANOW, &unbuffered)?;
    let rest = bounded::bytes(&terminal, FILE_MAX);
    tcsetattr(&terminal, SetArg::TCSANOW, &normal)?;

    if rest?.iter().any(u8::is_ascii_graphic) {
        return Err(std::io::Error::other(
            "it has several lines; redirect it from a file with '< FILE'",
        ));
    }
    Ok(line)
}

fn distribute(place: &Place, value: Option<Secret>) -> Result<(), ToolError> {
    ask(&Request::KeepSecret(Change { place: place.clone(), value })).map(drop)
}

/// Warns about offline nodes, which do not receive the change.
fn warn_offline_nodes(warn: Warn<'_>) {
    let Ok(Response::Info(info)) = ask(&Request::Info) else { return };
    let absent: Vec<&str> =
        info.nodes.iter().filter(|(_, _, here)| !here).map(|(_, name, _)| name.as_str()).collect();
    if !absent.is_empty() {
        let names = absent.join(", ");
        warn(&format!("WARNING: offline nodes will receive the change when they rejoin: {names}"));
    }
}

/// Sends the local secrets to all members. Returns a summary for the user.
pub fn sync(warn: Warn<'_>) -> Result<String, ToolError> {
    // Read all secrets before sending any, so that a corrupt one does not cause a partial sync.
    let all = secrets::all()?;
    for (place, secret) in &all {
        distribute(place, Some(secret.clone()))?;
    }
    warn_offline_nodes(warn);
    let plural = if all.len() == 1 { "" } else { "s" };
    Ok(format!("{} secret{plural} synchronized to all cluster nodes", all.len()))
}
