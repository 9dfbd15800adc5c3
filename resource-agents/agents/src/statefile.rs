//! The file that holds the state of a resource.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use common_fs::overflow;

use crate::ocf::{Context, ExitCode, Failure};

/// State files contain a few words; the rest of a larger file is ignored.
const CONTENT_BYTES_MAX: usize = 4096;

pub struct StateFile {
    path: PathBuf,
}

impl StateFile {
    /// The file named by the `state` parameter, or one in the state directory named after the agent and the
    /// resource.
    pub fn of(context: &Context, agent: &str) -> Result<Self, Failure> {
        if let Some(path) = context.parameter("state") {
            let path = PathBuf::from(path);
            if !path.is_absolute() {
                let reason = format!("state={} is not an absolute path", path.display());
                return Err(Failure::new(ExitCode::Configured, reason));
            }
            return Ok(Self { path });
        }
        Ok(Self::named(context, &format!("{agent}-{}", context.instance())))
    }

    /// A file in the state directory.
    pub fn named(context: &Context, name: &str) -> Self {
        Self { path: context.state_dir().join(format!("{}.state", name.replace('/', "_"))) }
    }

    /// Like `of`, for `monitor` and `stop`; `None` if a start would have rejected the parameters.
    pub fn possible(context: &Context, agent: &str) -> Option<Self> {
        Self::of(context, agent).ok()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The state; `None` if the file does not exist.
    pub fn read(&self) -> Result<Option<String>, Failure> {
        match fs::read(&self.path) {
            Ok(mut bytes) => {
                bytes.truncate(CONTENT_BYTES_MAX);
                Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed("read", &error)),
        }
    }

    /// Replaces the state atomically.
    pub fn write(&self, state: &str) -> Result<(), Failure> {
        let directory = self.path.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(directory)
            .map_err(|error| self.failed("create the directory of", &error))?;
        let mut temporary = self.path.clone().into_os_string();
        temporary.push(format!(".{}", std::process::id()));
        let temporary = PathBuf::from(temporary);
        let content = format!("{state}\n");
        overflow::replace(&self.path, &temporary, content.as_bytes(), 0o666).map_err(|error| {
            let _ = fs::remove_file(&temporary);
            self.failed("write", &error)
        })
    }

    /// Removes the file, if it exists.
    pub fn remove(&self) -> Result<(), Failure> {
        match overflow::remove(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.failed("remove", &error)),
            _ => Ok(()),
        }
    }

    fn failed(&self, verb: &str, error: &std::io::Error) -> Failure {
        let code = match error.kind() {
            ErrorKind::PermissionDenied => ExitCode::Permission,
            _ => ExitCode::Generic,
        };
        Failure::new(code, format!("Cannot {verb} state file {}: {error}", self.path.display()))
    }
}
