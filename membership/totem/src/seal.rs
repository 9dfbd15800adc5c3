//! The datagram envelope. Sealing prevents outsiders from reading, altering, redirecting or replaying
//! datagrams.
//!
//! The header holds the layout version, mode, cluster name hash, sender, incarnation, salt, counter and the
//! sender's protocol versions. The receiver, link and frame follow, encrypted with AES-256-GCM-SIV and the
//! header as associated data, or in plain text if encryption is off. All releases share this layout, so they
//! can recognize incompatible peers.
//!
//! Each sender has its own key, derived with HKDF-SHA256 from the cluster key, the sender, its incarnation, a
//! random salt and the upper half of the counter, so one ciphertext serves all receivers. The counter is the
//! nonce. It repeats only if a virtual machine is cloned or restored from a memory snapshot, and even then
//! the cipher reveals only which datagrams are identical.
//!
//! Receiver and link are encrypted so that an observer cannot identify tokens.
//!
//! A receiver accepts each counter once (sliding window). It accepts nothing from an unknown incarnation
//! until that has answered a challenge, which replayed datagrams cannot do.

use aes_gcm_siv::aead::{AeadInOut, KeyInit};
use aes_gcm_siv::{Aes256GcmSiv, Key, Nonce, Tag};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use membership_base::{Incarnation, NodeId, Versions};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};

use crate::arena::Arena;

/// Layout version. Must not change, because nodes cannot parse other layouts at all.
const LAYOUT: u8 = 3;
const HEADER: usize = 36;
/// Receiver and link.
const ADDRESS: usize = 5;
const TAG: usize = 16;
/// Maximum bytes that sealing adds to a frame.
pub(crate) const OVERHEAD: usize = HEADER + ADDRESS + TAG;
/// Broadcast receiver address; never a real node id.
pub(crate) const ALL: NodeId = NodeId(0);
const WINDOW_WORDS: u64 = 64;

/// Why a datagram was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    /// Too short, or an unknown layout.
    #[error("not a datagram of this protocol")]
    Malformed,
    /// The encryption mode differs from ours.
    #[error("encryption is enabled on only one side")]
    Mode,
    /// The cluster name differs.
    #[error("from another cluster")]
    Cluster,
    /// A node that is not in the node list, or our own id.
    #[error("the sender is not in the node list, or has this node's id")]
    Sender,
    /// Decryption failed: wrong key or altered bytes.
    #[error("authentication failed: wrong key or corrupt datagram")]
    Key,
    /// A duplicate, or too old for the replay window.
    #[error("repeated")]
    Replay,
    /// Addressed to another node or link; datagrams are being redirected in transit.
    #[error("addressed to another node or link; datagrams are being redirected")]
    Misdirected,
    /// From an incarnation that has not answered the challenge.
    #[error(
        "the sender's incarnation did not answer the challenge; old datagrams are being replayed, or two \
         nodes have the same id"
    )]
    Unproven,
    /// Authentic, but not a frame.
    #[error("malformed frame")]
    Frame,
}

pub(crate) struct Header {
    pub(crate) sender: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) salt: u64,
    pub(crate) counter: u64,
    /// The protocol versions the sender supports in its ring.
    pub(crate) versions: Versions,
}

/// The cluster's secret, prepared for key derivation.
pub(crate) struct Keyring {
    secret: Option<Prk>,
    cluster: u32,
}

impl Keyring {
    /// `key` is the content of the key file; `None` disables encryption.
    pub(crate) fn new(cluster_name: &str, key: Option<&[u8]>) -> Keyring {
        let digest = ring::digest::digest(&ring::digest::SHA256, cluster_name.as_bytes());
        let mut word = [0; 4];
        word.copy_from_slice(&digest.as_ref()[..4]);
        let salt = Salt::new(HKDF_SHA256, digest.as_ref());
        Keyring { secret: key.map(|k| salt.extract(k)), cluster: u32::from_le_bytes(word) }
    }

    /// Bytes that sealing with this key adds to a frame.
    pub(crate) fn overhead(&self) -> usize {
        if self.secret.is_some() { OVERHEAD } else { OVERHEAD - TAG }
    }

