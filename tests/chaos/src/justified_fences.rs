//! Decides which fences are justified (invariant 5: no node is fenced unnecessarily).
//!
//! Each fault has suspects: hosts that the others may consider lost or broken because of it. A suspect may be
//! fenced twice per fault, because the first fence may hit the host after it has rebooted, or the host may be
//! back before the fault is over. Each outage of a flapping cable counts as another fault. No other host may
//! be fenced. But if the remaining hosts have no majority, they may consider each other lost as well: then
//! all hosts are suspects, and only the total is limited.
//!
//! A sufficiently short pause or partition without a concurrent fault never justifies fencing. Neither do CPU
//! load, a link that delays packets or loses a third of them, or a clock step, regardless of duration.

use tests_lab::NodeFault;

use crate::faults::{Command, Fault, Host, Kind, OUTAGE_MS, Script};

/// The number of fences of a suspect for one fault.
const PER_FAULT: usize = 2;

/// Faults at least this far apart are independent.
const APART_MS: u64 = 4_000;

/// The highest packet loss that never makes a host a suspect.
const LOSS_PERCENT_MAX: u8 = 30;

/// The hosts that may be fenced because of a fault.
fn suspects(kind: &Kind, hosts: usize) -> Vec<Host> {
    match kind {
        Kind::CutPower(hit) => hit.clone(),
        Kind::OnNode(_, host)
        | Kind::KillDuring(_, host)
        | Kind::Flap(host)
        | Kind::Jitter(host, _)
        | Kind::FillDisk(host)
        | Kind::Hog(host)
        | Kind::Operator(Command::Fence(host)) => vec![*host],
        Kind::OneWay(from, to) => vec![*from, *to],
        Kind::Split(groups) => match groups.iter().find(|group| group.len() * 2 > hosts) {
            Some(majority) => (1..=hosts).filter(|host| !majority.contains(host)).collect(),
            // No partition has quorum, unless there are two nodes.
            None if hosts == 2 => vec![1, 2],
            None => Vec::new(),
        },
        // A resource that cannot be stopped may still run there.
        Kind::Agent(_, action, host, _) if action == "stop" || action == "demote" => vec![*host],
        Kind::Agent(..) | Kind::Clock(..) | Kind::Device(..) | Kind::Operator(_) => Vec::new(),
    }
}

/// How long a host may be unreachable without being fenced: the token timeout minus the time to rejoin.
fn patience_ms(hosts: usize) -> u64 {
    2_350 + 650 * (hosts as u64 - 2)
}

/// Whether the fault only slows a host down, so that the others never have to declare it lost.
fn is_slow(kind: &Kind) -> bool {
    matches!(
        kind,
        Kind::Hog(_)
            | Kind::Jitter(..)
            | Kind::OnNode(NodeFault::PacketLoss(..=LOSS_PERCENT_MAX), _)
    )
}

/// Whether the others have to wait for the affected hosts until the fault is over.
fn is_tolerated(fault: &Fault, script: &Script) -> bool {
    let interrupts = match fault.kind {
        Kind::Split(_) | Kind::OneWay(..) => true,
        Kind::OnNode(of_node, _) => matches!(
            of_node,
            NodeFault::DaemonFrozen
                | NodeFault::HostFrozen
                | NodeFault::ReceivesNothingFromPeers
                | NodeFault::SendsNothingToPeers
        ),
        _ => false,
    };
    let slow = is_slow(&fault.kind);
    let ends_ms = |fault: &Fault| fault.at_ms + fault.for_ms;
    let is_apart = |other: &Fault| {
        ends_ms(other) + APART_MS < fault.at_ms
            || ends_ms(fault) + APART_MS < other.at_ms
            || slow && is_slow(&other.kind)
    };
    let matters = |other: &&Fault| !suspects(&other.kind, script.hosts).is_empty();
    let mut others = script.faults.iter().filter(|other| *other != fault).filter(matters);
    (slow || interrupts && fault.for_ms <= patience_ms(script.hosts)) && others.all(is_apart)
}

/// The numbers of justified fences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allowed {
    /// For each host, host 1 first.
    pub each: Vec<usize>,
    /// For all hosts together.
    pub all: usize,
}

pub fn fences_allowed(script: &Script) -> Allowed {
    let hosts = 1..=script.hosts;
    let mut causes: Vec<(usize, Vec<Host>)> = script
        .faults
        .iter()
        .filter(|fault| !is_tolerated(fault, script))
        .map(|fault| (fences_for(fault), suspects(&fault.kind, script.hosts)))
        .filter(|(_, suspects)| !suspects.is_empty())
        .collect();
    let all = causes.iter().map(|(fences, suspects)| fences * suspects.len()).sum();
    let suspected = |host: &Host| causes.iter().any(|(_, suspects)| suspects.contains(host));
    let healthy = hosts.clone().filter(|host| !suspected(host)).count();
    if healthy * 2 <= script.hosts {
        causes.iter_mut().for_each(|(_, suspects)| *suspects = hosts.clone().collect());
    }
    let of_host = |host| {
        let causes = causes.iter().filter(|(_, suspects)| suspects.contains(&host));
        causes.map(|(fences, _)| fences).sum()
    };
    Allowed { each: hosts.map(of_host).collect(), all }
}

