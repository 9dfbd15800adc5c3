//! The running digest of a ring's messages. It detects divergence between members but does not protect
//! against an attacker who has the key. Members compare it, so it is part of the protocol.

use crate::wire::Data;

/// The CPU processes the lanes in parallel, which matters because every byte on the ring is hashed.
const LANES: usize = 4;

/// Extends the digest `before` with a message.
pub(crate) fn extend(before: u64, data: &Data) -> u64 {
    let flags = u64::from(data.safe) | u64::from(data.recovered) << 1;
    let head = [data.seq, u64::from(data.origin.0), flags, data.body.len() as u64];
    let digest = head.into_iter().fold(before, mix);

    let (words, rest) = data.body.as_chunks::<8>();
    let (rows, words) = words.as_chunks::<LANES>();
    let mut lanes = [digest; LANES];
    for row in rows {
        lanes = std::array::from_fn(|at| mix(lanes[at], u64::from_le_bytes(row[at])));
    }
    let digest = lanes.into_iter().fold(0, mix);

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

    fn of(body: Vec<u8>) -> u64 {
        let (ring, origin, body) = (RingId::default(), NodeId(2), body.into());
        extend(7, &Data { ring, seq: 6, origin, safe: true, recovered: false, body })
    }

    #[test]
    fn digests_are_computed_as_in_earlier_releases() {
        assert_eq!(of((0..77).collect()), 0xea81_e67f_1d48_15a9);
    }

    #[test]
    fn digest_depends_on_every_bit_and_its_position() {
        let with = |bit: usize| {
            let mut body = vec![0; 77];
            body[bit / 8] = 1 << (bit % 8);
            of(body)
        };
        let all: BTreeSet<u64> = (0..77 * 8).map(with).chain([of(vec![0; 77])]).collect();
        assert_eq!(all.len(), 77 * 8 + 1);
    }
}
