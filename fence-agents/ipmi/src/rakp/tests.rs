use super::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn open_session_byte_for_byte() {
    let request = OpenRequest {
        tag: 1,
        privilege: 4,
        console_session: 0xa0a1_a2a3,
        algorithms: CipherSuite::Suite17.algorithms(),
    };
    let bytes = request.to_bytes();
    assert_eq!(hex(&bytes), "01040000a3a2a1a0000000080300000001000008040000000200000801000000");
    assert_eq!(OpenRequest::parse(&bytes), Some(request));
    for length in 0..bytes.len() {
        assert_eq!(OpenRequest::parse(&bytes[..length]), None);
    }
}

#[test]
fn messages_round_trip() {
    let open = OpenResponse {
        tag: 3,
        status: 0,
        privilege: 4,
        console_session: 5,
        chosen: Some((6, [1, 1, 1])),
    };
    assert_eq!(OpenResponse::parse(&open.to_bytes()), Some(open));
    let rakp1 = Rakp1 {
        tag: 1,
        bmc_session: 2,
        console_random: [3; 16],
        role: 0x14,
        user: b"ADMIN".to_vec(),
    };
    assert_eq!(Rakp1::parse(&rakp1.to_bytes()), Some(rakp1.clone()));
    let mut claims_more = rakp1.to_bytes();
    claims_more[27] = 200;
    assert_eq!(Rakp1::parse(&claims_more), None);
    let rakp2 = Rakp2 {
        tag: 1,
        status: 0,
        console_session: 2,
        proof: Some(([1; 16], [2; 16], vec![3; 20])),
    };
    assert_eq!(Rakp2::parse(&rakp2.to_bytes()), Some(rakp2));
    let rakp3 = Rakp34 { tag: 1, status: 0, session: 2, code: vec![4; 20] };
    assert_eq!(Rakp34::parse(&rakp3.to_bytes()), Some(rakp3));
    // A refusal cut short after its status, as some BMCs send it.
    assert_eq!(Rakp2::parse(&[1, 0x0d]).map(|message| message.status), Some(0x0d));
    assert_eq!(OpenResponse::parse(&[1, 0x11]).map(|message| message.status), Some(0x11));
}

/// One log-in with fixed numbers. The expected codes were computed from the formulas of the
/// specification with another implementation of the hashes (Python's hmac module).
#[test]
fn codes_match_an_independent_calculation() {
    let password = Secret::new("secret");
    let none = Secret::new([]);
    let exchange = |suite| Exchange {
        suite,
        password: &password,
        bmc_key: &none,
        console_session: 0xa4a3_a2a1,
        bmc_session: 0xb4b3_b2b1,
        console_random: [0x11; 16],
        bmc_random: [0x22; 16],
        bmc_guid: [0x33; 16],
        role: 0x14,
        user: b"ADMIN",
    };
    let sha1 = exchange(CipherSuite::Suite3);
    assert_eq!(hex(&sha1.code2()), "f741a72bd3a27b7a03db5722cbb9f5898508e91a");
    assert_eq!(hex(&sha1.code3()), "c1701d9a8e2bf1c0cb2056c7ec5824db17d8dc51");
    assert_eq!(hex(&sha1.code4()), "a394cd0e17f84d8b303120f6");
    assert_eq!(hex(&sha1.session_keys().sign(b"x")), "53c977a3b042d025ec62ea3f");
    let sha256 = exchange(CipherSuite::Suite17);
    assert_eq!(
        hex(&sha256.code2()),
        "2c18421474dcce1b0f38ab48254aab502a3927311eec7f2d4117c986dcd14ac9"
    );
    assert_eq!(
        hex(&sha256.code3()),
        "9febf25882dd68222e303b1afc15d2c5ed95010c4c620c9feaf316f99e0fec5f"
    );
    assert_eq!(hex(&sha256.code4()), "15aa4305fddff69eb3c6646c34afe5a7");
    assert_eq!(hex(&sha256.session_keys().sign(b"x")), "1ed9d0644ca05620d19ca79a423fcc44");
}
