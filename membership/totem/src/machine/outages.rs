//! Reports failures of single links, which go unnoticed while other links work.

use super::peers::Liveness;
use super::{Effect, Totem};

impl Totem {
    pub(crate) fn report_outages(&mut self) {
        for peer in self.peers.values_mut().filter(|peer| peer.liveness == Liveness::Alive) {
            // Without any link, the peer itself is reported.
            let working = peer.working_links();
            if working == 0 {
                continue;
            }

            for link in &mut peer.links {
                let works = working >> link.number & 1 != 0;
                if link.watch.observe(self.now, works, peer.since) {
                    let outage =
                        Effect::Outage { node: peer.id, link: link.number, failed: !works };
                    self.effects.push_back(outage);
                }
            }
        }
    }
}
