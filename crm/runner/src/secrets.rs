//! Secrets on disk, and how agents receive them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use common_fs::bounded;
use common_fs::durable::{self, Access, Staged};
use crm_api::secret::{Change, FILE_MAX, MARK, Place, Secret, Versions};
use crm_node::{SecretFiles, fill_in_secrets};

use tracing::warn;

use crate::FileWorker;
use crate::used_secrets::UsedSecrets;

/// The directory of all secrets.
#[derive(Clone)]
pub struct Secrets {
    state_dir: Arc<Path>,
    directory: Arc<Path>,
    pub(crate) used: Option<UsedSecrets>,
    /// The newest value of each secret that this daemon has read or was given, with its timestamp.
    known: Arc<Mutex<BTreeMap<Place, (u64, Secret)>>>,
}

impl Secrets {
    pub fn new(state_dir: &Path) -> Secrets {
        Secrets {
            state_dir: state_dir.into(),
            directory: state_dir.join("lrm/secrets").into(),
            used: None,
            known: Arc::default(),
        }
    }

    /// The file with the value of a secret.
    pub fn file_of(&self, place: &Place) -> std::path::PathBuf {
        place.files(&self.directory).0
    }

    /// Keeps former values masked, by recording them in the daemon's runtime directory.
    pub fn remember_in(&mut self, run_dir: &Path) {
        self.used = Some(UsedSecrets::new(run_dir));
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

    /// As [`Secrets::filled_in`], for a fence device. A fence must not depend on the disk, so the values come from
    /// memory. `worker` then repairs their files, if necessary.
    pub async fn filled_in_for_device(
        &self,
        device: String,
        mut params: Vec<(String, String)>,
        worker: &FileWorker,
    ) -> Result<Vec<(String, String)>, String> {
        for (name, value) in params.iter_mut().filter(|(_, value)| value == MARK) {
            let place = Place::new(&device, name)?;
            let Some((_, secret)) = self.known().get(&place).cloned() else { continue };
            secret.expose().clone_into(value);

            // If the worker is busy, the next check of the device tries again.
            let secrets = self.clone();
            let _ = worker.send(move || secrets.repair(&place));
        }
        self.filled_in(device, params).await
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Place, (u64, Secret)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a secret again if its files are missing, damaged or outdated.
    fn repair(&self, place: &Place) {
        let stored = self.read(place).ok();
        let Some((at_ms, secret)) = self.known().get(place).cloned() else { return };
        if stored.is_some_and(|(_, stored)| stored == secret) {
            return;
        }

        let path = self.file_of(place);
        match self.store(place, &secret, at_ms) {
            Ok(()) => {
                warn!("{} was missing, damaged or outdated, and has been repaired", path.display())
            }
            Err(error) => warn!("cannot repair {}: {error}; check the disk", path.display()),
        }
    }

    /// Deletes the secrets of resources for which `is_needed` is false, and that have not been changed since `before_ms`.
    /// Returns their places.
    pub fn delete_unneeded(
        &mut self,
        before_ms: u64,
        is_needed: impl Fn(&Place) -> bool,
    ) -> Vec<Place> {
        let names_in = |directory: &Path| {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()))
        };

        let mut deleted = Vec::new();
        for resource in names_in(&self.directory) {
            for parameter in names_in(&self.directory.join(&resource)) {
                // The files with digests and versions have no valid names.
                let Ok(place) = Place::new(&resource, &parameter) else { continue };
                if is_needed(&place) || !self.read(&place).is_ok_and(|(at_ms, _)| at_ms < before_ms)
                {
                    continue;
                }
                match self.write(0, &Change { place: place.clone(), value: None }) {
                    Ok(()) => deleted.push(place),
                    Err(error) => warn!("{error}"),
                }
            }
        }
        deleted
    }

