//! Servers that speak first. Each gets the goodbye after which it holds nothing against its client.

use std::io::{self, Read, Write};
use std::time::Duration;

use cib_model::server_check::{Protocol, Reply};

use super::connection::Connection;

/// For a server's reaction to the goodbye, which is not needed.
const GOODBYE_TIME: Duration = Duration::from_millis(500);

/// The first byte of a packet of MariaDB and MySQL. Source: "Connection Phase" in their protocol's documentation.
const MYSQL_GREETING: u8 = 10;
const MYSQL_OK: u8 = 0;
const MYSQL_ERROR: u8 = 0xff;

pub(super) fn read(connection: &mut Connection, protocol: Protocol) -> io::Result<Reply> {
    let greeting = connection.receive()?;
    connection.end_within(GOODBYE_TIME);
    Ok(Reply { content: greeting.clone(), ..take_leave(connection, protocol, &greeting)? })
}

fn take_leave(
    connection: &mut Connection,
    protocol: Protocol,
    greeting: &[u8],
) -> io::Result<Reply> {
    // A packet has a length of three bytes, and a sequence number.
    let goodbye: &[u8] = match greeting[..] {
        [_, _, 0, 0, MYSQL_ERROR, low, high, ..] => {
            let error = format!("the server's error {}", u16::from_le_bytes([low, high]));
            return Ok(Reply::bad(protocol, error));
        }
        [_, _, 0, 0, MYSQL_GREETING, ..] => {
            let is_local = connection.stream().local_addr()?.ip().is_loopback();
            if protocol != Protocol::Mysql || !is_local {
                let _ = finish_mysql_handshake(connection);
            }
            return Ok(Reply::good(protocol));
        }
        [b'4' | b'5', b'0'..=b'9', b'0'..=b'9', b' ' | b'-', ..] => {
            let error = format!("status {}", String::from_utf8_lossy(&greeting[..3]));
            return Ok(Reply::bad(protocol, error));
        }
        _ if greeting.starts_with(b"* BYE") || greeting.starts_with(b"-ERR") => {
            return Ok(Reply::bad(protocol, "it turns its clients away"));
        }
        _ if greeting.starts_with(b"220 ") || greeting.starts_with(b"+OK") => b"QUIT\r\n",
        _ if greeting.starts_with(b"* OK") => b"1 LOGOUT\r\n",
        // sshd logs an error for a client that leaves before it has named itself.
        _ if greeting.starts_with(b"SSH-") => b"SSH-2.0-systole_check\r\n",
        _ => return Ok(Reply::good(protocol)),
    };

    let _ = connection.write_all(goodbye).and_then(|()| connection.receive());
    Ok(Reply::good(protocol))
}

/// The server blocks a host after 100 handshakes that were broken off, but does not count a refused login.
fn finish_mysql_handshake(connection: &mut Connection) -> io::Result<()> {
    /// `CLIENT_LONG_PASSWORD`, `CLIENT_PROTOCOL_41`, `CLIENT_SECURE_CONNECTION` and `CLIENT_PLUGIN_AUTH`.
    const CAPABILITIES: u32 = 0x0008_8201;
    const PACKET_MAX: u32 = 1 << 24;
    const UTF8: u8 = 33;
    const COM_QUIT: u8 = 1;
    /// The server may ask for another method, and that for further data.
    const ROUNDS_MAX: usize = 4;

    let mut response = [CAPABILITIES.to_le_bytes(), PACKET_MAX.to_le_bytes()].concat();
    response.push(UTF8);
    response.extend([0; 23]);
    response.extend(b"systole-check\0\0mysql_native_password\0");
    send_packet(connection, 1, &response)?;

    for _ in 0..ROUNDS_MAX {
        let mut header = [0; 4];
        connection.read_exact(&mut header)?;
        let mut payload = vec![0; usize::from(u16::from_le_bytes([header[0], header[1]]))];
        connection.read_exact(&mut payload)?;

        match payload.first() {
            Some(&MYSQL_ERROR) | None => break,
            Some(&MYSQL_OK) => return send_packet(connection, 0, &[COM_QUIT]),
            Some(_) => send_packet(connection, header[3].wrapping_add(1), &[])?,
        }
    }
    Ok(())
}

fn send_packet(connection: &mut Connection, sequence: u8, payload: &[u8]) -> io::Result<()> {
    let length = u8::try_from(payload.len()).map_err(io::Error::other)?;
    connection.write_all(&[&[length, 0, 0, sequence], payload].concat())
}