    /// Without encryption, any host can derive this key, as it can forge any datagram.
    pub(crate) fn notice_key(&self, node: NodeId) -> [u8; 16] {
        let public = || Salt::new(HKDF_SHA256, &[]).extract(&self.cluster.to_le_bytes());
        let secret = self.secret.clone().unwrap_or_else(public);

        let parts = [b"systole abandoned node".as_slice(), &node.0.to_le_bytes()];
        let okm = secret.expand(&parts, HKDF_SHA256).expect("32 bytes are a legal HKDF output");
        let mut bytes = [0; 32];
        okm.fill(&mut bytes).expect("the output has 32 bytes");
        std::array::from_fn(|at| bytes[at])
    }

    fn mode(&self) -> u8 {
        u8::from(self.secret.is_some())
    }

    fn derive(&self, h: &Header) -> Option<Aes256GcmSiv> {
        let secret = self.secret.as_ref()?;
        let parts = [
            b"systole ring frame v2".as_slice(),
            &h.sender.0.to_le_bytes(),
            &h.incarnation.0.to_le_bytes(),
            &h.salt.to_le_bytes(),
            &epoch(h.counter).to_le_bytes(),
        ];
        let okm = secret.expand(&parts, HKDF_SHA256).expect("32 bytes are a legal HKDF output");
        let mut key = Key::<Aes256GcmSiv>::default();
        okm.fill(&mut key).expect("the output is as long as the key");
        Some(Aes256GcmSiv::new(&key))
    }

    /// Parses the header, without verifying it.
    pub(crate) fn peek(&self, bytes: &[u8]) -> Result<Header, Reject> {
        if bytes.len() < HEADER || bytes[0] != LAYOUT {
            return Err(Reject::Malformed);
        }
        if bytes[1] != self.mode() {
            return Err(Reject::Mode);
        }
        if word32(&bytes[2..6]) != self.cluster {
            return Err(Reject::Cluster);
        }
        let incarnation = Incarnation(word64(&bytes[10..18]));
        if incarnation > Incarnation::MAX {
            return Err(Reject::Malformed);
        }
        Ok(Header {
            sender: NodeId(word32(&bytes[6..10])),
            incarnation,
            salt: word64(&bytes[18..26]),
            counter: word64(&bytes[26..34]),
            versions: Versions::new(bytes[34], bytes[35]),
        })
    }
}

/// The sender that a datagram names, which proves nothing.
pub(crate) fn claimed_sender(bytes: &[u8]) -> Option<NodeId> {
    (bytes.len() >= HEADER && bytes[0] == LAYOUT).then(|| NodeId(word32(&bytes[6..10])))
}

fn epoch(counter: u64) -> u64 {
    counter >> 32
}

fn word32(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |acc, b| acc << 8 | u32::from(*b))
}

fn word64(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |acc, b| acc << 8 | u64::from(*b))
}

fn nonce(counter: u64) -> Nonce {
    let mut nonce = Nonce::default();
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    nonce
}

/// Seals our own frames.
pub(crate) struct Sealer {
    header: Header,
    key: Option<Aes256GcmSiv>,
    arena: Arena,
}

impl Sealer {
    pub(crate) fn new(
        keyring: &Keyring,
        me: NodeId,
        incarnation: Incarnation,
        salt: u64,
        versions: Versions,
    ) -> Sealer {
        let header = Header { sender: me, incarnation, salt, counter: 0, versions };
        let key = keyring.derive(&header);
        Sealer { header, key, arena: Arena::default() }
    }

    pub(crate) fn replace_key(&mut self, keyring: &Keyring) {
        self.key = keyring.derive(&self.header);
    }

    /// Sets the versions advertised in the header.
    pub(crate) fn announce(&mut self, versions: Versions) {
        self.header.versions = versions;
    }

