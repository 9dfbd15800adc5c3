//! Tests a client of the Corosync libraries against a single-node cluster.

#![allow(clippy::unwrap_used)]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::time::Duration;

use membership_base::NodeId;
use membership_clients::{Clients, Order};
use membership_libraries as _;
use membership_transport::{Membership, Options, Transport};

#[repr(C)]
struct Name {
    length: u32,
    value: [u8; 128],
}

#[repr(C)]
struct Part(*const u8, usize);

#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq)]
struct Member([u32; 3]);

type Deliver = extern "C" fn(u64, *const Name, u32, u32, *const u8, usize);
type Changed = extern "C" fn(
    u64,
    *const Name,
    *const Member,
    usize,
    *const Member,
    usize,
    *const Member,
    usize,
);

#[repr(C)]
struct Callbacks(Deliver, Changed);

type Notify = extern "C" fn(u64, u32, u64, u32, *const u32);

unsafe extern "C" {
    fn cpg_initialize(handle: *mut u64, callbacks: *const Callbacks) -> u32;
    fn cpg_join(handle: u64, group: *const Name) -> u32;
    fn cpg_leave(handle: u64, group: *const Name) -> u32;
    fn cpg_mcast_joined(handle: u64, guarantee: u32, parts: *const Part, count: u32) -> u32;
    fn cpg_dispatch(handle: u64, flags: u32) -> u32;
    fn cpg_finalize(handle: u64) -> u32;
    fn quorum_initialize(handle: *mut u64, callbacks: *const Notify, kind: *mut u32) -> u32;
    fn quorum_trackstart(handle: u64, flags: u32) -> u32;
    fn quorum_dispatch(handle: u64, flags: u32) -> u32;
    fn quorum_getquorate(handle: u64, quorate: *mut c_int) -> u32;
    fn quorum_finalize(handle: u64) -> u32;
    fn cmap_initialize(handle: *mut u64) -> u32;
    fn cmap_get_string(handle: u64, key: *const c_char, text: *mut *mut c_char) -> u32;
    fn cmap_set_uint32(handle: u64, key: *const c_char, value: u32) -> u32;
    fn cmap_finalize(handle: u64) -> u32;
    fn votequorum_initialize(handle: *mut u64, callbacks: *const c_void) -> u32;
    fn votequorum_qdevice_register(handle: u64, name: *const c_char) -> u32;
    fn votequorum_finalize(handle: u64) -> u32;
    fn corosync_cfg_initialize(handle: *mut u64, callbacks: *const c_void) -> u32;
    fn corosync_cfg_try_shutdown(handle: u64, flags: u32) -> u32;
}

/// `CS_DISPATCH_ONE` and `CS_DISPATCH_ALL`.
const ONE: u32 = 1;
const ALL: u32 = 2;

static TOLD: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn notify_clients(text: String) {
    TOLD.lock().unwrap().push(text);
}

fn told() -> Vec<String> {
    std::mem::take(&mut *TOLD.lock().unwrap())
}

extern "C" fn deliver(_: u64, _: *const Name, node: u32, pid: u32, text: *const u8, size: usize) {
    assert_eq!((node, pid, text.addr() % 8), (1, std::process::id(), 0));
    // SAFETY: the library guarantees that `text` points to `size` bytes.
    let text = unsafe { std::slice::from_raw_parts(text, size) };
    notify_clients(match size {
        0..=100 => String::from_utf8_lossy(text).into_owned(),
        _ => format!("{size} bytes"),
    });
}

extern "C" fn changed(
    _: u64,
    _: *const Name,
    _: *const Member,
    count: usize,
    _: *const Member,
    left: usize,
    _: *const Member,
    joined: usize,
) {
    notify_clients(format!("{count} members: -{left} +{joined}"));
}

extern "C" fn notify(_: u64, quorate: u32, _: u64, count: u32, members: *const u32) {
    // SAFETY: there is one member.
    notify_clients(format!("quorate {quorate}: {count} with {}", unsafe { *members }));
}

/// Waits for one event that has a callback. A process that joins before the first ring has formed also
/// receives that ring. This client has no callback for it, but as in Corosync it still consumes one dispatch.
fn next_callback(handle: u64) -> Vec<String> {
    let dispatch = |_| {
        // SAFETY: the function takes no pointers.
        assert_eq!(unsafe { cpg_dispatch(handle, ONE) }, 1);
        told()
    };
    (0..2).map(dispatch).find(|calls| !calls.is_empty()).unwrap_or_default()
}

fn name(text: &str) -> Name {
    let mut value = [0; 128];
    value[..text.len()].copy_from_slice(text.as_bytes());
    Name { length: u32::try_from(text.len()).unwrap(), value }
}