/// The justified fences of one suspect.
fn fences_for(fault: &Fault) -> usize {
    match fault.kind {
        Kind::Flap(_) => PER_FAULT + (fault.for_ms / OUTAGE_MS) as usize,
        _ => PER_FAULT,
    }
}

#[cfg(test)]
mod tests {
    use super::fences_allowed;

    fn allowed(hosts: usize, faults: &[&str]) -> Vec<usize> {
        let mut text = format!("hosts {hosts} boot 0\n");
        faults.iter().for_each(|fault| text.push_str(&format!("at 0 for 9000 {fault}\n")));
        fences_allowed(&text.parse().unwrap()).each
    }

    #[test]
    fn only_the_host_that_a_fault_hits_is_fenced() {
        assert_eq!(allowed(3, &["freeze node2"]), [0, 2, 0]);
        assert_eq!(allowed(3, &["freeze node2", "cut-power node2"]), [0, 4, 0]);
        assert_eq!(allowed(5, &["freeze node2", "kill-daemon node4"]), [0, 2, 0, 2, 0]);
        assert_eq!(allowed(3, &["split node1,node2 node3"]), [0, 0, 2]);
        assert_eq!(allowed(3, &["deaf node1"]), [2, 0, 0]);
        assert_eq!(allowed(3, &["mute node3"]), [0, 0, 2]);
    }

    #[test]
    fn a_short_pause_does_not_justify_fencing() {
        let each = |faults: &str| {
            fences_allowed(&format!("hosts 3 boot 0\n{faults}").parse().unwrap()).each
        };
        let short = "at 0 for 2000 freeze node2\n";
        assert_eq!(each(short), [0, 0, 0]);
        assert_eq!(each(&format!("{short}at 9000 for 2000 stop-daemon node2\n")), [0, 0, 0]);
        assert_eq!(each(&format!("{short}at 3000 for 2000 stop-daemon node2\n")), [0, 4, 0]);
        assert_eq!(each("at 0 for 3500 freeze node2\n"), [0, 2, 0]);
        assert_eq!(each("at 0 for 500 cut-power node2\n"), [0, 2, 0]);
    }

    #[test]
    fn a_slow_host_does_not_justify_fencing() {
        let slow = ["lose node1 30", "lose node2 30", "hog node3", "jitter node1 200"];
        assert_eq!(allowed(3, &slow), [0, 0, 0]);
        assert_eq!(allowed(3, &["lose node1 40"]), [2, 0, 0]);
        assert_eq!(allowed(3, &["hog node2", "freeze node2"]), [0, 4, 0]);
    }

    #[test]
    fn devices_agents_and_commands_are_not_a_reason_to_fence() {
        let harmless = ["device node1 hangs", "agent alpha monitor node1 hangs", "operator create"];
        assert_eq!(allowed(3, &harmless), [0, 0, 0]);
        assert_eq!(allowed(3, &["clock node1 -3600"]), [0, 0, 0]);
        assert_eq!(allowed(3, &["agent alpha stop node1 fails"]), [2, 0, 0]);
        assert_eq!(allowed(3, &["operator fence node3"]), [0, 0, 2]);
    }

    #[test]
    fn all_hosts_are_suspects_without_a_healthy_majority() {
        assert_eq!(allowed(2, &["freeze node2"]), [2, 2]);
        assert_eq!(allowed(2, &["device node2 slow"]), [0, 0]);
        assert_eq!(allowed(3, &["freeze node2", "freeze node1"]), [4, 4, 4]);
        assert_eq!(allowed(3, &["one-way node1 node2"]), [2, 2, 2]);
    }

    #[test]
    fn the_total_limit_does_not_grow_with_the_suspects() {
        let text = "hosts 2 boot 0\nat 0 for 1 freeze node2\nat 9 for 1 one-way node1 node2\n";
        let allowed = fences_allowed(&text.parse().unwrap());
        assert_eq!((allowed.each, allowed.all), (vec![4, 4], 6));
    }

    #[test]
    fn each_outage_of_a_flapping_cable_justifies_fencing() {
        let text = "hosts 3 boot 0\nat 0 for 2100 flap node2\n";
        assert_eq!(fences_allowed(&text.parse().unwrap()).each, [0, 5, 0]);
    }

    #[test]
    fn no_fence_is_allowed_without_a_quorate_partition() {
        assert_eq!(allowed(3, &["split node1 node2 node3"]), [0, 0, 0]);
        assert_eq!(allowed(5, &["split node1,node2 node3,node4 node5"]), [0; 5]);
        assert_eq!(allowed(2, &["split node1 node2"]), [2, 2]);
    }
}
