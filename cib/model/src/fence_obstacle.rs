//! How a built-in fence agent names the kind of its failure.
//!
//! The exit code stays 1, as with any fence agent. If the cluster has called the agent, or [`VARIABLE`] is set, it
//! also prints [`Obstacle::line`] to its standard output.

pub const VARIABLE: &str = "SYSTOLE_NAME_OBSTACLE";

/// The parameter of the Redfish agent that pins the BMC's certificate.
pub const PIN: &str = "ssl_fingerprint";

/// The option in which the Redfish agent gets the id of its device, for the remedy of an untrusted certificate.
pub const DEVICE_ID: &str = "device_id";

/// The word `PIN=FINGERPRINT` in the reason for an [`Obstacle::UntrustedCertificate`], which pins that certificate.
/// Other nodes pass on only the reason.
pub fn offered_pin(reason: &str) -> Option<&str> {
    let rest = &reason[reason.find(&format!("{PIN}="))?..];
    let is_fingerprint = |c: char| c.is_ascii_hexdigit() || c == ':';
    let fingerprint = rest[PIN.len() + 1..].split(|c| !is_fingerprint(c)).next()?;
    // The 32 bytes of SHA-256, with colons between them.
    (fingerprint.len() == 95).then(|| &rest[..PIN.len() + 1 + fingerprint.len()])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The device has rejected the credentials. Further attempts may lock the account.
    RejectedLogin,
    /// No login was tried.
    UntrustedCertificate,
}

impl Obstacle {
    pub fn line(self) -> &'static str {
        match self {
            Obstacle::RejectedLogin => "obstacle=rejected-login",
            Obstacle::UntrustedCertificate => "obstacle=untrusted-certificate",
        }
    }

    pub fn in_output(output: &str) -> Option<Obstacle> {
        let all = [Obstacle::RejectedLogin, Obstacle::UntrustedCertificate];
        all.into_iter().find(|obstacle| output.lines().any(|line| line == obstacle.line()))
    }
}
