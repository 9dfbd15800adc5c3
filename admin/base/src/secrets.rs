//! The secrets that are stored on this machine.

use std::path::{Path, PathBuf};

use common_fs::{SETTINGS_MAX, bounded};
use crm_api::secret::{FILE_MAX, MARK, Place, Secret, USED_DIRECTORY, Versions};

use crate::error::ToolError;
use crate::exit;

const STATE_DIR: &str = "/var/lib/pacemaker";
const SECRETS_DIR: &str = "/var/lib/pacemaker/lrm/secrets";

fn check_format() -> Result<(), ToolError> {
    let checked = common_fs::format::STATE.check(Path::new(STATE_DIR));
    checked.map_err(|error| ToolError::new(exit::OSFILE, error.to_string()))
}

pub fn exists(place: &Place) -> bool {
    place.files(Path::new(SECRETS_DIR)).0.exists()
}

/// Reads a locally stored secret.
///
/// # Errors
/// If the secret is missing or has been modified.
pub fn read(place: &Place) -> Result<Secret, ToolError> {
    check_format()?;
    read_in(Path::new(STATE_DIR), place)
}

/// Like [`read`], for a daemon with this state directory.
pub fn read_in(state_dir: &Path, place: &Place) -> Result<Secret, ToolError> {
    let directory = state_dir.join("lrm/secrets");
    let (value, sign) = place.files(&directory);
    let text = |path: &PathBuf| {
        let failed = |e| {
            ToolError::new(
                exit::OSFILE,
                format!("{place} has no secret on this node: {}: {e}", path.display()),
            )
        };
        bounded::read_to_string(path, FILE_MAX).map_err(failed)
    };
    let (value, sign) = (text(&value)?, text(&sign)?);
    let versions = Versions::parse(&text(&place.versions_file(&directory)).unwrap_or_default());
    Secret::open(&value, &sign, &versions)
        .map_err(|e| ToolError::new(exit::DIGEST, format!("the secret of {place}: {e}")))
}

/// All secrets, by resource and parameter.
///
/// # Errors
/// If one cannot be read, or was changed.
pub fn all() -> Result<Vec<(Place, Secret)>, ToolError> {
    check_format()?;
    let mut all = Vec::new();
    for (resource, parameter) in names()? {
        let place =
            Place::new(&resource, &parameter).map_err(|e| ToolError::new(exit::DATAERR, e))?;
        let secret = read(&place)?;
        all.push((place, secret));
    }
    Ok(all)
}

/// The names of the secrets on this node, by resource and parameter.
///
/// # Errors
/// If the directory cannot be read.
pub fn names() -> Result<Vec<(String, String)>, ToolError> {
    let directory = Path::new(SECRETS_DIR);
    let mut all = Vec::new();
    for resource in names_in(directory)? {
        let parameters = names_in(&directory.join(&resource))?;
        all.extend(parameters.into_iter().map(|parameter| (resource.clone(), parameter)));
    }
    Ok(all)
}

/// The current and former values on this node that the user can read, damaged or not, for redaction.
pub(crate) fn known_values() -> Vec<String> {
    let mut directories = vec![crm_ipc::run_dir().join(USED_DIRECTORY)];
    for resource in names_in(Path::new(SECRETS_DIR)).unwrap_or_default() {
        directories.push(Path::new(SECRETS_DIR).join(resource));
    }

    let mut values = Vec::new();
    for directory in directories {
        for name in names_in(&directory).unwrap_or_default() {
            let bytes = bounded::read(directory.join(name), SETTINGS_MAX).unwrap_or_default();
            values.extend(String::from_utf8_lossy(&bytes).split('\0').map(str::to_owned));
        }
    }
    values
}

fn names_in(path: &Path) -> Result<Vec<String>, ToolError> {
    let failed =
        |e: std::io::Error| ToolError::new(exit::OSFILE, format!("{}: {e}", path.display()));
    let mut names = Vec::new();
    match std::fs::read_dir(path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(e) => return Err(failed(e)),
        Ok(entries) => {
            for entry in entries {
                let name = entry.map_err(failed)?.file_name();
                names.push(name.to_string_lossy().into_owned());
            }
        }
    }
    names.retain(|name| !name.starts_with('.') && !name.ends_with(".sign"));
    names.sort();
    Ok(names)
}

/// The parameters of a resource, with its secrets filled in.
pub fn fill_in(
    resource: &str,
    params: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, ToolError> {
    let resource = cib_model::container::secret_owner(resource, &params).to_owned();
    let fill = |(name, value): (String, String)| {
        // A login with the placeholder could lock the account.
        if value == cib_model::HIDDEN && cib_model::is_password_name(&name) {
            let text =
                format!("ACLs hide {name} of {resource} from this user: run the command as root");
            return Err(ToolError::new(exit::INSUFFICIENT_PRIVILEGES, text));
        }
        if value != MARK {
            return Ok((name, value));
        }
        let place = Place::new(&resource, &name).map_err(|e| ToolError::new(exit::CONFIG, e))?;
        Ok((name, read(&place)?.expose().to_string()))
    };
    params.into_iter().map(fill).collect()
}
