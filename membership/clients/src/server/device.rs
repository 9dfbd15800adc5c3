//! Support for a client acting as the node's quorum device.

use membership_api::{CS, DeviceCall};
use membership_base::NodeId;
use membership_conf::Config;
use membership_cpg::{ClientId, RingId};
use membership_qdevice::client::Notice;
use membership_qdevice::external::{Refusal, Settings};
use membership_qdevice::wire;
use tracing::{info, warn};

use super::Server;

/// Maps a refusal to a client error, and logs advice if operator action is needed.
fn refuse(name: &str, refusal: Refusal) -> CS {
    let (why, error) = match refusal {
        Refusal::NotRegistered => return CS::NotExist,
        Refusal::OtherName => return CS::InvalidParam,
        Refusal::OtherRing => return CS::MessageError,
        Refusal::NoDevice => (
            "corosync.conf has no quorum.device section. Add one with 'external: yes'",
            CS::NotSupported,
        ),
        // Corosync returns the same error for a second device.
        Refusal::NotExternal => (
            "this daemon connects to the witness itself. Stop and disable corosync-qdevice, or let it \
             manage the connection with 'systole quorum device update external=yes'",
            CS::Exist,
        ),
        Refusal::Taken => ("another program is already registered. Stop one of them", CS::Exist),
    };
    warn!("the quorum device '{name}' cannot be registered: {why}");
    error
}

impl Server {
    pub(crate) fn device_configured(&mut self, config: &Config) {
        let device = config.quorum.device.as_ref().zip(config.device_identity());
        let settings = device.map(|(device, identity)| Settings {
            identity,
            is_external: device.is_external,
            timeout: device.timeout,
            sync_timeout: device.sync_timeout,
        });
        if let Some(connection) = self.device.configure(settings) {
            let why = "the client is the quorum device, and its settings have changed: restart it";
            self.drop_client(ClientId(connection), why);
        }
    }

    pub(super) fn device_ring(&mut self, ring: RingId) {
        let now = self.now();
        self.device.new_ring(now, wire::RingId { node: ring.node, seq: ring.seq });
    }

    pub(super) fn call_device(
        &mut self,
        id: ClientId,
        name: &str,
        call: DeviceCall,
    ) -> Result<(), CS> {
        let now = self.now();
        let done = match call {
            DeviceCall::Register => self.device.register(id.0, name),
            DeviceCall::Unregister => self.device.unregister(name),
            DeviceCall::Rename(new) => self.device.rename(name, new),
            DeviceCall::Vote(ring, vote) => {
                let ring = wire::RingId { node: NodeId(ring.node), seq: ring.seq };
                self.device.vote(now, name, ring, vote)
            }
            DeviceCall::MasterWins(false) => self.device.check(name),
            DeviceCall::MasterWins(true) => return Err(CS::NotSupported),
        };
        done.map_err(|refusal| refuse(name, refusal))
    }

    /// Notifies all members when this node gains or loses the device's votes.
    pub(super) fn broadcast_votes(&mut self) {
        while let Some((ring, vote)) = self.device.poll_vote() {
            info!("{}", Notice::Vote(vote));
            self.ring.wait().device_vote(ring, vote);
        }
    }
}
