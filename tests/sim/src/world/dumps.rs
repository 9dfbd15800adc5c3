//! Hosts that write a crash dump, and the fence agent that listens for their notifications.

use std::time::Duration;

use crm_node::Input;
use membership_base::NodeId;

use super::remote_host::FAR_ID;
use super::{What, World};

/// The agent that waits for a host's crash dump notification.
pub(super) const LISTENER: &str = "fence_kdump";

const METADATA: &str = "<resource-agent name=\"fence_kdump\"><actions><action name=\"off\"/>\
    <action name=\"monitor\"/></actions></resource-agent>";

/// The interval between notifications, in milliseconds.
const SAYS_SO_MS: u64 = 10_000;
/// The agent's timeout.
const WAITS: Duration = Duration::from_secs(20);

impl World {
    /// A host's kernel crashes. The host only sends dump notifications, and reboots after `time`.
    pub(super) fn crash(&mut self, id: NodeId, time: Duration) {
        self.stop_everything(id);
        self.faults.dumps.insert(id);
        self.schedule(self.now + time, What::Boot(id));
    }

    /// Runs [`LISTENER`].
    pub(super) fn run_listener(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        options: &[(String, String)],
    ) {
        let get = |name: &str| options.iter().find(|o| o.0 == name).map(|o| o.1.as_str());
        let named = self.names.iter().find(|(_, name)| get("nodename") == Some(name.as_str()));
        let node = named.map_or(FAR_ID, |(id, _)| *id);
        let target = if get("action") == Some("off") { Some(node) } else { None };
        let heard = What::Listened { host: id, incarnation, run, target };
        match target {
            Some(target) if self.faults.dumps.contains(&target) => self.after(0, SAYS_SO_MS, heard),
            Some(_) => self.schedule(self.now + WAITS, heard),
            None => self.schedule(self.now, heard),
        }
    }

    /// The agent has received a notification or timed out.
    pub(super) fn listened(&mut self, id: NodeId, run: crm_fencer::RunId, target: Option<NodeId>) {
        let result = match target {
            None => Ok(METADATA.to_owned()),
            Some(target) if self.faults.dumps.contains(&target) => {
                self.tell(|w| {
                    format!("{} hears of a crash dump of {}", w.names[&id], w.names[&target])
                });
                // Notifications can be forged: only a real crash counts as a fence.
                if self.hosts[&target].daemon.is_none() {
                    self.checker.fenced(target);
                }
                Ok(String::new())
            }
            Some(_) => Err("it has said nothing".to_owned().into()),
        };
        self.input(id, Input::FenceAgentFinished { run, result });
    }
}
