//! Keeps planned commands from giving up quorum unasked.

use admin_base::exit;
use crm_api::Membership;

use crate::Cluster;
use crate::shared::edit::refusal;
use crate::writing::disruption::leaving_nodes;

const CONSEQUENCE: &str = "Without quorum, resources are stopped or not recovered";

/// Checks that the other members keep quorum without a node (default: the connected one). A node may always leave if
/// the votes cannot be read.
///
/// # Errors
/// Says which votes are missing.
pub fn ensure_kept_without(cluster: &mut Cluster, node: Option<&str>) -> anyhow::Result<()> {
    let (Ok(ring), Ok(info)) = (cluster.membership(), cluster.info()) else { return Ok(()) };
    let node = node.unwrap_or(&info.name);
    let leaving = cluster.cib().map(|cib| leaving_nodes(&cib, &info)).unwrap_or_default();

    match objection_to_leaving(&ring, node, &leaving) {
        Some(reason) => Err(refusal(exit::UNSAFE, reason)),
        None => Ok(()),
    }
}

fn objection_to_leaving(ring: &Membership, node: &str, leaving: &[&str]) -> Option<String> {
    let gone = [leaving, &[node]].concat();
    let full_members =
        ring.members.iter().filter(|(id, ..)| ring.votes_only.iter().all(|(voter, _)| voter != id));
    let staying: Vec<&str> =
        full_members.map(|member| member.1.as_str()).filter(|name| !gone.contains(name)).collect();
    if staying.is_empty() || !ring.has_quorum_without(leaving) || ring.has_quorum_without(&gone) {
        return None;
    }

    let lacks_witness =
        ring.device.as_ref().is_some_and(|(_, holders)| holders.len() < ring.members.len());
    let repair = if lacks_witness {
        "Restore the connection to the witness first"
    } else {
        "Start the absent nodes first"
    };
    Some(format!(
        "without {node}, {} would have fewer than the {} votes that quorum needs. {CONSEQUENCE}. {repair}, or use \
         --force. To shut down the whole cluster, use 'systole cluster stop --all'",
        staying.join(", "),
        ring.quorum
    ))
}

/// Checks that the members keep quorum if they expect these votes.
///
/// # Errors
/// If they do not, and as [`Cluster::ask`].
pub fn ensure_kept_expecting(cluster: &mut Cluster, votes: u32) -> anyhow::Result<()> {
    let ring = cluster.membership()?;
    if ring.loses_quorum_expecting(votes) {
        let present = ring.total_votes;
        let reason = format!(
            "{present} of {votes} votes are no quorum. {CONSEQUENCE}; use --force to accept that"
        );
        return Err(refusal(exit::UNSAFE, reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use membership_base::NodeId;

    use super::*;

    fn ring(members: u32, witness: Option<&[u32]>) -> Membership {
        Membership {
            quorate: true,
            expected_votes: 3,
            quorum: 2,
            members: (1..=members)
                .map(|n| (NodeId(n), format!("n{n}"), 1, String::new()))
                .collect(),
            device: witness.map(|holders| (1, holders.iter().copied().map(NodeId).collect())),
            ..Membership::default()
        }
    }

    #[test]
    fn only_the_node_that_takes_quorum_from_others_is_refused() {
        for (ring, leaving, expected) in [
            (ring(3, None), &[][..], None),
            (ring(3, None), &["n2"], Some("n3 would have fewer")),
            (ring(2, None), &[], Some("Start the absent nodes")),
            (ring(2, Some(&[1, 2])), &[], None),
            (ring(2, Some(&[])), &[], Some("to the witness")),
            (ring(2, Some(&[1])), &[], Some("to the witness")),
            (ring(1, Some(&[1])), &[], None),
            (Membership { quorate: false, ..ring(2, None) }, &[], None),
        ] {
            let found = objection_to_leaving(&ring, "n1", leaving);
            assert_eq!(found.is_some(), expected.is_some(), "{ring:?}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }
}
