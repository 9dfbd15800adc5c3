//! Checks a user's password with PAM.
//!
//! PAM modules may hang or crash, and deliberately delay after a wrong password. They therefore run in a
//! child process that re-executes this program ([`super::pam`]).

use std::net::IpAddr;
use std::time::Duration;

use cib_store::Requester;
use crm_api::{Login, Response, exit};
use crm_runner::process;
use tokio::process::Command;
use tracing::warn;

use super::pam::CHECK_PASSWORD;
use super::peer::{PeerResolver, Refusal};

/// The error message for a rejected login.
const REFUSED: &str = "login refused: the password is incorrect, or the user is not a member of the group \
    haclient";
/// Timeout of a PAM check.
const PAM_TIME: Duration = Duration::from_secs(20);

/// Authenticates a user and returns the identity and user id. Only members of the cluster group reach PAM,
/// which prevents password guessing against, and lockout of, other accounts.
pub(super) async fn check(
    resolver: &PeerResolver,
    service: &str,
    login: Login,
    from: IpAddr,
) -> Result<(Requester, u32), Refusal> {
    let refused = |reason: String| (exit::INSUFFICIENT_PRIVILEGES, reason);
    let Login { user, password } = login;
    if [&user, &password].iter().any(|text| text.contains(['\n', '\0'])) {
        return Err(refused(
            "the user name or password contains a line break or a NUL character".to_owned(),
        ));
    }
    let (who, uid) = resolver.member(&user, from).await?;
    let mut command = Command::new("/proc/self/exe");
    command.args([CHECK_PASSWORD, service]).current_dir("/");
    let input = format!("{}\n{from}\n{password}", who.user);
    let Some(ended) = process::run_within(PAM_TIME, command, input.into_bytes()).await else {
        let reason = format!("PAM did not verify the password within {} s", PAM_TIME.as_secs());
        return Err((exit::TIMEOUT, reason));
    };
    match ended {
        Ok(ended) if ended.status.success() => Ok((who, uid)),
        Ok(ended) => Err(refused(format!("PAM: {}", ended.stderr.trim()))),
        Err(error) => Err((exit::ERROR, format!("cannot verify passwords: {error}"))),
    }
}

/// Logs why a login is rejected, and returns the response for the user.
pub(super) fn refuse(user: &str, from: IpAddr, (code, reason): Refusal) -> Response {
    warn!("refused login of user {user:?} from {from}: {reason}");
    let reason = match code {
        // Do not reveal which part of the login was wrong.
        exit::INSUFFICIENT_PRIVILEGES => REFUSED.to_owned(),
        _ => reason,
    };
    Response::Failed { code, reason }
}
