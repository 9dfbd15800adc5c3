//! First contact with a BMC: finds out whether IPMI or Redfish works, at the cost of at most one failed login.

use admin_base::devices::TestFailure;
use cib_model::fence_obstacle::Obstacle;

use super::fence_devices::Device;
use crate::apply::prompt_yes_no;

/// In place of an agent's name.
pub(super) const AUTO: &str = "auto";
const IPMI: &str = "fence_systole_ipmi";
const REDFISH: &str = "fence_systole_redfish";
const ANY_CERTIFICATE: &str = "ssl_insecure=1";

/// Returns the device with the agent that works. `may_trust` is asked about a certificate that is not trusted.
pub(super) fn detect(
    device: &Device,
    test: impl Fn(&Device) -> Result<(), TestFailure>,
    may_trust: impl FnOnce(&str) -> bool,
) -> Result<Device, TestFailure> {
    // A parameter of one protocol would be an error with the other.
    let mut ipmi = device.with_agent(IPMI);
    ipmi.parameters.retain(|word| !word.starts_with("ssl"));
    let of_ipmi = match test(&ipmi) {
        Ok(()) => return Ok(ipmi),
        Err(failure) if failure.obstacle == Some(Obstacle::RejectedLogin) => return Err(failure),
        Err(failure) => failure.reason,
    };

    let mut redfish = device.with_agent(REDFISH);
    let mut result = test(&redfish);
    if let Err(TestFailure { reason, obstacle: Some(Obstacle::UntrustedCertificate) }) = &result
        && may_trust(reason)
    {
        redfish.parameters.push(ANY_CERTIFICATE.to_owned());
        result = test(&redfish);
    }

    match result {
        Ok(()) => Ok(redfish),
        Err(failure) if failure.obstacle == Some(Obstacle::RejectedLogin) => Err(failure),
        Err(TestFailure { reason, obstacle }) => Err(TestFailure {
            reason: format!("neither protocol works.\n  {of_ipmi}\n  {reason}"),
            obstacle,
        }),
    }
}

pub(super) fn ask_for_trust(reason: &str) -> bool {
    let question = format!(
        "{reason}\nNew BMCs have self-signed certificates. If any certificate is accepted, whoever can intercept that \
         network can learn the password. Accept any?"
    );
    prompt_yes_no(&question).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// The agent and parameters that are chosen, and the agents that were tried.
    fn outcome(ipmi: Option<Option<Obstacle>>, trusts: bool) -> (Option<String>, usize) {
        let tried = RefCell::new(0);
        let test = |device: &Device| {
            *tried.borrow_mut() += 1;
            let obstacle = match device.agent.as_str() {
                IPMI => ipmi,
                _ if device.parameters.iter().any(|word| word == ANY_CERTIFICATE) => None,
                _ => Some(Some(Obstacle::UntrustedCertificate)),
            };
            obstacle.map_or(Ok(()), |obstacle| Err(TestFailure { reason: String::new(), obstacle }))
        };

        let found = detect(&"a ip=b".parse().unwrap(), test, |_| trusts).ok();
        (
            found.map(|device| format!("{} {}", device.agent, device.parameters.join(" "))),
            tried.into_inner(),
        )
    }

    #[test]
    fn the_protocol_that_works_is_chosen_and_a_certificate_needs_consent() {
        assert_eq!(outcome(None, false), (Some("fence_systole_ipmi ip=b".into()), 1));
        assert_eq!(
            outcome(Some(None), true),
            (Some("fence_systole_redfish ip=b ssl_insecure=1".into()), 3)
        );
        assert_eq!(outcome(Some(None), false), (None, 2));
        assert_eq!(outcome(Some(Some(Obstacle::RejectedLogin)), true), (None, 1));
    }
}
