//! What only a drill asks, because it shows whether two servers are the same to their clients.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::Limits;
use super::connection::{Connection, foreign};

/// The numbers of SSH's messages. Source: RFC 4253, section 12, and RFC 5656, section 7.1.
const KEXINIT: u8 = 20;
const KEX_ECDH_INIT: u8 = 30;
const KEX_ECDH_REPLY: u8 = 31;
const PACKET_BYTES_MAX: usize = 35_000;
const PACKETS_MAX: usize = 8;
/// Redis's answer to `INFO keyspace` has a line for each database.
const INFO_BYTES_MAX: u64 = 64 << 10;

fn connect(address: SocketAddr, limits: Limits) -> io::Result<BufReader<Connection>> {
    let stream = TcpStream::connect_timeout(&address, limits.connect)?;
    Ok(BufReader::new(Connection::new(stream, limits.answer)))
}

fn line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    reader.take(1024).read_line(&mut line)?;
    Ok(line.trim_end().to_owned())
}

/// Begins a key exchange, and leaves once the server has sent its public key.
pub(crate) fn ssh_host_key(address: SocketAddr, limits: Limits) -> io::Result<Vec<u8>> {
    const CIPHERS: &str = "aes128-ctr,aes256-ctr,aes128-gcm@openssh.com,aes256-gcm@openssh.com,chacha20-poly1305@openssh.com";
    const MACS: &str =
        "hmac-sha2-256,hmac-sha2-512,hmac-sha2-256-etm@openssh.com,hmac-sha2-512-etm@openssh.com";
    const EXCHANGES: &str = "curve25519-sha256,curve25519-sha256@libssh.org";
    const KEYS: &str = "ssh-ed25519,ecdsa-sha2-nistp256,rsa-sha2-512,rsa-sha2-256";

    let mut offer = [&[KEXINIT][..], &[0; 16]].concat();
    for list in [EXCHANGES, KEYS, CIPHERS, CIPHERS, MACS, MACS, "none", "none", "", ""] {
        offer.extend(string(list.as_bytes()));
    }
    offer.extend([0; 5]);
    // Any point will do, because the shared secret is never used.
    let share = [vec![KEX_ECDH_INIT], string(&[9; 32])].concat();

    let mut server = connect(address, limits)?;
    server.get_mut().write_all(b"SSH-2.0-systole_check\r\n")?;
    line(&mut server)?;
    server.get_mut().write_all(&[packet(&offer), packet(&share)].concat())?;

    for _ in 0..PACKETS_MAX {
        if let [_padding, KEX_ECDH_REPLY, rest @ ..] = &read_string(&mut server)?[..] {
            return read_string(&mut &*rest);
        }
    }
    Err(foreign("SSH"))
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}

/// With its length and the length of its padding, a packet fills blocks of eight bytes.
fn packet(payload: &[u8]) -> Vec<u8> {
    let padding = 4 + (8 - (payload.len() + 9) % 8) % 8;
    string(&[&[padding as u8], payload, &vec![0; padding]].concat())
}

fn read_string(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > PACKET_BYTES_MAX {
        return Err(foreign("SSH"));
    }

    let mut bytes = vec![0; length];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// The number of keys that a Redis server keeps for good: none for a cache. `None` if it needs a login.
pub(crate) fn redis_keys(address: SocketAddr, limits: Limits) -> io::Result<Option<u64>> {
    let mut server = connect(address, limits)?;
    server.get_mut().write_all(b"CONFIG GET save\r\nINFO persistence keyspace\r\nQUIT\r\n")?;
    let mut answers = String::new();
    server.take(INFO_BYTES_MAX).read_to_string(&mut answers)?;
    Ok(lasting_keys(&answers))
}

fn lasting_keys(answers: &str) -> Option<u64> {
    let (_, databases) = answers.split_once("# Keyspace")?;
    if answers.contains("save\r\n$0\r\n") && answers.contains("aof_enabled:0") {
        return Some(0);
    }

    let sum = |name: &str| -> u64 {
        let numbers =
            databases.split([':', ',', '\r']).filter_map(|field| field.strip_prefix(name));
        numbers.filter_map(|number| number.parse::<u64>().ok()).fold(0, u64::saturating_add)
    };
    Some(sum("keys=").saturating_sub(sum("expires=")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_expire_or_are_never_saved_do_not_count() {
        let answers = |save: &str| {
            format!(
                "*2\r\n$4\r\nsave\r\n${}\r\n{save}\r\n$99\r\naof_enabled:0\r\n\r\n# Keyspace\r\n\
                 db0:keys=7,expires=2,avg_ttl=0\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n\r\n+OK\r\n",
                save.len()
            )
        };
        assert_eq!(lasting_keys(&answers("3600 1")), Some(6));
        assert_eq!(lasting_keys(&answers("")), Some(0));
        assert_eq!(lasting_keys("-NOAUTH Authentication required.\r\n"), None);
    }
}
