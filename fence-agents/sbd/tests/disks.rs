//! Disks, the sender and the fence agent, on files in place of block devices.

#![allow(clippy::disallowed_methods, reason = "scratch files")]
#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::fs::File;
use std::path::{Path, PathBuf};
use std::thread::{self, sleep};
use std::time::Duration;

use fence_agents_sbd::{Delivery, Disk, Error, Mail, Message, Timeouts, run, send};
use tempfile::TempDir;

const TIMES: Timeouts = Timeouts { watchdog_s: 5, allocate_s: 0, loop_s: 1, msgwait_s: 1 };

/// A directory with initialized disks on which `node1` has a slot.
fn disks(count: usize) -> (TempDir, Vec<PathBuf>) {
    let directory = tempfile::tempdir().unwrap();
    let paths: Vec<PathBuf> = (0..count).map(|n| directory.path().join(n.to_string())).collect();
    for path in &paths {
        File::create(path).unwrap().set_len(1 << 20).unwrap();
        assert_eq!(Disk::create(path, TIMES).unwrap().claim("node1").unwrap(), 0);
    }
    (directory, paths)
}

fn message(path: &Path) -> Mail {
    Disk::open(path).unwrap().mail(0).unwrap()
}

#[test]
fn slot_lookup_is_case_insensitive() {
    let (_directory, paths) = disks(1);
    let mut disk = Disk::open(&paths[0]).unwrap();
    assert_eq!(disk.header().timeouts, TIMES);
    assert_eq!((disk.claim("node2").unwrap(), disk.claim("NODE1").unwrap()), (1, 0));
    assert!(matches!(disk.find("node3"), Err(Error::NoSlot(_))));
    for number in 3..=255 {
        disk.claim(&format!("node{number}")).unwrap();
    }
    assert!(matches!(disk.claim("one-more"), Err(Error::Full)));
}

#[test]
fn a_node_notices_that_its_disk_is_initialized_again() {
    let (_directory, paths) = disks(1);
    let mut disk = Disk::open(&paths[0]).unwrap();
    assert_eq!(disk.check(0, "node1").unwrap(), Mail::default());
    assert!(matches!(disk.check(0, "node2"), Err(Error::Changed)));
    Disk::create(&paths[0], TIMES).unwrap().claim("node1").unwrap();
    assert!(matches!(disk.check(0, "node1"), Err(Error::Changed)));
}

#[test]
fn a_message_needs_a_majority_of_the_disks() {
    let (directory, mut paths) = disks(3);
    paths[2] = directory.path().join("missing");
    assert_eq!(send(&paths, "node1", Message::Reset, "node2").unwrap(), Delivery::Waited);
    assert_eq!(
        (message(&paths[0]).message, message(&paths[1]).from),
        (Message::Reset, "node2".into())
    );
    paths[1] = directory.path().join("missing-too");
    let failure = send(&paths, "node1", Message::Test, "node2").unwrap_err();
    assert_eq!((failure.written, failure.disks, failure.reasons.len()), (1, 3, 2), "{failure}");
    // A node that found the message later would self-fence needlessly.
    assert!(send(&paths, "node1", Message::Reset, "node2").is_err());
    assert_eq!(message(&paths[0]), Mail::default());
    // With two disks, a node continues if it can read either.
    assert!(send(&paths[..2], "node1", Message::Test, "node2").is_err());
}

#[test]
fn receipt_shortens_the_wait() {
    let (_directory, paths) = disks(1);
    Disk::create(&paths[0], Timeouts { msgwait_s: 100_000, ..TIMES })
        .unwrap()
        .claim("node1")
        .unwrap();
    let path = paths[0].clone();
    let node = thread::spawn(move || {
        let mut disk = Disk::open(&path).unwrap();
        let mail = loop {
            match disk.mail(0).unwrap() {
                mail if mail.message == Message::Off => break mail,
                _ => sleep(Duration::from_millis(10)),
            }
        };
        disk.put(0, &Mail { ends_within_ms: 10, ..mail }).unwrap();
    });
    assert_eq!(send(&paths, "node1", Message::Off, "node2").unwrap(), Delivery::Confirmed);
    node.join().unwrap();
}

#[test]
fn a_message_that_is_removed_by_mistake_is_written_again() {
    let (_directory, paths) = disks(1);
    let path = paths[0].clone();
    // Simulates a node that was about to clear an earlier message.
    let node = thread::spawn(move || {
        while message(&path).message != Message::Reset {
            sleep(Duration::from_millis(10));
        }
        Disk::open(&path).unwrap().put(0, &Mail::default()).unwrap();
    });
    assert_eq!(send(&paths, "node1", Message::Reset, "node2").unwrap(), Delivery::Waited);
    node.join().unwrap();
    assert_eq!(message(&paths[0]).message, Message::Reset);
}

#[test]
fn agent_fences_and_reports_status() {
    let (_directory, paths) = disks(2);
    let devices = format!("--devices={},{}", paths[0].display(), paths[1].display());
    let agent = |words: &[&str]| {
        let words = words.iter().map(|word| (*word).to_owned()).chain([devices.clone()]);
        run("fence_systole_sbd", &words.collect::<Vec<_>>())
    };
    assert_eq!(agent(&["-o", "status", "-n", "node1"]), 0);
    assert_eq!(agent(&["-o", "reboot", "--plug=node1"]), 0);
    assert_eq!(message(&paths[1]).message, Message::Reset);
    assert_eq!(agent(&["-ostatus", "-nnode1"]), 2);
    assert_eq!(agent(&["-o", "on", "--port", "node1"]), 0);
    assert_eq!(message(&paths[1]).message, Message::Clear);
    assert_eq!((agent(&["-o", "monitor"]), agent(&["-o", "list"])), (0, 0));
    // A flag does not consume the next argument.
    assert_eq!(agent(&["--verbose", "--action=status", "--plug=node1"]), 0);
    assert_eq!(agent(&["--help", "--plug=node1"]), 0);
    assert_eq!(message(&paths[1]).message, Message::Clear);
    assert_eq!(agent(&["--crashdump", "-ooff", "--nodename=other", "--port=node1"]), 0);
    assert_eq!(message(&paths[1]).message, Message::Crashdump);
    assert_eq!(agent(&["-o", "off", "-n", "node2"]), 1, "it has no slot");
    assert_eq!(run("fence_systole_sbd", &["-omonitor".to_owned()]), 1, "no disk is named");
}
