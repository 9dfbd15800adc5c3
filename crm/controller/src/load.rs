//! Load-based limits on concurrent operations per node.

use serde::{Deserialize, Serialize};

use crate::Options;

/// A node's load report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Number of processors.
    pub cores: u32,
    /// Number of runnable processes, in percent of the number of processors.
    pub percent: u32,
    /// The node's own `node-action-limit`, which takes precedence (`PCMK_node_action_limit`).
    pub limit: Option<u32>,
}

impl Load {
    /// Whether the node should be throttled.
    pub(crate) fn is_high(self, options: &Options) -> bool {
        options.load_threshold > 0 && self.percent >= options.load_threshold
    }
}

/// Default limit on a member's concurrent connection attempts to remote nodes. It is high because they mostly
/// wait, and an unresponsive node must not delay others.
const CONNECTIONS: u32 = 32;

/// The limit on a node's concurrent connection attempts, which are counted separately from other operations.
pub(crate) fn connections(load: Option<Load>, options: &Options) -> Option<usize> {
    usize::try_from(configured(load, options).unwrap_or(CONNECTIONS)).ok()
}

fn configured(load: Option<Load>, options: &Options) -> Option<u32> {
    let own = load.and_then(|load| load.limit);
    Some(own.unwrap_or(options.node_actions)).filter(|limit| *limit > 0)
}

/// The limit on a node's concurrent operations; `None` for no limit, if the node has not reported its load.
pub(crate) fn limit(load: Option<Load>, options: &Options) -> Option<usize> {
    let limit = configured(load, options).or(load.map(|load| load.cores.saturating_mul(2)))?;
    let high = load.is_some_and(|load| load.is_high(options));
    let limit = if high { limit / 2 } else { limit };
    usize::try_from(limit.max(1)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_high_load_gets_half_as_many_operations() {
        let options = Options { load_threshold: 80, ..Options::default() };
        let load = |percent| Some(Load { cores: 4, percent, limit: None });
        assert_eq!(limit(None, &options), None);
        assert_eq!(limit(load(79), &options), Some(8));
        assert_eq!(limit(load(80), &options), Some(4));
        let options = Options { node_actions: 1, ..options };
        assert_eq!(limit(None, &options), Some(1));
        assert_eq!(limit(load(500), &options), Some(1), "it is never without any");
        let options = Options { load_threshold: 0, ..Options::default() };
        assert_eq!(limit(load(500), &options), Some(8));
    }

    #[test]
    fn connection_limit_ignores_the_load() {
        let busy = Some(Load { cores: 1, percent: 500, limit: None });
        assert_eq!(connections(busy, &Options::default()), Some(32));
        assert_eq!(connections(busy, &Options { node_actions: 3, ..Options::default() }), Some(3));
    }

    #[test]
    fn a_node_may_have_a_limit_of_its_own() {
        let load = |limit| Some(Load { cores: 4, percent: 0, limit });
        let options = Options { node_actions: 5, ..Options::default() };
        assert_eq!(limit(load(None), &options), Some(5));
        assert_eq!(limit(load(Some(3)), &options), Some(3));
        assert_eq!(limit(load(Some(0)), &options), Some(8), "by its processors");
    }
}
