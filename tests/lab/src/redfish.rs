//! A BMC with Redfish.

use crate::{CLIENT, Lab};

const PROGRAM: &str = include_str!("redfish.py");
const CERTIFICATE: &str = include_str!("../../../fence-agents/redfish/tests/bmc/certificate.pem");
const KEY: &str = include_str!("../../../fence-agents/redfish/tests/bmc/key.pem");

impl Lab {
    /// Starts a Redfish service for all nodes on the client, which forwards commands to the nodes' own BMCs.
    pub fn start_redfish(&self, port: u16) -> anyhow::Result<()> {
        self.start_redfish_reading(port, "On")
    }

    /// Like `start_redfish`, with this `PowerState` for hosts that are on.
    pub fn start_redfish_reading(&self, port: u16, running: &str) -> anyhow::Result<()> {
        let directory = self.directory(CLIENT)?;
        let file = |name: &str, content: &str| -> anyhow::Result<String> {
            let path = directory.join(name);
            std::fs::write(&path, content)?;
            Ok(path.display().to_string())
        };
        let mut command = vec!["python3".to_owned(), file("redfish.py", PROGRAM)?];
        command.push(port.to_string());
        command.extend([file("certificate.pem", CERTIFICATE)?, file("key.pem", KEY)?]);
        command.push(running.to_owned());
        for node in self.nodes() {
            let options = self.fence_options(node)?.trim().replace('\n', ",");
            command.push(format!("{node}={options}"));
        }
        Ok(self.spawn(CLIENT, &command)?)
    }
}