#[test]
fn client_libraries_behave_like_corosync() {
    let directory = tempfile::tempdir().unwrap();
    let user = nix::unistd::getuid();
    let text = format!(
        "totem {{\ncluster_name: alone\ncrypto_cipher: none\ncrypto_hash: none\n}}\nnodelist {{\nnode {{\n\
         nodeid: 1\nring0_addr: 127.0.0.1\n}}\n}}\nquorum {{\nprovider: corosync_votequorum\n}}\n\
         uidgid {{\nuid: {user}\n}}\n"
    );
    let mut config = membership_conf::parse(&text).unwrap();
    config.totem.ports.insert(0, 25_405);
    let (ended, order) = channel();
    let orders = move |order| ended.send(matches!(order, Order::Shutdown)).unwrap();
    let file = directory.path().join("corosync.conf");
    let clients = Clients::start(NodeId(1), directory.path(), &file, &config, Box::new(orders));
    let clients = clients.unwrap();
    let mut options = Options::new(config, directory.path().join("ring"));
    options.local = Some("127.0.0.1".to_owned());
    let ring = Transport::start(options, clients.before(drop)).unwrap();
    clients.connect(ring.clone());
    // SAFETY: no other thread of this test reads or changes the environment.
    unsafe { std::env::set_var("SYSTOLE_RUN_DIR", directory.path()) };

    let (mut handle, callbacks, group) = (0, Callbacks(deliver, changed), name("test"));
    let big = vec![7; 1_000_000];
    // SAFETY: all pointers are valid, and the types are those of the headers.
    unsafe {
        assert_eq!(cpg_initialize(&raw mut handle, &raw const callbacks), 1);
        let sent = |text: &[u8]| {
            let part = Part(text.as_ptr(), text.len());
            cpg_mcast_joined(handle, 2, &raw const part, 1)
        };
        assert_eq!(sent(b"early"), 12, "CS_ERR_NOT_EXIST");
        assert_eq!(cpg_join(handle, &raw const group), 1);
        assert_eq!(cpg_join(handle, &raw const group), 14, "CS_ERR_EXIST");
        for text in [&b"one"[..], b"", &big, b"two"] {
            assert_eq!(sent(text), 1);
        }
        for expected in ["1 members: -0 +1", "one", "", "1000000 bytes", "two"] {
            assert_eq!(next_callback(handle), [expected]);
        }
        assert_eq!(cpg_leave(handle, &raw const group), 1);
        assert_eq!(sent(b"late"), 12);
        assert_eq!(next_callback(handle), ["0 members: -1 +0"]);
        assert_eq!(
            (cpg_dispatch(handle, ALL), cpg_finalize(handle), cpg_finalize(handle)),
            (1, 1, 9)
        );

        let (mut quorum, notify, mut quorate) = (0, notify as Notify, 0);
        assert_eq!(quorum_initialize(&raw mut quorum, &raw const notify, std::ptr::null_mut()), 1);
        assert_eq!(quorum_getquorate(quorum, &raw mut quorate), 1);
        assert_eq!(quorate, 1);
        assert_eq!((quorum_trackstart(quorum, 1), quorum_dispatch(quorum, ONE)), (1, 1));
        assert_eq!((told(), quorum_finalize(quorum)), (vec!["quorate 1: 1 with 1".to_owned()], 1));

        let (mut map, mut text) = (0, std::ptr::null_mut());
        assert_eq!(cmap_initialize(&raw mut map), 1);
        let key = c"totem.cluster_name".as_ptr();
        assert_eq!(cmap_get_string(map, key, &raw mut text), 1);
        assert_eq!(CStr::from_ptr(text), c"alone");
        libc::free(text.cast());
        let set = cmap_set_uint32(map, c"totem.token".as_ptr(), 1);
        assert_eq!((set, cmap_finalize(map)), (11, 1), "CS_ERR_ACCESS");

        let mut votes = 0;
        assert_eq!(votequorum_initialize(&raw mut votes, std::ptr::null()), 1);
        let register = votequorum_qdevice_register(votes, c"disk".as_ptr());
        assert_eq!(register, if user.is_root() { 19 } else { 11 }, "CS_ERR_NOT_SUPPORTED");
        assert_eq!(votequorum_finalize(votes), 1);

        let mut control = 0;
        assert_eq!(corosync_cfg_initialize(&raw mut control, std::ptr::null()), 1);
        let may = corosync_cfg_try_shutdown(control, 0);
        assert_eq!(may, if user.is_root() { 1 } else { 11 });
    }
    if user.is_root() {
        assert_eq!(order.recv_timeout(Duration::from_secs(10)), Ok(true));
    }
    ring.leave();
}
