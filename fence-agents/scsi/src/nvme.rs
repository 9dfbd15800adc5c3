//! Encoding of NVMe reservation commands ("Reservation Register", "Acquire" and "Report" in the NVMe Command
//! Set Specification).
//!
//! A namespace identifies hosts by host identifier, not by path, and has one key per host. It therefore
//! treats hosts with the same identifier as one.

use crate::request::{Key, Kind, Reply, Request, Reservation};

/// SCSI reservation type codes in the order of the NVMe codes, which start at 1.
const KINDS: [u8; 6] = [1, 3, 5, 6, 7, 8];

/// Maps an NVMe reservation type to SCSI; 0 if unknown.
fn kind(number: u8) -> Kind {
    let at = usize::from(number).checked_sub(1);
    Kind(at.and_then(|at| KINDS.get(at)).copied().unwrap_or(0))
}

/// Maps a SCSI reservation type to NVMe; 0 if unknown.
fn number(kind: Kind) -> u32 {
    (1..).zip(KINDS).find(|(_, scsi)| *scsi == kind.0).map_or(0, |(number, _)| number)
}

/// A command to a namespace.
pub(crate) struct Command {
    pub(crate) opcode: u8,
    pub(crate) words_10_and_11: [u32; 2],
    /// The data to send, or the buffer for the response.
    pub(crate) data: Vec<u8>,
}

const REGISTER: u8 = 0x0d;
const REPORT: u8 = 0x0e;
const ACQUIRE: u8 = 0x11;

/// Enough for 127 controllers.
const REPORT_BYTES: u16 = 8192;

/// The command for a request. A report is `is_extended` if it has host identifiers of 128 bits.
pub(crate) fn encode(request: &Request, is_extended: bool) -> Command {
    let change = |opcode, word_10, own: u64, other: u64| Command {
        opcode,
        words_10_and_11: [word_10, 0],
        data: [own.to_le_bytes(), other.to_le_bytes()].concat(),
    };
    match *request {
        Request::ReadKeys | Request::ReadReservation | Request::ReadPersistence => Command {
            opcode: REPORT,
            words_10_and_11: [u32::from(REPORT_BYTES) / 4 - 1, is_extended.into()],
            data: vec![0; REPORT_BYTES.into()],
        },
        Request::Register { key, former, persistent } => {
            let action = if former.is_some() { 2 } else { 0 };
            // Without `persistent`, the disk's current setting is kept.
            let persistence = if persistent { 3 << 30 } else { 0 };
            change(REGISTER, persistence | action, former.map_or(0, |former| former.0), key.0)
        }
        Request::Renew { own, stays, .. } => {
            change(REGISTER, if stays { 2 } else { 1 }, own.0, own.0)
        }
        Request::Reserve { own } => change(ACQUIRE, number(Kind::REGISTRANTS_WRITE) << 8, own.0, 0),
        Request::Preempt { own, victim, kind, abort } => {
            let action = if abort { 2 } else { 1 };
            change(ACQUIRE, number(kind) << 8 | action, own.0, victim.0)
        }
    }
}

/// Interprets a command's status and report as the reply to a request.
pub(crate) fn reply(status: u16, report: &[u8], to: &Request) -> Reply {
    const INVALID_OPCODE: u16 = 1;
    const INVALID_FIELD: u16 = 2;
    const CONFLICT: u16 = 0x83;
    match (status, to) {
        (0, Request::ReadKeys | Request::ReadReservation) => answer(report, to),
        // A registration keeps the current setting anyway.
        (_, Request::ReadPersistence) => Reply::Unsupported,
        (0, _) => Reply::Done,
        (CONFLICT, Request::Register { .. }) => Reply::OtherKey,
        (CONFLICT, _) => Reply::Conflict,
        (INVALID_FIELD, Request::Register { persistent: true, .. }) => Reply::Failed(
            "the disk may not support persisting registrations across a power loss: try without aptpl".to_owned(),
        ),
        (INVALID_OPCODE | INVALID_FIELD, _) => Reply::Unsupported,
        _ => Reply::Failed(format!("NVMe status {status:#x}")),
    }
}

/// Field offsets in a report.
struct Layout {
    header: usize,
    entry: usize,
    key: usize,
}

/// With host identifiers of 64 bits.
const SHORT: Layout = Layout { header: 24, entry: 24, key: 16 };
/// With host identifiers of 128 bits.
const EXTENDED: Layout = Layout { header: 64, entry: 64, key: 8 };

