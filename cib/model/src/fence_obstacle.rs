//! How a built-in fence agent names the kind of its failure.
//!
//! The exit code stays 1, as with any fence agent. If the cluster has called the agent, or [`VARIABLE`] is set, it
//! also prints [`Obstacle::line`] to its standard output.

pub const VARIABLE: &str = "SYSTOLE_NAME_OBSTACLE";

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
