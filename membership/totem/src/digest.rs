//! The running digest of a ring's messages. It detects divergence between members but does not protect
//! against an attacker who has the key. Members compare it, so it is part of the protocol.

use crate::wire::Data;

/// First protocol version that hashes the bulk of a body in parallel lanes.
const LANES_SINCE: u8 = 11;
/// The CPU processes the lanes in parallel, which matters because every byte on the ring is hashed.
const LANES: usize = 4;

/// Extends the digest `before` with a message, using the algorithm of protocol `version`.
pub(crate) fn extend(before: u64, data: &Data, version: u8) -> u64 {
    let flags = u64::from(data.safe) | u64::from(data.recovered) << 1;
    let head = [data.seq, u64::from(data.origin.0), flags, data.body.len() as u64];
    let mut digest = head.into_iter().fold(before, mix);
    let (mut words, rest) = data.body.as_chunks::<8>();
    if version >= LANES_SINCE {
        let (rows, rest) = words.as_chunks::<LANES>();
        let mut lanes = [digest; LANES];
        for row in rows {
            lanes = std::array::from_fn(|at| mix(lanes[at], u64::from_le_bytes(row[at])));
        }
        (digest, words) = (lanes.into_iter().fold(0, mix), rest);
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    let last = (!rest.is_empty()).then_some(&last);
    words.iter().chain(last).map(|word| u64::from_le_bytes(*word)).fold(digest, mix)
}

fn mix(digest: u64, word: u64) -> u64 {
    let mixed = (digest ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use membership_base::NodeId;

    use super::*;
    use crate::wire::RingId;

    fn of(body: Vec<u8>, version: u8) -> u64 {
        let (ring, origin, body) = (RingId::default(), NodeId(2), body.into());
        extend(7, &Data { ring, seq: 6, origin, safe: true, recovered: false, body }, version)
    }

    #[test]
    fn digests_are_computed_as_in_earlier_releases() {
        assert_eq!(
            [10, 11].map(|version| of((0..77).collect(), version)),
            [0x8a38_4430_8378_3913, 0xea81_e67f_1d48_15a9]
        );
    }

    #[test]
    fn digest_depends_on_every_bit_and_its_position() {
        for version in [10, 11] {
            let with = |bit: usize| {
                let mut body = vec![0; 77];
                body[bit / 8] = 1 << (bit % 8);
                of(body, version)
            };
            let all: BTreeSet<u64> =
                (0..77 * 8).map(with).chain([of(vec![0; 77], version)]).collect();
            assert_eq!(all.len(), 77 * 8 + 1);
        }
    }
}