/// Detects a report's layout. Old controllers always use the short one, regardless of the request.
fn layout(report: &[u8]) -> &'static Layout {
    // This offset holds the first key in a short report and is unused in an extended one.
    let first = SHORT.header + SHORT.key;
    match report.get(first..first + 8) {
        Some(key) if key != [0; 8] => &SHORT,
        _ => &EXTENDED,
    }
}

/// Extracts the keys or the reservation from a report.
fn answer(report: &[u8], to: &Request) -> Reply {
    let Some((kind, registrants)) = read(report, layout(report)) else { return Reply::Damaged };
    if *to == Request::ReadKeys {
        return Reply::Keys(registrants.into_iter().map(|(key, _)| key).collect());
    }
    let holder = registrants.iter().find(|(_, holds)| *holds).map_or(0, |(key, _)| key.0);
    // With types 7 and 8, all registrants hold the reservation.
    let holder = if kind.0 < 7 { holder } else { 0 };
    Reply::Reservation((report[TYPE] != 0).then_some(Reservation { holder, kind }))
}

const TYPE: usize = 4;

/// The reservation type, and each registered key with whether it holds the reservation. A host appears once
/// per controller. Returns `None` if the report is incomplete.
fn read(report: &[u8], layout: &Layout) -> Option<(Kind, Vec<(Key, bool)>)> {
    let count = usize::from(u16::from_le_bytes(report.get(5..7)?.try_into().ok()?));
    let entries = report.get(layout.header..)?.chunks_exact(layout.entry).take(count);
    let registrants = entries.map(|entry| {
        let key = u64::from_le_bytes(entry[layout.key..layout.key + 8].try_into().ok()?);
        Some((Key(key), entry[2] & 1 == 1))
    });
    let registrants: Vec<(Key, bool)> = registrants.collect::<Option<_>>()?;
    (registrants.len() == count).then(|| (kind(report[TYPE]), registrants))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 has two controllers, and node 2 holds the reservation.
    fn report(is_extended: bool) -> Vec<u8> {
        let mut report = vec![9, 0, 0, 0, 3, 3, 0, 0, 0, 1];
        report.resize(if is_extended { 64 } else { 24 }, 0);
        for (controller, holds, host) in [(1, 0, 1_u8), (2, 0, 1), (3, 1, 2)] {
            let key = 0xddec_0000 + u64::from(host);
            report.extend([controller, 0, holds, 0, 0, 0, 0, 0]);
            if is_extended {
                report.extend(key.to_le_bytes());
                report.extend([host; 16]);
                report.extend([0; 32]);
            } else {
                report.extend([host; 8]);
                report.extend(key.to_le_bytes());
            }
        }
        report
    }

    #[test]
    fn parses_keys_and_holder_in_both_report_formats() {
        let [first, second] = [0xddec_0001, 0xddec_0002].map(Key);
        let held = Reservation { holder: second.0, kind: Kind::REGISTRANTS_WRITE };
        for is_extended in [false, true] {
            let mut report = report(is_extended);
            let ask = |report: &[u8], to| reply(0, report, &to);
            // The rest of the buffer.
            report.resize(4096, 0);
            let keys = ask(&report, Request::ReadKeys);
            assert_eq!(keys, Reply::Keys(vec![first, first, second]));
            let reservation = ask(&report, Request::ReadReservation);
            assert_eq!(reservation, Reply::Reservation(Some(held)));
            report[TYPE] = 5;
            let all = Reservation { holder: 0, kind: Kind(7) };
            assert_eq!(ask(&report, Request::ReadReservation), Reply::Reservation(Some(all)));
            report[TYPE] = 0;
            assert_eq!(ask(&report, Request::ReadReservation), Reply::Reservation(None));
            assert_eq!(ask(&[0; 64], Request::ReadKeys), Reply::Keys(Vec::new()));
        }
    }

    #[test]
    fn rejects_truncated_report() {
        for is_extended in [false, true] {
            let report = report(is_extended);
            for length in 0..report.len() {
                let reply = reply(0, &report[..length], &Request::ReadKeys);
                assert_eq!(reply, Reply::Damaged, "{length}");
            }
        }
    }

    #[test]
    fn maps_reservation_types_to_scsi() {
        assert_eq!(number(Kind::REGISTRANTS_WRITE), 3);
        for scsi in KINDS {
            let number = u8::try_from(number(Kind(scsi))).unwrap();
            assert_eq!(kind(number), Kind(scsi));
        }
        assert!(!kind(0).admits_registrants_only() && !kind(7).admits_registrants_only());
    }
}
