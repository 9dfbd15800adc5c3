//! Detects the loss of local IP addresses and triggers the monitors of the affected resources. The executor
//! selects and rate-limits those monitors.

use std::convert::Infallible;
use std::thread;
use std::time::Duration;

use crm_executor::Suspect;
use crm_logging::panics;
use crm_node::Input;
use resource_agents_netlink::{AddressRemovals, Error};
use tracing::{debug, warn};

use crate::sink::Inputs;

/// Backoff after missed events, usually caused by an overflow.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts reporting lost addresses. If that fails, detection falls back to the recurring monitors.
pub(crate) fn watch(inputs: Inputs) {
    const EFFECT: &str = "a lost IP address is detected only by its next monitor";
    let work = move || {
        let Err(error) = report(&inputs);
        warn!("cannot watch network interfaces, so {EFFECT}: {error}");
    };
    if let Err(error) = thread::Builder::new().name("systole-address".to_owned()).spawn(work) {
        warn!("cannot start a thread to watch network interfaces, so {EFFECT}: {error}");
    }
}

fn report(inputs: &Inputs) -> Result<Infallible, Error> {
    let check = |suspect| inputs.send_from_thread(Input::CheckNow(suspect));
    loop {
        let mut losses = AddressRemovals::open()?;
        // Addresses may have been lost before the watch started.
        check(Suspect::AnyAddress);
        let reason = loop {
            // Interface messages vary between kernels and drivers. A library panic on one of them must not
            // put the daemon in a crash loop.
            match panics::contain(|| losses.wait()) {
                Ok(Ok(lost)) => lost.into_iter().map(Suspect::Address).for_each(check),
                Ok(Err(error)) => break error.to_string(),
                Err(panic) => break panic,
            }
        };
        debug!("network interface events may have been missed: {reason}");
        thread::sleep(PAUSE);
    }
}
