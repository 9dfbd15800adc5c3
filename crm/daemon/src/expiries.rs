//! The end dates of the certificates that a daemon uses, as node attributes.

use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};

use common_tls::validity;
use crm_node::{Input, Observed};
use crm_runner::Inputs;
use crm_service::expiry::{Expiry, Kind, OF_DAEMON};
use crm_settings::environment::Environment;
use membership_witness::{Holder, SeenCertificate};

/// A renewal ends its problem within this time. A round reads at most two small files.
const POLL: Duration = Duration::from_secs(10);

/// The files for remote nodes and `remote-tls-port`. They are read for each connection, so they are what is in use.
#[derive(Clone)]
pub(crate) struct RemoteCertificates {
    own: Option<PathBuf>,
    authority: Option<PathBuf>,
}

impl RemoteCertificates {
    pub(crate) fn new(environment: &Environment) -> RemoteCertificates {
        let file = |name| environment.get(name).map(PathBuf::from);
        RemoteCertificates { own: file("PCMK_cert_file"), authority: file("PCMK_ca_file") }
    }

    pub(crate) fn read(&self) -> Vec<Expiry> {
        // One of them has no effect without the other.
        let (Some(own), Some(authority)) = (&self.own, &self.authority) else { return Vec::new() };

        let mut found = Vec::new();
        let files = [(own, validity::of_chain(own)), (authority, validity::of_roots(authority))];
        for (file, validity) in files {
            if let Some(validity) = validity {
                found.push(Expiry::of_certificate(
                    Kind::RemoteCertificate,
                    file.display(),
                    validity,
                ));
            }
        }
        // A self-signed certificate may be its own CA.
        found.dedup();
        found
    }
}

pub(crate) fn observed(all: &[Expiry]) -> Observed {
    Observed { prefix: OF_DAEMON, private: false, values: Expiry::attributes(all) }
}

/// Publishes a member's dates. Uses a thread, because the disk may hang.
pub(crate) fn watch(
    remote: RemoteCertificates,
    of_witness: impl Fn() -> Vec<SeenCertificate> + Send + 'static,
    inputs: Inputs,
) -> io::Result<()> {
    let poll = move || {
        let mut published = None;
        loop {
            let mut all = remote.read();
            for SeenCertificate { holder, name, validity } in of_witness() {
                let kind = match holder {
                    Holder::Witness => Kind::WitnessCertificate,
                    Holder::Node | Holder::Authority => Kind::WitnessClientCertificate,
                };
                all.push(Expiry::of_certificate(kind, name, validity));
            }

            if published.as_ref() != Some(&all) {
                inputs.send_from_thread(Input::Observed(vec![observed(&all)]));
                published = Some(all);
            }
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("systole-expiry".to_owned()).spawn(poll).map(drop)
}
