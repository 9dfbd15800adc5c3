//! Message options, as TLV: 16-bit type, 16-bit length, value. All numbers are big-endian.

/// Option types. The protocol keeps these numbers stable.
pub(crate) mod kind {
    pub(crate) const SEQUENCE: u16 = 0;
    pub(crate) const CLUSTER: u16 = 1;
    pub(crate) const TLS: u16 = 2;
    pub(crate) const CERTIFICATE_REQUIRED: u16 = 3;
    pub(crate) const SUPPORTED_MESSAGES: u16 = 4;
    pub(crate) const SUPPORTED_OPTIONS: u16 = 5;
    pub(crate) const ERROR: u16 = 6;
    pub(crate) const REQUEST_MAX: u16 = 7;
    pub(crate) const REPLY_MAX: u16 = 8;
    pub(crate) const NODE_ID: u16 = 9;
    pub(crate) const SUPPORTED_ALGORITHMS: u16 = 10;
    pub(crate) const ALGORITHM: u16 = 11;
    pub(crate) const HEARTBEAT: u16 = 12;
    pub(crate) const RING: u16 = 13;
    pub(crate) const CONFIG_VERSION: u16 = 14;
    pub(crate) const NODE_STATE: u16 = 16;
    pub(crate) const NODE_INFO: u16 = 17;
    pub(crate) const LIST: u16 = 18;
    pub(crate) const VOTE: u16 = 19;
    pub(crate) const QUORATE: u16 = 20;
    pub(crate) const TIE_BREAKER: u16 = 21;
    pub(crate) const HEURISTICS: u16 = 22;
    pub(crate) const KEEP_ACTIVE: u16 = 23;
    /// Exclusive upper bound of the option types.
    pub(crate) const END: u16 = 24;
    /// Systole's own options, with numbers far from Corosync's. Other witnesses ignore them.
    pub(crate) const POWERED_OFF: u16 = 0x5301;
    pub(crate) const WAS_LAST: u16 = 0x5302;
}

/// Writes options one after the other.
#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    /// Truncates values that exceed the protocol limit, which only happens with a cluster name over 64 KiB.
    pub(crate) fn bytes(&mut self, kind: u16, value: &[u8]) -> &mut Writer {
        let length = u16::try_from(value.len()).unwrap_or(u16::MAX);
        self.0.extend(kind.to_be_bytes());
        self.0.extend(length.to_be_bytes());
        self.0.extend(&value[..usize::from(length)]);
        self
    }

    pub(crate) fn byte(&mut self, kind: u16, value: u8) -> &mut Writer {
        self.bytes(kind, &[value])
    }

    pub(crate) fn short(&mut self, kind: u16, value: u16) -> &mut Writer {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn long(&mut self, kind: u16, value: u32) -> &mut Writer {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn shorts(&mut self, kind: u16, values: impl IntoIterator<Item = u16>) {
        let value: Vec<u8> = values.into_iter().flat_map(u16::to_be_bytes).collect();
        self.bytes(kind, &value);
    }
}

/// The options of a message, in order.
pub(crate) struct Options<'a>(Vec<(u16, &'a [u8])>);

impl<'a> Options<'a> {
    /// Returns `None` if a length is invalid.
    pub(crate) fn read(mut rest: &'a [u8]) -> Option<Options<'a>> {
        let mut all = Vec::new();
        while !rest.is_empty() {
            let (kind, after) = rest.split_first_chunk()?;
            let (length, after) = after.split_first_chunk()?;
            let (value, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
            all.push((u16::from_be_bytes(*kind), value));
            rest = after;
        }
        Some(Options(all))
    }

    /// All values of one type.
    pub(crate) fn all(&self, kind: u16) -> impl Iterator<Item = &'a [u8]> + '_ {
        self.0.iter().filter(move |(k, _)| *k == kind).map(|(_, value)| *value)
    }

    /// The last value of a type; a later option overrides an earlier one.
    pub(crate) fn get(&self, kind: u16) -> Option<&'a [u8]> {
        self.all(kind).last()
    }

    /// Returns `Some(None)` if the value has the wrong length.
    pub(crate) fn array<const N: usize>(&self, kind: u16) -> Option<Option<[u8; N]>> {
        self.get(kind).map(|value| value.try_into().ok())
    }

    pub(crate) fn shorts(&self, kind: u16) -> Option<Option<Vec<u16>>> {
        let value = self.get(kind)?;
        let (pairs, rest) = value.as_chunks();
        Some(rest.is_empty().then(|| pairs.iter().map(|p| u16::from_be_bytes(*p)).collect()))
    }
}
