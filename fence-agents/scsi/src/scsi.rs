//! Encoding of PERSISTENT RESERVE IN and OUT.

use crate::request::{Key, Kind, Reply, Request, Reservation};

/// Maximum response size requested: 1023 keys.
pub(crate) const RESPONSE_BYTES_MAX: u16 = 8192;
const HEADER_BYTES: usize = 8;
const PARAMETER_BYTES: u8 = 24;

const RESERVE_IN: u8 = 0x5e;
const RESERVE_OUT: u8 = 0x5f;

/// The command descriptor block and its parameter data.
pub(crate) fn encode(request: &Request) -> ([u8; 10], Vec<u8>) {
    let inward = |service: u8| {
        let [high, low] = RESPONSE_BYTES_MAX.to_be_bytes();
        ([RESERVE_IN, service, 0, 0, 0, 0, 0, high, low, 0], Vec::new())
    };
    let outward = |service: u8, kind: Kind, own: u64, other: u64, flags: u8| {
        let mut data = own.to_be_bytes().to_vec();
        data.extend(other.to_be_bytes());
        data.extend([0, 0, 0, 0, flags, 0, 0, 0]);
        ([RESERVE_OUT, service, kind.0, 0, 0, 0, 0, 0, PARAMETER_BYTES, 0], data)
    };
    match *request {
        Request::ReadKeys => inward(0),
        Request::ReadReservation => inward(1),
        Request::ReadPersistence => inward(2),
        Request::Renew { own, stays, persistent } => {
            outward(0, Kind(0), own.0, if stays { own.0 } else { 0 }, u8::from(persistent))
        }
        Request::Register { key, persistent, .. } => {
            outward(6, Kind(0), 0, key.0, u8::from(persistent))
        }
        Request::Reserve { own } => outward(1, Kind::REGISTRANTS_WRITE, own.0, 0, 0),
        Request::Preempt { own, victim, kind, abort } => {
            outward(if abort { 5 } else { 4 }, kind, own.0, victim.0, 0)
        }
    }
}

/// A disk's raw response.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Response {
    /// The SCSI status.
    pub status: u8,
    /// Details of a failure.
    pub sense: Vec<u8>,
    pub data: Vec<u8>,
}

const GOOD: u8 = 0;
const CHECK_CONDITION: u8 = 2;
const BUSY: u8 = 8;
const RESERVATION_CONFLICT: u8 = 0x18;
const TASK_SET_FULL: u8 = 0x28;

const NOT_READY: u8 = 2;
const ILLEGAL_REQUEST: u8 = 5;
const UNIT_ATTENTION: u8 = 6;

impl Response {
    /// Interprets the response as the reply to this request.
    pub fn reply(&self, to: &Request) -> Reply {
        match self.status {
            GOOD => match to {
                Request::ReadKeys => self.keys().map_or(Reply::Damaged, Reply::Keys),
                Request::ReadReservation => {
                    self.reservation().map_or(Reply::Damaged, Reply::Reservation)
                }
                // PTPL_C and PTPL_A of REPORT CAPABILITIES (SPC-4 §6.15.4).
                Request::ReadPersistence => match self.data[..] {
                    [_, _, capable, active, ..] => Reply::Persistence {
                        is_supported: capable & 1 == 1,
                        is_active: active & 1 == 1,
                    },
                    _ => Reply::Damaged,
                },
                _ => Reply::Done,
            },
            BUSY | TASK_SET_FULL => Reply::Busy,
            RESERVATION_CONFLICT => Reply::Conflict,
            CHECK_CONDITION => match self.sense_codes() {
                (UNIT_ATTENTION, ..) => Reply::News,
                // The disk is becoming ready, or the port is changing its ALUA state.
                (NOT_READY, 4, 0x01 | 0x0a) => Reply::Busy,
                (NOT_READY, code, qualifier) => Reply::Unavailable(format!(
                    "the disk is not ready (additional sense {code:#04x}/{qualifier:#04x})"
                )),
                (ILLEGAL_REQUEST, ..) => Reply::Unsupported,
                (key, code, qualifier) => Reply::Failed(format!(
                    "sense key {key:#x}, additional sense {code:#04x}/{qualifier:#04x}"
                )),
            },
            other => Reply::Failed(format!("SCSI status {other:#x}")),
        }
    }

    /// Sense key, additional sense code and its qualifier, in either format (SPC-4 §4.5).
    fn sense_codes(&self) -> (u8, u8, u8) {
        let at = |index: usize| self.sense.get(index).copied().unwrap_or(0);
        match at(0) & 0x7f {
            0x72 | 0x73 => (at(1) & 0xf, at(2), at(3)),
            _ => (at(2) & 0xf, at(12), at(13)),
        }
    }

    /// The response without its header; `None` if it is incomplete.
    fn body(&self) -> Option<&[u8]> {
        let length = self.data.get(4..HEADER_BYTES)?;
        let length = u32::from_be_bytes(length.try_into().ok()?);
        self.data.get(HEADER_BYTES..)?.get(..usize::try_from(length).ok()?)
    }

    /// The response to [`Request::ReadKeys`].
    fn keys(&self) -> Option<Vec<Key>> {
        let (keys, rest) = self.body()?.as_chunks::<8>();
        rest.is_empty().then(|| keys.iter().map(|key| Key(u64::from_be_bytes(*key))).collect())
    }

    /// The response to [`Request::ReadReservation`].
    fn reservation(&self) -> Option<Option<Reservation>> {
        let body = self.body()?;
        if body.is_empty() {
            return Some(None);
        }
        let holder = u64::from_be_bytes(body.get(..8)?.try_into().ok()?);
        Some(Some(Reservation { holder, kind: Kind(body.get(13)? & 0xf) }))
    }
}

#[cfg(test)]
mod tests;
