//! Sends a message by disk, and waits until it has taken effect.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::disk::{Disk, Error};
use crate::each::on_each;
use crate::layout::{Mail, Message};
use crate::watcher::is_delivered;

/// Timeout for writing a message to a majority of the disks.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval for the receipt.
const RECEIPT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a vanished message is rewritten. A concurrent writer that clears or replaces an earlier message
/// can overwrite it unknowingly.
const CONTESTED_FOR: Duration = Duration::from_millis(1250);

/// How a message has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The message takes effect immediately.
    Written,
    /// `msgwait` has passed, so the target must be down.
    Waited,
    /// The target read the message and confirmed a deadline for going down.
    Confirmed,
}

/// Why a message was not delivered.
#[derive(Debug, thiserror::Error)]
#[error("the message was written to {written} of {disks} disks, which is not a majority: {}", .reasons.join("; "))]
pub struct Failure {
    /// Number of disks that have the message.
    pub written: usize,
    /// Total number of disks.
    pub disks: usize,
    /// The error for each of the other disks.
    pub reasons: Vec<String>,
}

enum Report {
    /// The message is on this disk, which has this `msgwait`.
    Written(usize, Duration),
    /// The message was overwritten on this disk.
    Gone(usize),
    /// The target will be down within this time.
    Ends(Duration),
    Failed(usize, String),
}

/// Writes a message to the slot of `to` on all disks. Returns once a majority has it, or for a fatal message,
/// once the host is down.
///
/// # Errors
/// If the message could not be written to a majority of the disks.
pub fn send(
    disks: &[PathBuf],
    to: &str,
    message: Message,
    from: &str,
) -> Result<Delivery, Failure> {
    let mut ticket = [0; 8];
    // Ignore errors: the ticket only has to differ from old receipts, which are overwritten anyway.
    let _ = getrandom::fill(&mut ticket);
    let ticket = if message.is_fatal() { u64::from_be_bytes(ticket) | 1 } else { 0 };
    let mail = Mail { message, from: from.to_owned(), ticket, ends_within_ms: 0 };
    let (reports, reported) = channel();
    for (disk, path) in disks.iter().enumerate() {
        let (path, to, mail, reports) =
            (path.clone(), to.to_owned(), mail.clone(), reports.clone());
        // A hung disk blocks only its own thread.
        let work = move || {
            let report = |report| _ = reports.send(report);
            if let Err(error) = deliver(disk, &path, &to, &mail, report) {
                report(Report::Failed(disk, format!("{}: {error}", path.display())));
            }
        };
        let started = common_fs::shortage::try_thread(Some("sbd-send"), work);
        drop(started);
    }
    drop(reports);
    let mut written = BTreeSet::new();
    let result = wait(&reported, disks.len(), message, &mut written);
    if result.is_err() && message.is_fatal() {
        // Withdraw the message, or the target might find it much later and self-fence needlessly.
        let written: Vec<_> = written.into_iter().map(|disk| disks[disk].clone()).collect();
        let to = to.to_owned();
        on_each(&written, move |path| retract(path, &to, ticket));
    }
    result
}

fn retract(path: &Path, to: &str, ticket: u64) -> Result<(), Error> {
    let mut disk = Disk::open(path)?;
    let slot = disk.find(to)?;
    if disk.mail(slot)?.ticket == ticket { disk.put(slot, &Mail::default()) } else { Ok(()) }
}

/// Writes to one disk and polls for the receipt until the sender stops waiting.
fn deliver(
    number: usize,
    path: &Path,
    to: &str,
    mail: &Mail,
    report: impl Fn(Report),
) -> Result<(), Error> {
    let mut disk = Disk::open(path)?;
    let slot = disk.find(to)?;
    let msgwait = disk.header().timeouts.msgwait();
    disk.put(slot, mail)?;
    if !mail.message.is_fatal() {
        // The target clears the message, and may already have done so.
        report(Report::Written(number, msgwait));
        return Ok(());
    }
    let began = Instant::now();
    let mut until = None::<Instant>;
    while until.is_none_or(|until| Instant::now() < until) {
        let found = disk.mail(slot)?;
        if found.ticket == mail.ticket
            && (found.ends_within_ms > 0 || found.message == Message::Clear)
        {
            report(Report::Ends(Duration::from_millis(found.ends_within_ms.into())));
            return Ok(());
        }
        if found.message.is_fatal() {
            // Another node's message has the same effect.
            if until.is_none() {
                until = Some(Instant::now() + msgwait);
                report(Report::Written(number, msgwait));
            }
        } else if began.elapsed() < CONTESTED_FOR {
            until = None;
            report(Report::Gone(number));
            disk.put(slot, mail)?;
        } else {
            return Err(Error::NotWritten);
        }
        sleep(RECEIPT_POLL_INTERVAL);
    }
    Ok(())
}

/// Waits for the message to take effect. `written` lists the disks that have it.
fn wait(
    reported: &Receiver<Report>,
    disks: usize,
    message: Message,
    written: &mut BTreeSet<usize>,
) -> Result<Delivery, Failure> {
    let give_up = Instant::now() + WRITE_TIMEOUT;
    let (mut msgwait, mut reasons) = (Duration::ZERO, Vec::new());
    // When the message takes effect, and how that is known.
    let mut done: Option<(Instant, Delivery)> = None;
    loop {
        let until = done.map_or(give_up, |(at, _)| at);
        let left = until.saturating_duration_since(Instant::now());
        match reported.recv_timeout(left) {
            Ok(Report::Written(disk, wait)) => {
                written.insert(disk);
                msgwait = msgwait.max(wait);
                if is_delivered(written.len(), disks) && done.is_none() {
                    if !message.is_fatal() {
                        return Ok(Delivery::Written);
                    }
                    done = Some((Instant::now() + msgwait, Delivery::Waited));
                }
            }
            Ok(Report::Gone(disk)) => {
                written.remove(&disk);
                if !is_delivered(written.len(), disks) {
                    done = done.filter(|(_, delivery)| *delivery == Delivery::Confirmed);
                }
            }
            Ok(Report::Ends(within)) => {
                let at = Instant::now() + within;
                if done.is_none_or(|(known, _)| at < known) {
                    done = Some((at, Delivery::Confirmed));
                }
            }
            Ok(Report::Failed(disk, reason)) => {
                written.remove(&disk);
                reasons.push(reason);
            }
            // All threads have exited, or the deadline has passed.
            Err(_) => match done {
                Some((at, delivery)) => {
                    sleep(at.saturating_duration_since(Instant::now()));
                    return Ok(delivery);
                }
                None => {
                    let written = written.len();
                    let silent = disks.saturating_sub(written + reasons.len());
                    if silent > 0 {
                        reasons.push(format!("{silent} did not respond in time"));
                    }
                    return Err(Failure { written, disks, reasons });
                }
            },
        }
    }
}