    /// Pacemaker and earlier releases write no versions.
    fn versions(&self, place: &Place) -> Versions {
        let bytes = bounded::read(place.versions_file(&self.directory), FILE_MAX);
        Versions::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()))
    }

    /// After a power cut at any step, either the former value or the new one is readable.
    fn store(&self, place: &Place, secret: &Secret, at_ms: u64) -> io::Result<()> {
        let (path, sign_path) = place.files(&self.directory);
        if let Some(directory) = path.parent() {
            durable::create_directories(directory, 0o700)?;
        }

        let mut versions = self.versions(place);
        if let Ok((former_at_ms, former)) = self.read_files(place) {
            versions.add(former.sign(), former_at_ms);
        }
        versions.add(secret.sign(), at_ms);

        let stage =
            |path: &Path, text: String| Staged::write(path, text.as_bytes(), Access::PRIVATE);
        let files = [
            stage(&place.versions_file(&self.directory), versions.to_text())?,
            stage(&path, format!("{}\n", secret.expose()))?,
            stage(&sign_path, format!("{}\n", secret.sign()))?,
        ];
        for file in files {
            file.commit()?;
        }

        // The timestamp for earlier releases, and in case the versions are damaged.
        let file = File::open(&path)?;
        file.set_modified(UNIX_EPOCH + Duration::from_millis(at_ms))?;
        file.sync_all()
    }

    fn remove(&self, place: &Place) -> io::Result<()> {
        let (path, sign_path) = place.files(&self.directory);
        durable::remove(&path)?;
        durable::remove(&sign_path)?;
        durable::remove(&place.versions_file(&self.directory))?;

        if let Some(directory) = path.parent() {
            // Remove the directory along with its last secret; this fails while it is not empty.
            let _ = fs::remove_dir(directory);
        }
        Ok(())
    }

    fn read_files(&self, place: &Place) -> Result<(u64, Secret), String> {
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
        let text = |path: &Path| {
            bounded::read_to_string(path, FILE_MAX).map_err(|error| missing(path, error))
        };

        // The versions are written first and read last, so they cover a concurrent change.
        let value = text(&path)?;
        let sign = text(&sign_path)?;
        let versions = self.versions(place);
        let secret = Secret::open(&value, &sign, &versions).map_err(|reason| {
            format!(
                "cannot use the secret value of {place} ({}): {reason}; run 'cibsecret set' to set it again",
                path.display()
            )
        })?;

        if let Some(at_ms) = versions.at_ms(&secret.sign()) {
            return Ok((at_ms, secret));
        }
        let modified = fs::metadata(&path).and_then(|found| found.modified());
        let since = modified.map_err(|error| missing(&path, error))?.duration_since(UNIX_EPOCH);
        let at_ms = since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        Ok((at_ms, secret))
    }
}

impl SecretFiles for Secrets {
    fn read(&self, place: &Place) -> Result<(u64, Secret), String> {
        let found = self.read_files(place)?;
        let mut known = self.known();
        if known.get(place).is_none_or(|(at_ms, _)| *at_ms < found.0) {
            known.insert(place.clone(), found.clone());
        }
        Ok(found)
    }

    fn write(&mut self, at_ms: u64, change: &Change) -> Result<(), String> {
        let done = match &change.value {
            Some(secret) => {
                self.known().insert(change.place.clone(), (at_ms, secret.clone()));
                self.store(&change.place, secret, at_ms)
            }
            None => {
                self.known().remove(&change.place);
                self.remove(&change.place)
            }
        };
        let (path, _) = change.place.files(&self.directory);
        done.map_err(|error| format!("cannot store the secret {}: {error}", path.display()))
    }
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

    #[test]
    fn several_lines_are_kept_byte_for_byte() {
        let dir = tempfile::tempdir().unwrap();
        let mut secrets = Secrets::new(dir.path());
        for value in ["a\nb", "a\nb\n", " a\r\n\tb \r\n\n"] {
            secrets.write(1, &change(Some(value))).unwrap();
            assert_eq!(fill_in_secrets(&secrets, "rsc", params()).unwrap()[1].1, value);
        }
    }

    /// Covers each point of a power cut, and a restored copy, whose files have new modification times.
    #[test]
    fn old_files_keep_their_timestamp_and_mix_with_new_ones() {
        let steps = [".password.versions", "password", "password.sign"];
        for (done, expected) in [(0, (1, "old")), (1, (1, "old")), (2, (2, "new"))] {
            let dir = tempfile::tempdir().unwrap();
            let paths = steps.map(|name| dir.path().join("lrm/secrets/rsc").join(name));
            let mut secrets = Secrets::new(dir.path());
            secrets.write(1, &change(Some("old"))).unwrap();
            let copies = paths.each_ref().map(|path| fs::read(path).unwrap());

            secrets.write(2, &change(Some("new"))).unwrap();
            for (path, copy) in paths.iter().zip(copies).skip(done) {
                fs::write(path, copy).unwrap();
            }

            let (at_ms, secret) = secrets.read(&change(None).place).unwrap();
            assert_eq!((at_ms, secret.expose()), expected);
        }
    }

    #[test]
    fn a_damaged_timestamp_is_not_believed() {
        let dir = tempfile::tempdir().unwrap();
        let mut secrets = Secrets::new(dir.path());
        secrets.write(1000, &change(Some("old"))).unwrap();

        let path = dir.path().join("lrm/secrets/rsc/.password.versions");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(" 1000 ", " 9000 ")).unwrap();
        assert_eq!(secrets.read(&change(None).place).unwrap().0, 1000);
    }
}
