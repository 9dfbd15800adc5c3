//! The cluster's key file.
//!
//! The format of `corosync-keygen`: random bytes only, readable by the owner alone.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use common_fs::durable::{Access, Staged};
use common_text::{CommandLine, command};
use membership_conf::Config;
use ring::rand::{SecureRandom, SystemRandom};

const LEN_MIN: u64 = 128;
const LEN_MAX: u64 = 4096;
const GENERATED_LEN: usize = 256;

/// The contents of a key file; redacted in logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(Vec<u8>);

impl Key {
    /// Creates a key from bytes, for tests and tools; files are read by [`load_key`].
    pub fn from_bytes(bytes: Vec<u8>) -> Key {
        Key(bytes)
    }

    /// Generates a random key.
    pub(crate) fn generate() -> io::Result<Key> {
        let mut bytes = vec![0; GENERATED_LEN];
        SystemRandom::new()
            .fill(&mut bytes)
            .map_err(|_| io::Error::other("the system's random number generator failed"))?;
        Ok(Key(bytes))
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Identifies the key without revealing it.
    pub(crate) fn fingerprint(&self) -> String {
        let digest = ring::digest::digest(&ring::digest::SHA256, &self.0);
        hex::encode(&digest.as_ref()[..8])
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({} bytes)", self.0.len())
    }
}

/// Why a key file cannot be used or created.
#[derive(Debug, thiserror::Error)]
#[error("{}{}", self.what(), crate::address::appended(self.remedy()))]
pub enum KeyError {
    /// The file does not exist.
    Missing(PathBuf),
    /// The file is accessible to other users.
    Mode { path: PathBuf, mode: u32 },
    /// The file belongs to another user.
    Owner {
        path: PathBuf,
        /// The owner's user id.
        owner: u32,
    },
    /// Too short to be secure, or too long to be a key.
    Length { path: PathBuf, len: u64 },
    /// All bytes are identical, so it was not generated at random.
    NotRandom(PathBuf),
    /// A key exists already and is not overwritten.
    Exists(PathBuf),
    /// The file cannot be read or written.
    Io { path: PathBuf, source: io::Error },
}

impl KeyError {
    /// The message without its remedy.
    pub fn what(&self) -> String {
        let (path, fault) = match self {
            KeyError::Missing(path) => (path, " does not exist".to_owned()),
            KeyError::Mode { path, mode } => (path, format!(" has mode {mode:04o}")),
            KeyError::Owner { path, owner } => (path, format!(" is owned by user {owner}")),
            KeyError::Length { path, len } => {
                (path, format!(" has {len} bytes instead of {LEN_MIN} to {LEN_MAX}"))
            }
            KeyError::NotRandom(path) => (path, " is not random".to_owned()),
            KeyError::Exists(path) => (path, " already exists".to_owned()),
            KeyError::Io { path, source } => (path, format!(": {source}")),
        };
        format!("the key file {}{fault}", path.display())
    }

    pub fn remedy(&self) -> Option<String> {
        let text = match self {
            KeyError::Missing(_) => {
                "create one with `systole keygen` and copy it to all nodes, or disable encryption in \
                 corosync.conf with `crypto_cipher: none` and `crypto_hash: none`"
            }
            KeyError::Length { .. } | KeyError::NotRandom(_) => "create a new one",
            KeyError::Exists(_) => "remove it first to generate a new key for all nodes",
            _ => return self.command().map(|line| format!("run {line}")),
        };
        Some(text.to_owned())
    }

    /// The command that is the whole remedy, if there is one.
    pub fn command(&self) -> Option<CommandLine> {
        match self {
            KeyError::Mode { path, .. } => Some(command!("chmod 0400 {}", path.display())),
            KeyError::Owner { path, .. } => Some(command!("chown root {}", path.display())),
            _ => None,
        }
    }
}

/// The key file of this configuration.
pub(crate) fn path_of(config: &Config) -> PathBuf {
    PathBuf::from(config.totem.keyfile.as_deref().unwrap_or("/etc/corosync/authkey"))
}

/// Reads a key file and checks its owner and permissions.
///
/// # Errors
/// See [`KeyError`].
pub fn load_key(path: &Path) -> Result<Key, KeyError> {
    let io = |source| KeyError::Io { path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return Err(KeyError::Missing(path.to_owned()));
        }
        Err(e) => return Err(io(e)),
    };
    let meta = file.metadata().map_err(io)?;
    let mode = meta.mode() & 0o7777;
    if mode & 0o177 != 0 {
        return Err(KeyError::Mode { path: path.to_owned(), mode });
    }
    let owner = meta.uid();
    if owner != 0 && owner != nix::unistd::geteuid().as_raw() {
        return Err(KeyError::Owner { path: path.to_owned(), owner });
    }
    if !(LEN_MIN..=LEN_MAX).contains(&meta.len()) {
        return Err(KeyError::Length { path: path.to_owned(), len: meta.len() });
    }
    let mut bytes = Vec::new();
    file.take(LEN_MAX).read_to_end(&mut bytes).map_err(io)?;
    if bytes.iter().all(|b| Some(b) == bytes.first()) {
        return Err(KeyError::NotRandom(path.to_owned()));
    }
    Ok(Key(bytes))
}

/// Generates a key file with mode 0400; an existing file is never overwritten.
///
/// # Errors
/// See [`KeyError`].
pub fn keygen(path: &Path) -> Result<(), KeyError> {
    let io = |source| KeyError::Io { path: path.to_owned(), source };
    let Key(bytes) = Key::generate().map_err(io)?;
    match Staged::write(path, &bytes[..], Access::Mode(0o400)).and_then(Staged::commit_new) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(KeyError::Exists(path.to_owned()))
        }
        result => result.map_err(io),
    }
}

pub(crate) fn random_u64() -> io::Result<u64> {
    let mut bytes = [0; 8];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{Permissions, set_permissions, write};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn generated_key_is_private_random_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        keygen(&a).unwrap();
        keygen(&b).unwrap();
        assert_eq!(std::fs::metadata(&a).unwrap().permissions().mode() & 0o7777, 0o400);
        let (ka, kb) = (load_key(&a).unwrap(), load_key(&b).unwrap());
        assert_ne!(ka, kb);
        assert_eq!(format!("{ka:?}"), "Key(256 bytes)");
        assert!(matches!(keygen(&a), Err(KeyError::Exists(_))));
        assert_eq!(load_key(&a).unwrap(), ka);
    }

    #[test]
    fn rejects_insecure_key_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        assert!(matches!(load_key(&path), Err(KeyError::Missing(_))));
        let content: Vec<u8> = (0..200).collect();
        write(&path, &content).unwrap();
        for mode in [0o644, 0o440, 0o404, 0o700] {
            set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            assert!(matches!(load_key(&path), Err(KeyError::Mode { .. })), "{mode:o}");
        }
        set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        assert!(load_key(&path).is_ok());
        write(&path, &content[..127]).unwrap();
        assert!(matches!(load_key(&path), Err(KeyError::Length { len: 127, .. })));
        write(&path, [0; 200]).unwrap();
        assert!(matches!(load_key(&path), Err(KeyError::NotRandom(_))));
    }
}
