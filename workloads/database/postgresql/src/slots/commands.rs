//! Changes of a slot for which there is no SQL function, and which need a replication connection.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use crate::config::Config;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, literal};

const PROTOCOL_3: u32 = 3 << 16;
/// A WAL sender's messages have at most 128 KiB.
const MESSAGE_MAX: u32 = 1 << 20;
/// Bounds the WAL that is skipped while the stream ends.
const MESSAGES_MAX: usize = 10_000;

/// How long another process may hold a slot that is to be marked, as a call of `pg_logical_slot_get_changes` does.
pub(super) const MARK_TIME: Duration = Duration::from_secs(600);

fn connect(config: &Config) -> anyhow::Result<UnixStream> {
    let mut stream = UnixStream::connect(config.socket())?;
    stream.set_read_timeout(Some(QUERY_TIME))?;
    stream.set_write_timeout(Some(QUERY_TIME))?;

    // With a database, the login rule of the agent's other sessions applies.
    let user = &config.place.user.name;
    let login = format!(
        "user\0{user}\0database\0postgres\0replication\0database\0application_name\0systole\0\0"
    );
    send(&mut stream, b"", &[&PROTOCOL_3.to_be_bytes(), login.as_bytes()].concat())?;
    await_message(&mut stream, b'Z')?;
    Ok(stream)
}

/// Has the server copy a logical slot to its standbys. Returns whether a consumer was disconnected for that.
///
/// The command waits until the slot is free, and a streaming consumer never frees it. The consumer continues from its
/// confirmed position when it reconnects, as after any switchover.
pub(super) fn mark_for_failover(config: &Config, slot: &str) -> anyhow::Result<bool> {
    let mut stream = connect(config)?;
    send(
        &mut stream,
        b"Q",
        format!("ALTER_REPLICATION_SLOT \"{slot}\" (FAILOVER true)\0").as_bytes(),
    )?;

    let disconnect = format!(
        "select pg_terminate_backend(pid) from pg_replication_slots join pg_stat_replication on pid = active_pid
         where slot_name = {} and not failover and state in ('catchup', 'streaming')",
        literal(slot)
    );
    let sql = Connection::open(config, QUERY_TIME)?;
    let has_disconnected = !sql.query(&disconnect, QUERY_TIME)?.is_empty();
    sql.close();

    stream.set_read_timeout(Some(MARK_TIME))?;
    await_message(&mut stream, b'Z')?;
    send(&mut stream, b"X", b"")?;
    Ok(has_disconnected)
}

/// Clears the hot standby feedback that a physical slot has kept from its last consumer.
///
/// A slot that is dropped and created again no longer retains its WAL. So the agent connects as the slot's consumer,
/// sends empty feedback, and confirms no position. `start` is any offset from which the server can stream, best its latest.
pub(super) fn release(config: &Config, slot: &str, start: u64) -> anyhow::Result<()> {
    let mut stream = connect(config)?;

    let start = format!("{:X}/{:X}", start >> 32, start & 0xffff_ffff);
    send(
        &mut stream,
        b"Q",
        format!("START_REPLICATION SLOT \"{slot}\" PHYSICAL {start}\0").as_bytes(),
    )?;
    await_message(&mut stream, b'W')?;

    // The time, and two transaction IDs with their epochs. Zero stands for none.
    send(&mut stream, b"d", &[&b"h"[..], &[0; 24]].concat())?;
    send(&mut stream, b"c", b"")?;
    await_message(&mut stream, b'Z')?;
    send(&mut stream, b"X", b"")
}

fn send(stream: &mut UnixStream, tag: &[u8], body: &[u8]) -> anyhow::Result<()> {
    let length = u32::try_from(body.len() + 4)?;
    Ok(stream.write_all(&[tag, &length.to_be_bytes(), body].concat())?)
}

/// Skips messages up to one with this tag.
fn await_message(stream: &mut UnixStream, wanted: u8) -> anyhow::Result<()> {
    for _ in 0..MESSAGES_MAX {
        let mut header = [0; 5];
        stream.read_exact(&mut header).context("the server does not answer")?;
        let [tag, length @ ..] = header;
        let length = u32::from_be_bytes(length);
        ensure!((4..=MESSAGE_MAX).contains(&length), "the server has sent an invalid message");

        let mut body = vec![0; length as usize - 4];
        stream.read_exact(&mut body)?;
        if tag == wanted {
            return Ok(());
        }
        if tag == b'E' {
            let text = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"M"));
            bail!("{}", String::from_utf8_lossy(text.unwrap_or_default()));
        }
    }
    bail!("the server does not end its stream")
}
