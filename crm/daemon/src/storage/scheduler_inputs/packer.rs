//! Compresses successive scheduler inputs with bzip2, each only where it differs from the previous one.
//!
//! Compressing a whole CIB costs several times as much as planning for it, and two inputs are nearly the same. The
//! blocks of a bzip2 stream are independent, so the text is cut at places that its content determines, and the blocks of
//! unchanged pieces are used again. The result is one ordinary stream: Pacemaker's tools would not read a second one.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Write};

use bzip2::Compression;
use bzip2::write::BzEncoder;

/// The start of a stream with blocks of 100 kB.
const HEADER: &[u8] = b"BZh1";
/// What follows the last block. The checksum of the stream and the padding to a whole byte come after it.
const END_MARK: u64 = 0x1772_4538_5090;
const END_MARK_BITS: u32 = 48;

/// A smaller block would compress badly.
const PIECE_MIN: usize = 32 << 10;
/// A piece must fit into one block, although the first step of the compression can lengthen it by a quarter.
const PIECE_MAX: usize = 72 << 10;
/// One in this many lines with an id may end a piece.
const CUT_RARITY: u64 = 128;

#[derive(Default)]
pub(crate) struct Packer {
    hasher: BuildHasherDefault<DefaultHasher>,
    /// The blocks of the previous text, by the hash of their piece.
    blocks: HashMap<u64, Block>,
}

#[derive(Clone)]
struct Block {
    /// The last one is filled only up to `bits`.
    bytes: Vec<u8>,
    bits: usize,
    checksum: u32,
}

impl Packer {
    pub(crate) fn pack(&mut self, text: &str) -> io::Result<Vec<u8>> {
        let previous = std::mem::take(&mut self.blocks);
        let mut stream = Bits { bytes: HEADER.to_vec(), ..Bits::default() };
        let mut checksum = 0_u32;

        for piece in self.pieces(text) {
            let hash = self.hasher.hash_one(piece);
            let block = match previous.get(&hash) {
                Some(block) => block.clone(),
                None => Block::compress(piece)?,
            };
            stream.append(&block);
            checksum = checksum.rotate_left(1) ^ block.checksum;
            self.blocks.insert(hash, block);
        }

        stream.push(END_MARK, END_MARK_BITS);
        stream.push(checksum.into(), u32::BITS);
        Ok(stream.padded())
    }

    /// A line with an id is unique, so an insertion moves no cut but the next one.
    fn pieces<'a>(&self, text: &'a str) -> Vec<&'a [u8]> {
        let is_cut = |line: &str| {
            line.contains(" id=") && self.hasher.hash_one(line).is_multiple_of(CUT_RARITY)
        };

        let mut pieces = Vec::new();
        let mut start = 0;
        let mut end = 0;
        for line in text.split_inclusive('\n') {
            end += line.len();
            if end == text.len() || (end - start >= PIECE_MIN && is_cut(line)) {
                pieces.extend(text.as_bytes()[start..end].chunks(PIECE_MAX));
                start = end;
            }
        }
        pieces
    }
}

impl Block {
    /// Takes the block out of a stream that has no other.
    fn compress(piece: &[u8]) -> io::Result<Block> {
        let mut encoder = BzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(piece)?;
        let mut bytes = encoder.finish()?.split_off(HEADER.len());

        let tail = bytes.last_chunk().map_or(0, |tail| u128::from_be_bytes(*tail));
        let mark_before =
            |padding: u32| (tail >> (padding + u32::BITS)) as u64 & ((1 << END_MARK_BITS) - 1);
        let padding = (0..8).find(|padding| mark_before(*padding) == END_MARK);
        let padding = padding.ok_or_else(|| io::Error::other("the bzip2 stream has no end"))?;

        let bits = 8 * bytes.len() - (END_MARK_BITS + u32::BITS + padding) as usize;
        bytes.truncate(bits.div_ceil(8));
        // The checksum of a stream with one block is that of the block.
        Ok(Block { bytes, bits, checksum: (tail >> padding) as u32 })
    }
}

/// Bytes that are filled from their highest bit.
#[derive(Default)]
struct Bits {
    bytes: Vec<u8>,
    /// Its lowest `pending_count` bits are not in `bytes` yet.
    pending: u64,
    pending_count: u32,
}

impl Bits {
    fn push(&mut self, value: u64, count: u32) {
        self.pending = self.pending << count | value;
        self.pending_count += count;
        while self.pending_count >= 8 {
            self.pending_count -= 8;
            self.bytes.push((self.pending >> self.pending_count) as u8);
        }
    }

    fn append(&mut self, block: &Block) {
        for (at, byte) in block.bytes.iter().enumerate() {
            let count = (block.bits - 8 * at).min(8) as u32;
            self.push(u64::from(byte >> (8 - count)), count);
        }
    }

    fn padded(mut self) -> Vec<u8> {
        self.push(0, (8 - self.pending_count) % 8);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    /// This decoder checks the checksums, and stops after one stream.
    fn unpacked(stream: &[u8]) -> String {
        let mut text = String::new();
        bzip2::read::BzDecoder::new(stream).read_to_string(&mut text).unwrap();
        text
    }

    fn pairs(numbers: impl Iterator<Item = u32>) -> String {
        numbers
            .map(|n| format!("  <nvpair id=\"p{n}\" name=\"größe\" value=\"{}\"/>\n", n * n))
            .collect()
    }

    #[test]
    fn any_text_comes_back_from_one_stream() {
        let mut packer = Packer::default();
        let runs = "aaaab".repeat(20_000);
        let fours = "aaaabbbb".repeat(12_000);
        for text in [String::new(), "x".to_owned(), runs, fours, pairs(0..3000), pairs(1..3000)] {
            assert!(unpacked(&packer.pack(&text).unwrap()) == text, "{} bytes", text.len());
        }
        for count in 1..40 {
            let text = pairs(0..count);
            assert_eq!(unpacked(&packer.pack(&text).unwrap()), text);
        }
    }

    #[test]
    fn an_insertion_leaves_most_pieces_as_they_were() {
        let packer = Packer::default();
        let old_text = pairs(0..60_000);
        let new_text = pairs(60_001..60_002) + &old_text;
        let before = packer.pieces(&old_text);
        let after = packer.pieces(&new_text);

        let changed = after.iter().filter(|piece| !before.contains(piece)).count();
        assert!(after.len() > 50 && changed < 15, "{changed} of {}", after.len());
    }
}
