use super::*;

fn reply(data: &[u8]) -> Response {
    Response { data: data.to_vec(), ..Response::default() }
}

/// SPC-4 tables 191 to 193 and 207.
#[test]
fn command_encoding_matches_spc4() {
    let (command, data) = encode(&Request::ReadReservation);
    assert_eq!((command, data.len()), ([0x5e, 1, 0, 0, 0, 0, 0, 0x20, 0, 0], 0));
    let (own, victim) = (Key(0x0102_0304_0506_0708), Key(0xddec_0001));
    let (command, data) = encode(&Request::Preempt { own, victim, kind: Kind(7), abort: true });
    assert_eq!(command, [0x5f, 5, 7, 0, 0, 0, 0, 0, 24, 0]);
    assert_eq!(data[..16], [1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 0, 0, 0xdd, 0xec, 0, 1]);
    assert_eq!(data.len(), 24);
    let (command, data) =
        encode(&Request::Register { key: victim, former: None, persistent: true });
    assert_eq!((command[1], data[20]), (6, 1));
    assert_eq!(data[..16], [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xdd, 0xec, 0, 1]);
}

#[test]
fn responses_are_read_as_far_as_they_are_complete() {
    let keys = [0, 0, 0, 9, 0, 0, 0, 16, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 99];
    assert_eq!(reply(&keys).keys().unwrap(), [Key(1), Key(2)]);
    assert_eq!(reply(&keys[..20]).keys(), None);
    assert_eq!(reply(&[0; 8]).keys().unwrap(), []);
    assert_eq!(reply(&[0; 8]).reservation().unwrap(), None);
    let mut held = vec![0, 0, 0, 9, 0, 0, 0, 16];
    held.extend([0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0x05, 0, 0]);
    let expected = Reservation { holder: 1, kind: Kind::REGISTRANTS_WRITE };
    assert_eq!(reply(&held).reservation().unwrap(), Some(expected));
    assert_eq!(reply(&held[..23]).reservation(), None);
}

#[test]
fn parses_both_sense_formats() {
    let outcome = |sense: &[u8]| {
        Response { status: CHECK_CONDITION, sense: sense.to_vec(), data: Vec::new() }
            .reply(&Request::ReadKeys)
    };
    assert_eq!(outcome(&[0x70, 0, 6, 0, 0, 0, 0, 10, 0, 0, 0, 0, 0x2a, 3]), Reply::News);
    assert_eq!(outcome(&[0x72, 6, 0x2a, 5]), Reply::News);
    assert_eq!(outcome(&[0x72, 5, 0x20, 0]), Reply::Unsupported);
    assert!(matches!(outcome(&[]), Reply::Failed(_)));
}

#[test]
fn keys_are_hexadecimal() {
    assert_eq!(Key::parse("ddec0001\n"), Some(Key(0xddec_0001)));
    assert_eq!(Key::parse("0xABC"), Some(Key(0xabc)));
    for text in ["", "0", "0000", "+1", "0x", "xyz", "12345678901234567"] {
        assert_eq!(Key::parse(text), None, "{text}");
    }
    assert_eq!(Key(0xabc).to_string(), "0xabc");
}
