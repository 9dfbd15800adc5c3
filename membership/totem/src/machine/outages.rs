//! Reports failures of single links, which go unnoticed while other links work. Transient failures are not
//! reported.

use std::time::Duration;

use super::peers::Liveness;
use super::{Effect, Totem};

/// How long a link has to be down, or up again, before that is reported.
const LASTING: Duration = Duration::from_secs(1);

impl Totem {
    pub(crate) fn report_outages(&mut self) {
        let now = self.now;
        for peer in self.peers.values_mut().filter(|peer| peer.liveness == Liveness::Alive) {
            if peer.links.iter().all(|link| !link.up) {
                continue;
            }
            let (node, heard_since) = (peer.id, peer.since);
            for link in &mut peer.links {
                let lasts = now.since(link.since.max(heard_since)) >= LASTING;
                if lasts && link.failed == link.up {
                    link.failed = !link.up;
                    let (link, failed) = (link.number, link.failed);
                    self.effects.push_back(Effect::Outage { node, link, failed });
                }
            }
        }
    }
}