    /// Seals the parts of a frame for `to`, or for [`ALL`], over this link.
    pub(crate) fn seal(
        &mut self,
        keyring: &Keyring,
        to: NodeId,
        link: u8,
        frame: &[&[u8]],
    ) -> Bytes {
        let before = epoch(self.header.counter);
        self.header.counter += 1;
        if epoch(self.header.counter) != before {
            self.key = keyring.derive(&self.header);
        }
        let h = &self.header;
        let size: usize = frame.iter().map(|part| part.len()).sum();
        let out = self.arena.room(OVERHEAD + size);
        out.put_u8(LAYOUT);
        out.put_u8(keyring.mode());
        out.extend_from_slice(&keyring.cluster.to_le_bytes());
        out.extend_from_slice(&h.sender.0.to_le_bytes());
        out.extend_from_slice(&h.incarnation.0.to_le_bytes());
        out.extend_from_slice(&h.salt.to_le_bytes());
        out.extend_from_slice(&h.counter.to_le_bytes());
        out.extend_from_slice(&[h.versions.lowest, h.versions.highest]);
        debug_assert_eq!(out.len(), HEADER);
        out.extend_from_slice(&to.0.to_le_bytes());
        out.put_u8(link);
        frame.iter().for_each(|part| out.extend_from_slice(part));
        if let Some(key) = &self.key {
            let (header, body) = out.split_at_mut(HEADER);
            let tag = key
                .encrypt_inout_detached(&nonce(h.counter), header, body.into())
                .expect("a datagram is far below the cipher's limit");
            out.extend_from_slice(&tag);
        }
        out.split().freeze()
    }
}

/// Replay window: which of a sender's last `WINDOW_WORDS * 64` or so counters were seen.
struct Window {
    top: u64,
    words: [u64; WINDOW_WORDS as usize],
}

impl Window {
    fn new() -> Window {
        Window { top: 0, words: [0; WINDOW_WORDS as usize] }
    }

    fn slot(counter: u64) -> (usize, u64) {
        // The remainder is below 64, so the conversion cannot lose anything.
        ((counter / 64 % WINDOW_WORDS) as usize, 1 << (counter % 64))
    }

    fn is_fresh(&self, counter: u64) -> bool {
        if counter > self.top {
            return true;
        }
        if self.top / 64 - counter / 64 >= WINDOW_WORDS {
            return false;
        }
        let (word, bit) = Window::slot(counter);
        self.words[word] & bit == 0
    }

    /// Marks a counter as seen and returns whether it is the highest so far.
    fn mark(&mut self, counter: u64) -> bool {
        let highest = counter > self.top;
        if highest {
            let steps = (counter / 64 - self.top / 64).min(WINDOW_WORDS);
            for step in 0..steps {
                let (word, _) = Window::slot(counter - step * 64);
                self.words[word] = 0;
            }
            self.top = counter;
        }
        let (word, bit) = Window::slot(counter);
        self.words[word] |= bit;
        highest
    }
}

/// Opens the frames of one peer's verified incarnation.
pub(crate) struct Opener {
    incarnation: Incarnation,
    salt: u64,
    epoch: u64,
    key: Option<Aes256GcmSiv>,
    window: Window,
}

impl Opener {
    /// Trusts the incarnation in `h`, the header of a valid challenge answer.
    pub(crate) fn new(h: &Header) -> Opener {
        let (incarnation, salt, epoch) = (h.incarnation, h.salt, epoch(h.counter));
        let mut window = Window::new();
        window.mark(h.counter);
        Opener { incarnation, salt, epoch, key: None, window }
    }

    /// Drops the cached key after the sender switched keys; its counter continues.
    pub(crate) fn forget_key(&mut self) {
        self.key = None;
    }

    fn knows(&self, h: &Header) -> bool {
        (self.incarnation, self.salt) == (h.incarnation, h.salt)
    }
}

/// An opened datagram.
pub(crate) struct Opened {
    pub(crate) frame: Bytes,
    /// The datagram is from the verified incarnation and is not a duplicate. Otherwise it is only known to
    /// have been sealed with the key at some time.
    pub(crate) proven: bool,
    /// The datagram is proven and is the newest from its sender.
    pub(crate) latest: bool,
}

