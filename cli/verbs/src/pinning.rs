//! Pins the certificate of a Redfish BMC at the first contact. New BMCs have self-signed ones.

use std::time::Duration;

use admin_base::dates::Date;
use admin_base::devices::{self, TestFailure};
use cib_model::fence_obstacle::{Obstacle, PIN, offered_pin};
use cib_xml::Doc;
use crm_fencer::Configuration;

/// A BMC that can be reached shows its certificate within this time, and the operator is waiting.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Tests the fence device with this `primitive` from this host. No cluster is needed.
pub(crate) fn test(primitive: &Doc, timeout: Duration) -> Result<(), TestFailure> {
    let mut cib = Doc::new("cib");
    let configuration = cib.append_element(cib.root_id(), "configuration");
    let resources = cib.append_element(configuration, "resources");
    cib.append_copy(resources, primitive.root());

    let fencing = Configuration::from(cib_model::fencing(cib.root(), Date::now().time()));
    let device =
        fencing.devices.values().next().ok_or("the resource is not a fence device".to_owned())?;
    devices::test(device, timeout)
}

/// The parameter that pins the certificate that a test has rejected, unless the operator has said what to trust.
pub(crate) fn first_pin(parameters: &[String], failure: &TestFailure) -> Option<String> {
    let has_order =
        parameters.iter().any(|word| word.starts_with(PIN) || word.starts_with("ssl_secure="));
    if has_order || failure.obstacle != Some(Obstacle::UntrustedCertificate) {
        return None;
    }
    offered_pin(&failure.reason).map(str::to_owned)
}

/// The parameter that a new device needs, given its `primitive` and the `words` that describe it.
pub(crate) fn pin_for_new(primitive: &Doc, words: &[String]) -> Option<String> {
    let agent = primitive.root().attr("type")?;
    let is_redfish = matches!(agent, "fence_systole_redfish" | "fence_redfish");
    if !is_redfish || words.iter().any(|word| word.starts_with("ssl_")) {
        return None;
    }

    // The `fence_redfish` of the package fence-agents offers no pin.
    let pin = first_pin(words, &test(primitive, CERTIFICATE_TIMEOUT).err()?)?;
    report(primitive.root().attr("id")?, &pin);
    Some(pin)
}

pub(crate) fn report(id: &str, pin: &str) {
    errln!(
        "No known CA has issued the certificate of the BMC of {id}. Only this one will be accepted: {pin}"
    );
}
