//! TLS credentials and peer verification settings.

use std::ffi::CString;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crm_settings::environment::Environment;
use zeroize::Zeroizing;

/// Default key path.
const KEY_FILE: &str = "/etc/pacemaker/authkey";
/// Key path of old Pacemaker releases, still used on nodes installed with them.
const OLD_KEY_FILE: &str = "/etc/corosync/authkey";
/// Maximum key size; a larger file is not a key.
const KEY_MAX: u64 = 64 << 10;

/// A node's settings for connections between clusters and remote nodes. The files are read for each
/// connection, so renewed credentials take effect immediately.
#[derive(Clone, Debug, Default)]
pub struct Access {
    key: Option<PathBuf>,
    certificates: Option<Certificates>,
    /// A GnuTLS priority string.
    priorities: Option<String>,
    prime_bits_min: u32,
}

#[derive(Clone, Debug)]
struct Certificates {
    authority: PathBuf,
    own: PathBuf,
    key: PathBuf,
    revoked: Option<PathBuf>,
}

/// The paths of [`Certificates`] in the form that GnuTLS expects.
pub(crate) struct CertificateFiles {
    pub(crate) authority: CString,
    pub(crate) own: CString,
    pub(crate) key: CString,
    pub(crate) revoked: Option<CString>,
}

impl Access {
    /// Where the key belongs, if this host has neither a key nor certificates.
    pub fn missing_key_file(&self) -> Option<&Path> {
        let file = self.key.as_deref().unwrap_or(Path::new(KEY_FILE));
        (!file.exists() && self.certificates.is_none()).then_some(file)
    }

    /// Whether this host connects with a key other than `expected`.
    pub fn has_other_key(&self, expected: &[u8]) -> bool {
        self.certificates.is_none() && matches!(self.key(), Ok(Some(own)) if *own != expected)
    }

    /// Reads the settings from the environment file.
    pub fn new(environment: &Environment) -> Access {
        let file = |name| environment.get(name).map(PathBuf::from);
        let certificates = || {
            Some(Certificates {
                authority: file("PCMK_ca_file")?,
                own: file("PCMK_cert_file")?,
                key: file("PCMK_key_file")?,
                revoked: file("PCMK_crl_file"),
            })
        };
        let bits = environment.get("PCMK_dh_min_bits").and_then(|bits| bits.trim().parse().ok());
        Access {
            key: file("PCMK_authkey_location"),
            certificates: certificates(),
            priorities: environment.get("PCMK_tls_priorities").map(str::to_owned),
            prime_bits_min: bits.unwrap_or(0),
        }
    }

    /// The shared key. `None` if there is none and certificates are used.
    pub(crate) fn key(&self) -> Result<Option<Zeroizing<Vec<u8>>>, String> {
        if let Some(file) = &self.key {
            return read_key(file).map(Some);
        }
        for file in [KEY_FILE, OLD_KEY_FILE].map(Path::new) {
            if file.exists() {
                return read_key(file).map(Some);
            }
        }
        if self.certificates.is_some() {
            return Ok(None);
        }
        Err(format!(
            "{KEY_FILE} does not exist: copy it from another cluster node, or create it on one node with \
             'head -c 256 /dev/urandom | install -D -o hacluster -m 400 /dev/stdin {KEY_FILE}' and copy \
             it to all others"
        ))
    }

    pub(crate) fn certificates(&self) -> Result<Option<CertificateFiles>, String> {
        let Some(files) = &self.certificates else { return Ok(None) };
        let c = |path: &PathBuf| {
            let name = CString::new(path.as_os_str().as_bytes());
            name.map_err(|_| format!("{} is not a valid file name", path.display()))
        };
        Ok(Some(CertificateFiles {
            authority: c(&files.authority)?,
            own: c(&files.own)?,
            key: c(&files.key)?,
            revoked: files.revoked.as_ref().map(c).transpose()?,
        }))
    }

    /// The priority string that selects the allowed ciphers and key exchange methods.
    pub(crate) fn priorities(&self) -> Result<CString, String> {
        let chosen = self.priorities.as_deref().unwrap_or("NORMAL");
        CString::new(format!("{chosen}:+DHE-PSK:+PSK"))
            .map_err(|_| "PCMK_tls_priorities contains a NUL character".to_owned())
    }

    /// Minimum size of the peer's Diffie-Hellman prime; 0 for the library's default.
    pub(crate) fn prime_bits_min(&self) -> u32 {
        self.prime_bits_min
    }
}

fn read_key(file: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let unusable = |why: &str| format!("the key {} cannot be used: {why}", file.display());
    match fs::metadata(file) {
        Ok(data) if data.len() > KEY_MAX => return Err(unusable("the file is too large")),
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(unusable("the file does not exist"));
        }
        Err(error) => return Err(unusable(&error.to_string())),
    }
    let key =
        common_fs::bounded::read(file, KEY_MAX).map_err(|error| unusable(&error.to_string()))?;
    if key.is_empty() {
        return Err(unusable("the file is empty"));
    }
    Ok(Zeroizing::new(key))
}
