//! Servers that answer a first message without a login. A refusal for lack of one is an answer too.

use std::io::{self, Write};

use cib_model::server_check::{Protocol, Reply};

use super::connection::{Connection, foreign};

/// `GSSENCRequest`. Unlike after `SSLRequest`, the server logs nothing if the client then leaves.
const POSTGRESQL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x30];
/// `CONNECT` of MQTT 3.1.1, with a clean session and without a client id.
const MQTT_CONNECT: &[u8] = b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x0a\x00\x00";
const MQTT_DISCONNECT: &[u8] = b"\xe0\x00";
const MQTT_UNAVAILABLE: u8 = 3;

pub(super) fn ask(connection: &mut Connection, protocol: Protocol) -> io::Result<Reply> {
    let mut exchange =
        |message: &[u8]| connection.write_all(message).and_then(|()| connection.receive());

    let error = match protocol {
        Protocol::Redis => match &exchange(b"PING\r\n")?[..] {
            [b'+', ..] | [b'-', b'N', b'O', ..] => None,
            [b'-', rest @ ..] => {
                let word = rest.split(|byte| !byte.is_ascii_uppercase()).next().unwrap_or_default();
                Some(format!("the error {}", String::from_utf8_lossy(word)))
            }
            _ => return Err(foreign("that of Redis")),
        },
        Protocol::Memcached => exchange(b"version\r\n").map(|_| None)?,
        Protocol::Postgresql => match exchange(&POSTGRESQL_REQUEST)?[..] {
            [b'G' | b'N' | b'E', ..] => None,
            _ => return Err(foreign("that of PostgreSQL")),
        },
        Protocol::Mqtt => match exchange(MQTT_CONNECT)?[..] {
            [0x20, _, _, MQTT_UNAVAILABLE, ..] => Some("it is unavailable".to_owned()),
            [0x20, ..] => {
                let _ = connection.write_all(MQTT_DISCONNECT);
                None
            }
            _ => return Err(foreign("MQTT")),
        },
        _ => match exchange(&smb_negotiate())?[..] {
            [_, _, _, _, _, b'S', b'M', b'B', ..] => None,
            _ => return Err(foreign("SMB")),
        },
    };
    Ok(Reply { error, ..Reply::good(protocol) })
}

/// Source: MS-SMB2, sections 2.1, 2.2.1.2 and 2.2.3.
fn smb_negotiate() -> Vec<u8> {
    const DIALECTS: [u16; 4] = [0x0202, 0x0210, 0x0300, 0x0302];

    let mut header = [0; 64];
    header[..6].copy_from_slice(b"\xfeSMB\x40\x00");

    // Its size, the number of dialects, and that signing is enabled.
    let mut body = vec![0; 36];
    body[..6].copy_from_slice(&[36, 0, DIALECTS.len() as u8, 0, 1, 0]);
    body.extend(DIALECTS.iter().flat_map(|dialect| dialect.to_le_bytes()));

    let length = (header.len() + body.len()) as u32;
    [&length.to_be_bytes()[..], &header, &body].concat()
}
