//! A fast digest of a CIB, to compare replicas after each change.

use std::hash::{Hash, Hasher};

use cib_xml::{Kind, Node};

/// Hashes eight bytes at a time. Not collision-resistant.
struct Quick(u64);

impl Hasher for Quick {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}

/// Equal for elements with the same names, attributes in order, comments and children.
pub(crate) fn of(node: Node<'_>) -> u64 {
    let mut digest = Quick(0);
    add(node, &mut digest);
    digest.finish()
}

fn add(node: Node<'_>, digest: &mut Quick) {
    match node.kind() {
        Kind::Text => {}
        Kind::Comment => node.text().hash(digest),
        Kind::Element => {
            node.name().hash(digest);
            node.attrs().for_each(|attr| attr.hash(digest));
            node.all_children().for_each(|child| add(child, digest));
            // Marks the end of the children.
            digest.write_u64(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::of;

    #[test]
    fn only_the_same_documents_have_the_same_digest() {
        let texts = [
            "<a><b x=\"1\"/><c/></a>",
            "<a><b x=\"2\"/><c/></a>",
            "<a><b y=\"1\"/><c/></a>",
            "<a><b x=\"1\"><c/></b></a>",
            "<a><c/><b x=\"1\"/></a>",
            "<a><b x=\"1\"/><c/><!--d--></a>",
        ];
        let digest = |text: &str| of(Doc::parse(text).expect("this is XML").root());
        for (at, text) in texts.iter().enumerate() {
            assert_eq!(digest(text), digest(text));
            assert!(texts[..at].iter().all(|other| digest(other) != digest(text)), "{text}");
        }
    }
}
