//! Secrets on disk, and how agents receive them.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use crm_api::secret::{Change, MARK, Place, Secret};
use crm_node::{SecretFiles, fill_in_secrets};

use crate::fs::if_exists;

/// The directory of all secrets.
#[derive(Clone)]
pub struct Secrets {
    state_dir: Arc<Path>,
    directory: Arc<Path>,
}

impl Secrets {
    pub fn new(state_dir: &Path) -> Secrets {
        Secrets { state_dir: state_dir.into(), directory: state_dir.join("lrm/secrets").into() }
    }

    /// Runs [`fill_in_secrets`] on a blocking thread.
    pub async fn filled_in(
        &self,
        resource: String,
        params: Vec<(String, String)>,
    ) -> Result<Vec<(String, String)>, String> {
        if params.iter().all(|(_, value)| value != MARK) {
            return Ok(params);
        }
        let secrets = self.clone();
        let read =
            tokio::task::spawn_blocking(move || fill_in_secrets(&secrets, &resource, params));
        read.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

impl SecretFiles for Secrets {
    fn read(&self, place: &Place) -> Result<(u64, Secret), String> {
        // Remote nodes and standalone executors read secrets without claiming the directory.
        common_fs::format::STATE.check(&self.state_dir).map_err(|error| error.to_string())?;
        let (path, sign_path) = place.files(&self.directory);
        let missing = |path: &Path, error: io::Error| {
            format!(
                "the secret value of {place} is not on this node ({}: {error}): run 'cibsecret \
                 sync' on a node that has it, or 'cibsecret set'",
                path.display()
            )
        };
        let text = |path: &Path| fs::read_to_string(path).map_err(|error| missing(path, error));
        let secret = Secret::open(&text(&path)?, &text(&sign_path)?).map_err(|reason| {
            format!(
                "cannot use the secret value of {place} ({}): {reason}; run 'cibsecret set' to set it again",
                path.display()
            )
        })?;
        let modified = fs::metadata(&path).and_then(|found| found.modified());
        let since = modified.map_err(|error| missing(&path, error))?.duration_since(UNIX_EPOCH);
        let at_ms = since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        Ok((at_ms, secret))
    }

    /// The modification time of the file is the timestamp of the value: it is the same on all
    /// nodes.
    fn write(&mut self, at_ms: u64, change: &Change) -> Result<(), String> {
        let (path, sign_path) = change.place.files(&self.directory);
        let done = match &change.value {
            Some(secret) => write(&path, &sign_path, secret, at_ms),
            None => remove(&path).and_then(|()| remove(&sign_path)),
        };
        done.map_err(|error| format!("cannot store the secret {}: {error}", path.display()))?;
        if change.value.is_none()
            && let Some(directory) = path.parent()
        {
            // Remove the directory along with its last secret; this fails while it is not empty.
            let _ = fs::remove_dir(directory);
        }
        Ok(())
    }
}

fn write(path: &Path, sign_path: &Path, secret: &Secret, at_ms: u64) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let value_new = write_beside(path, secret.expose())?;
    let sign_new = write_beside(sign_path, &secret.sign())?;
    File::open(&value_new)?.set_modified(UNIX_EPOCH + Duration::from_millis(at_ms))?;
    fs::rename(value_new, path)?;
    fs::rename(sign_new, sign_path)?;
    match path.parent() {
        Some(directory) => File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

/// Writes the new contents to a temporary file whose name cannot collide with a secret.
fn write_beside(path: &Path, text: &str) -> io::Result<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let new = path.with_file_name(format!(".{name}.new"));
    // Always a new file, so that a link in its place is not followed.
    remove(&new)?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.write_all(b"\n")?;
    file.sync_all()?;
    Ok(new)
}

fn remove(path: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(path)).map(drop)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use crm_node::SecretJob;

    use super::*;

    fn change(value: Option<&str>) -> Change {
        let place = Place::new("rsc", "password").unwrap();
        Change { place, value: value.map(|v| Secret::new(v).unwrap()) }
    }

    fn params() -> Vec<(String, String)> {
        [("user", "me"), ("password", MARK)].map(|(n, v)| (n.into(), v.into())).to_vec()
    }

    #[test]
    fn secrets_in_a_newer_format_are_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let (mut secrets, change) = (Secrets::new(dir.path()), change(Some("thistle")));
        secrets.write(1, &change).unwrap();
        assert!(secrets.read(&change.place).is_ok());
        fs::write(dir.path().join(common_fs::format::STATE.marker), "99\n").unwrap();
        assert!(secrets.read(&change.place).is_err_and(|text| text.contains("format version 99")));
    }