/// Opens `bytes` with header `h`, received by `me` on `link`.
pub(crate) fn open(
    keyring: &Keyring,
    slot: &mut Option<Opener>,
    h: &Header,
    (me, link): (NodeId, u8),
    bytes: BytesMut,
) -> Result<Opened, Reject> {
    let Some(opener) = slot.as_mut().filter(|o| o.knows(h)) else {
        let frame = unwrap(decrypt(keyring.derive(h).as_ref(), h, bytes)?, me, link)?;
        return Ok(Opened { frame, proven: false, latest: false });
    };
    if !opener.window.is_fresh(h.counter) {
        return Err(Reject::Replay);
    }
    let unknown_key = opener.epoch != epoch(h.counter) || opener.key.is_none();
    let new_key = unknown_key.then(|| keyring.derive(h)).flatten();
    let key = new_key.as_ref().or(opener.key.as_ref());
    let frame = unwrap(decrypt(key, h, bytes)?, me, link)?;
    if new_key.is_some() && epoch(h.counter) >= opener.epoch {
        opener.key = new_key;
        opener.epoch = epoch(h.counter);
    }
    let latest = opener.window.mark(h.counter);
    Ok(Opened { frame, proven: true, latest })
}

/// Like `open`, but with another key, which is not cached.
pub(crate) fn open_with_other(
    keyring: &Keyring,
    slot: &mut Option<Opener>,
    h: &Header,
    (me, link): (NodeId, u8),
    bytes: BytesMut,
) -> Result<Opened, Reject> {
    let opener = slot.as_mut().filter(|o| o.knows(h));
    if opener.as_ref().is_some_and(|o| !o.window.is_fresh(h.counter)) {
        return Err(Reject::Replay);
    }
    let frame = unwrap(decrypt(keyring.derive(h).as_ref(), h, bytes)?, me, link)?;
    let proven = opener.is_some();
    let latest = opener.is_some_and(|opener| opener.window.mark(h.counter));
    Ok(Opened { frame, proven, latest })
}

/// Decrypts the data after the header in place and removes the tag.
fn decrypt(
    key: Option<&Aes256GcmSiv>,
    h: &Header,
    mut bytes: BytesMut,
) -> Result<BytesMut, Reject> {
    let Some(key) = key else { return Ok(bytes) };
    let end = bytes.len().checked_sub(TAG).filter(|end| *end >= HEADER).ok_or(Reject::Key)?;
    let (sealed, tag) = bytes.split_at_mut(end);
    let tag = Tag::try_from(&*tag).map_err(|_| Reject::Key)?;
    let (header, body) = sealed.split_at_mut(HEADER);
    key.decrypt_inout_detached(&nonce(h.counter), header, body.into(), &tag)
        .map_err(|_| Reject::Key)?;
    bytes.truncate(end);
    Ok(bytes)
}

