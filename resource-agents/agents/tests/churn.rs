//! Starts and stops many instances of an agent at once. The tests of the agent `container` use this file too.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::collections::BTreeSet;

const INSTANCES: u32 = 8;

/// In each round some instances start, some stop, and the rest are monitored.
///
/// `sh` runs a script on the host. `agent` is the command for the instance `$i`, without the action, and
/// `list` prints the numbers of the instances that exist on the host.
pub(crate) fn churn(sh: impl Fn(&str) -> String, agent: &str, list: &str) {
    let mut running = BTreeSet::new();
    for pattern in [0x01, 0xff, 0xaa, 0x5f, 0x00, 0xff, 0xf0, 0x0f, 0x00] {
        let wanted: BTreeSet<u32> =
            (1..=INSTANCES).filter(|i| pattern & (1 << (i - 1)) != 0).collect();

        let mut script = format!(
            "act() {{ i=$1; said=$(OCF_RESOURCE_INSTANCE=r$i {agent} $2 2>&1); [ $? = $3 ] || echo r$i $2: $said; }}\n"
        );
        for i in 1..=INSTANCES {
            let state = if wanted.contains(&i) { 0 } else { 7 };
            let first = match (running.contains(&i), wanted.contains(&i)) {
                (true, true) => "monitor",
                (false, true) => "start",
                (_, false) => "stop",
            };
            script += &format!("(act {i} {first} 0; act {i} monitor {state}) &\n");
        }
        assert_eq!(sh(&(script + "wait")), "");

        let mut found: Vec<u32> = sh(list).lines().map(|line| line.parse().unwrap()).collect();
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter(wanted.clone()), "{agent}");
        running = wanted;
    }
}
