//! Makes the client's host the witness of a running cluster, with a token.

use anyhow::Context;
use serde_json::Value;

use crate::{CLIENT, Cluster};

impl Cluster {
    /// Returns what `quorum device setup` has printed.
    pub fn set_up_witness(&self) -> anyhow::Result<String> {
        self.set_up_witness_by(|script| self.sh("node1", script))
    }

    /// The same with a function that runs a script on a node.
    pub fn set_up_witness_by(
        &self,
        on_node: impl Fn(&str) -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        let address = self.address(CLIENT)?;
        let invitation = on_node(&format!(
            "setsid sh -c 'systole --json quorum device setup {address}; echo $? >/run/setup.code' \
             >/run/setup.out 2>/run/setup.err </dev/null &
             until grep -s token /run/setup.out; do
                 if [ -e /run/setup.code ]; then cat /run/setup.* >&2; exit 1; fi
                 sleep 0.1
             done"
        ))?;
        let invitation: Value = serde_json::from_str(&invitation)?;
        let token = invitation["token"].as_str().context("the invitation has no token")?;

        // The client shares these directories with this machine.
        self.sh(CLIENT, "mount -t tmpfs none /etc/corosync && mount -t tmpfs none /etc/default")?;
        self.sh(CLIENT, &format!("echo {token} | systole witness --join"))?;
        self.spawn(
            CLIENT,
            &["sh", "-c", ". /etc/default/systole-witness; exec systole witness $OPTIONS"],
        )?;

        on_node(
            "until [ -s /run/setup.code ]; do sleep 0.1; done
             cat /run/setup.out /run/setup.err; cat /run/setup.err >&2; exit $(cat /run/setup.code)",
        )
    }
}