/// Checks the receiver and link, and strips them to leave the frame.
fn unwrap(mut bytes: BytesMut, me: NodeId, link: u8) -> Result<Bytes, Reject> {
    let address = bytes.get(HEADER..HEADER + ADDRESS).ok_or(Reject::Frame)?;
    let to = NodeId(word32(&address[..4]));
    if (to != me && to != ALL) || address[4] != link {
        return Err(Reject::Misdirected);
    }
    bytes.advance(HEADER + ADDRESS);
    Ok(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Opens a copy of the datagram.
    fn open(
        keys: &Keyring,
        slot: &mut Option<Opener>,
        h: &Header,
        place: (NodeId, u8),
        bytes: &[u8],
    ) -> Result<Opened, Reject> {
        super::open(keys, slot, h, place, bytes.into())
    }

    fn ring_of(key: &[u8]) -> Keyring {
        Keyring::new("alpha", Some(key))
    }

    const HERE: (NodeId, u8) = (NodeId(2), 0);

    fn sealer(keys: &Keyring, incarnation: u64) -> Sealer {
        Sealer::new(keys, NodeId(1), Incarnation(incarnation), 9, Versions::new(9, 10))
    }

    fn sealed(keys: &Keyring, incarnation: u64, to: NodeId, frame: &[u8]) -> Vec<u8> {
        sealer(keys, incarnation).seal(keys, to, 0, &[frame]).to_vec()
    }

    #[test]
    fn round_trips_and_rejects_replays() {
        let keys = ring_of(&[7; 128]);
        let mut sealer = sealer(&keys, 5);
        let answer = sealer.seal(&keys, HERE.0, 0, &[b"answer"]);
        let mut slot = Some(Opener::new(&keys.peek(&answer).unwrap()));
        let first = sealer.seal(&keys, HERE.0, 0, &[b"hel", b"lo"]);
        let second = sealer.seal(&keys, ALL, 0, &[b"again"]);
        for (bytes, text) in [(&second, b"again"), (&first, b"hello")] {
            let h = keys.peek(bytes).unwrap();
            assert_eq!(h.sender, NodeId(1));
            let opened = open(&keys, &mut slot, &h, HERE, bytes).unwrap();
            assert!(opened.proven && opened.frame == text[..]);
            assert_eq!(open(&keys, &mut slot, &h, HERE, bytes).err(), Some(Reject::Replay));
        }
        let h = keys.peek(&answer).unwrap();
        assert_eq!(open(&keys, &mut slot, &h, HERE, &answer).err(), Some(Reject::Replay));
    }

    #[test]
    fn refuses_other_keys_and_altered_bytes() {
        let keys = ring_of(&[7; 128]);
        let bytes = sealed(&keys, 5, ALL, b"hello");
        let h = keys.peek(&bytes).unwrap();
        let other = ring_of(&[8; 128]);
        assert_eq!(open(&other, &mut None, &h, HERE, &bytes).err(), Some(Reject::Key));
        for at in 6..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            let Ok(h) = keys.peek(&bad) else { continue };
            assert_eq!(open(&keys, &mut None, &h, HERE, &bad).err(), Some(Reject::Key), "{at}");
        }
        for length in 0..bytes.len() {
            assert!(open(&keys, &mut None, &h, HERE, &bytes[..length]).is_err());
        }
        assert_eq!(Keyring::new("alpha", None).peek(&bytes).err(), Some(Reject::Mode));
        assert_eq!(Keyring::new("beta", Some(&[7; 128])).peek(&bytes).err(), Some(Reject::Cluster));
    }

    #[test]
    fn rejects_misdirected_datagrams() {
        for keys in [ring_of(&[7; 128]), Keyring::new("alpha", None)] {
            let bytes = sealed(&keys, 5, NodeId(2), b"token");
            let h = keys.peek(&bytes).unwrap();
            assert!(open(&keys, &mut None, &h, HERE, &bytes).is_ok());
            for elsewhere in [(NodeId(3), 0), (NodeId(2), 1)] {
                let result = open(&keys, &mut None, &h, elsewhere, &bytes);
                assert_eq!(result.err(), Some(Reject::Misdirected));
            }
        }
    }

    #[test]
    fn unknown_incarnation_opens_as_unproven() {
        let keys = ring_of(&[7; 128]);
        let known = keys.peek(&sealed(&keys, 5, ALL, b"answer")).unwrap();
        for incarnation in [4, 6] {
            let mut slot = Some(Opener::new(&known));
            let bytes = sealed(&keys, incarnation, ALL, b"hello");
            let h = keys.peek(&bytes).unwrap();
            assert!(!open(&keys, &mut slot, &h, HERE, &bytes).unwrap().proven);
            assert!(!open(&keys, &mut slot, &h, HERE, &bytes).unwrap().proven);
        }
        let mut far = sealed(&keys, 5, ALL, b"hello");
        far[17] = 0x7f;
        assert_eq!(keys.peek(&far).err(), Some(Reject::Malformed), "an impossible incarnation");
    }

    /// A virtual machine resumed from a memory snapshot repeats its counters.
    #[test]
    fn nonce_reuse_leaks_neither_plaintext_nor_key_stream() {
        let keys = ring_of(&[7; 128]);
        let one = sealed(&keys, 5, ALL, b"attack at dawn!!");
        let two = sealed(&keys, 5, ALL, b"attack at dusk!!");
        assert_eq!(one[..HEADER], two[..HEADER], "the same key and nonce");
        let same = one[HEADER..].iter().zip(&two[HEADER..]).filter(|(a, b)| a == b).count();
        assert!(same < 8, "{same} bytes are the same");
    }

    #[test]
    fn replay_window_covers_thousands_of_counters() {
        let mut window = Window::new();
        for counter in [1, 3, 2, 4000, 100, 9000] {
            assert!(window.is_fresh(counter), "{counter}");
            window.mark(counter);
            assert!(!window.is_fresh(counter), "{counter}");
        }
        assert!(!window.is_fresh(4), "too far behind to tell");
        assert!(window.is_fresh(8999));
    }
}
