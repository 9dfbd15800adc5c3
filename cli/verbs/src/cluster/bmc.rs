//! First contact with a BMC: finds out whether IPMI or Redfish works, at the cost of at most one failed login.

use admin_base::devices::TestFailure;
use cib_model::fence_obstacle::Obstacle;

use super::fence_devices::Device;
use crate::pinning;

/// In place of an agent's name.
pub(super) const AUTO: &str = "auto";
const IPMI: &str = "fence_systole_ipmi";
const REDFISH: &str = "fence_systole_redfish";

/// Returns the device with the agent that works.
pub(super) fn detect(
    device: &Device,
    test: impl Fn(&Device) -> Result<(), TestFailure>,
) -> Result<Device, TestFailure> {
    // A parameter of one protocol would be an error with the other.
    let mut ipmi = device.with_agent(IPMI);
    ipmi.parameters.retain(|word| !word.starts_with("ssl"));
    let of_ipmi = match test(&ipmi) {
        Ok(()) => return Ok(ipmi),
        Err(failure) if failure.obstacle == Some(Obstacle::RejectedLogin) => return Err(failure),
        Err(failure) => failure.reason,
    };

    match test_pinning(&device.with_agent(REDFISH), test) {
        Ok(redfish) => Ok(redfish),
        Err(failure) if failure.obstacle == Some(Obstacle::RejectedLogin) => Err(failure),
        Err(TestFailure { reason, obstacle }) => Err(TestFailure {
            reason: format!("neither protocol works.\n  {of_ipmi}\n  {reason}"),
            obstacle,
        }),
    }
}

/// Tests a device. If its BMC has a certificate that no CA vouches for, returns it with that certificate pinned.
pub(super) fn test_pinning(
    device: &Device,
    test: impl Fn(&Device) -> Result<(), TestFailure>,
) -> Result<Device, TestFailure> {
    let Err(failure) = test(device) else { return Ok(device.clone()) };
    let Some(pin) = pinning::first_pin(&device.parameters, &failure) else { return Err(failure) };

    let mut pinned = device.clone();
    pinned.parameters.push(pin);
    test(&pinned).map(|()| pinned)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    fn pin() -> String {
        format!("ssl_fingerprint={}", ["AB"; 32].join(":"))
    }

    /// The agent and parameters that are chosen, and the number of tests.
    fn outcome(device: &str, ipmi: Option<Option<Obstacle>>) -> (Option<String>, usize) {
        let tried = RefCell::new(0);
        let test = |device: &Device| {
            *tried.borrow_mut() += 1;
            let obstacle = match device.agent.as_str() {
                IPMI => ipmi,
                _ if device.parameters.contains(&pin()) => None,
                _ => Some(Some(Obstacle::UntrustedCertificate)),
            };
            let reason = format!("run 'systole stonith update fence-a {}'", pin());
            obstacle.map_or(Ok(()), |obstacle| Err(TestFailure { reason, obstacle }))
        };

        let found = detect(&device.parse().unwrap(), test).ok();
        (
            found.map(|device| format!("{} {}", device.agent, device.parameters.join(" "))),
            tried.into_inner(),
        )
    }

    #[test]
    fn the_protocol_that_works_is_chosen_and_a_new_certificate_is_pinned() {
        assert_eq!(outcome("a ip=b", None), (Some("fence_systole_ipmi ip=b".into()), 1));
        assert_eq!(
            outcome("a ip=b", Some(None)),
            (Some(format!("fence_systole_redfish ip=b {}", pin())), 3)
        );
        assert_eq!(outcome("a ip=b ssl_fingerprint=00", Some(None)), (None, 2));
        assert_eq!(outcome("a ip=b ssl_secure=1", Some(None)), (None, 2));
        assert_eq!(outcome("a ip=b", Some(Some(Obstacle::RejectedLogin))), (None, 1));
    }
}