    #[test]
    fn agents_receive_the_secrets_of_their_resource() {
        let dir = tempfile::tempdir().unwrap();
        let mut secrets = Secrets::new(dir.path());
        secrets.write(1, &change(Some("first"))).unwrap();
        secrets.write(1, &change(Some("open sesame"))).unwrap();
        let filled = fill_in_secrets(&secrets, "rsc:1", params()).unwrap();
        assert_eq!(filled[0], ("user".to_owned(), "me".to_owned()));
        assert_eq!(filled[1], ("password".to_owned(), "open sesame".to_owned()));
        assert!(fill_in_secrets(&secrets, "other", params()).is_err());
    }

    #[test]
    fn secrets_are_readable_only_by_root() {
        let dir = tempfile::tempdir().unwrap();
        Secrets::new(dir.path()).write(1, &change(Some("x"))).unwrap();
        let mode = |name: &str| {
            let path = dir.path().join("lrm/secrets").join(name);
            fs::metadata(path).unwrap().permissions().mode() & 0o777
        };
        let modes = ["", "rsc", "rsc/password", "rsc/password.sign"].map(mode);
        assert_eq!(modes, [0o700, 0o700, 0o600, 0o600]);
    }

    #[test]
    fn missing_and_changed_secrets_are_named_and_never_shown() {
        let dir = tempfile::tempdir().unwrap();
        let mut secrets = Secrets::new(dir.path());
        let error = fill_in_secrets(&secrets, "rsc", params()).unwrap_err();
        assert!(error.contains("cibsecret sync") && error.contains("rsc"), "{error}");
        secrets.write(1, &change(Some("sesame"))).unwrap();
        fs::write(dir.path().join("lrm/secrets/rsc/password"), "thistle\n").unwrap();
        let error = fill_in_secrets(&secrets, "rsc", params()).unwrap_err();
        assert!(error.contains("digest") && !error.contains("thistle"), "{error}");
    }

    #[test]
    fn fill_replaces_only_older_secrets() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = Secrets::new(dir.path());
        let place = Place::new("rsc", "password").unwrap();
        let mut fill = |value: &str, at_ms: u64| {
            let change = change(Some(value));
            let _ = SecretJob::Fill { at_ms, change }.execute(&mut files);
            files.read(&place).map(|(at_ms, secret)| (at_ms, secret.expose().to_owned())).unwrap()
        };
        assert_eq!(fill("first", 2000), (2000, "first".to_owned()));
        assert_eq!(fill("older", 1000), (2000, "first".to_owned()));
        assert_eq!(fill("newer", 3000), (3000, "newer".to_owned()));
        // A damaged file counts as missing.
        fs::write(dir.path().join("lrm/secrets/rsc/password"), "thistle\n").unwrap();
        assert_eq!(fill("newer", 3000), (3000, "newer".to_owned()));
    }

    #[test]
    fn deleting_a_secret_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut secrets = Secrets::new(dir.path());
        secrets.write(1, &change(Some("x"))).unwrap();
        secrets.write(1, &change(None)).unwrap();
        secrets.write(1, &change(None)).unwrap();
        assert_eq!(fs::read_dir(dir.path().join("lrm/secrets")).unwrap().count(), 0);
    }
}
