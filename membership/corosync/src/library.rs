//! Bindings to Corosync's C libraries, loaded on first connection.
//!
//! Everything here is single-threaded: callbacks run only during dispatch and append their events to a
//! thread-local list.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::os::fd::RawFd;

use membership_base::NodeId;

use membership_synchrony::{Input, Process, Ring};

type Handle = u64;

const OK: c_int = 1;
const TRY_AGAIN: c_int = 6;
const DISPATCH_ALL: c_int = 2;
const AGREED: c_int = 2;
const MODEL_V1: c_int = 1;
const INITIAL_RING: c_uint = 1;
const TRACK_CURRENT_AND_CHANGES: c_uint = 1 | 2;
/// `CMAP_TRACK_ADD`, `CMAP_TRACK_MODIFY` and `CMAP_TRACK_DELETE`.
const TRACK_VALUE: c_int = 4 | 2 | 1;
/// 1 while Corosync is reloading its configuration.
const RELOADING: &CStr = c"config.reload_in_progress";
/// `CMAP_TRACK_ADD` and `CMAP_TRACK_MODIFY`.
const TRACK_SET: c_int = 4 | 2;
/// An operator sets this key to 1 to cancel `wait_for_all`; Corosync resets it immediately.
const UNBLOCK: &CStr = c"quorum.cancel_wait_for_all";
const NAME_MAX: usize = 128;
/// `CPG_ITERATION_ALL`.
const ALL_GROUPS: c_int = 3;

/// `struct cpg_name`.
#[repr(C)]
struct Name {
    length: u32,
    value: [u8; NAME_MAX],
}

/// `struct cpg_iteration_description_t`.
#[repr(C)]
struct Membership {
    group: Name,
    node: u32,
    pid: u32,
}

/// `struct cpg_address`.
#[repr(C)]
struct Address {
    node: u32,
    pid: u32,
    reason: u32,
}

/// `struct cpg_ring_id` and `struct quorum_ring_id`.
#[repr(C)]
#[derive(Clone, Copy)]
struct RingId {
    node: u32,
    seq: u64,
}

impl From<RingId> for Ring {
    fn from(id: RingId) -> Ring {
        Ring { node: id.node, seq: id.seq }
    }
}

type Deliver = unsafe extern "C" fn(Handle, *const Name, u32, u32, *mut c_void, usize);
type Change = unsafe extern "C" fn(
    Handle,
    *const Name,
    *const Address,
    usize,
    *const Address,
    usize,
    *const Address,
    usize,
);
type RingChange = unsafe extern "C" fn(Handle, RingId, u32, *const u32);
type Quorate = unsafe extern "C" fn(Handle, u32, RingId, u32, *const u32);
type Nodes =
    unsafe extern "C" fn(Handle, RingId, u32, *const u32, u32, *const u32, u32, *const u32);
/// `cmap_notify_fn_t`; the last two structures are the new and old value.
type Notify = unsafe extern "C" fn(Handle, Handle, i32, *const c_char, Value, Value, *mut c_void);

/// `struct cmap_notify_value`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Value {
    kind: c_int,
    len: usize,
    data: *const c_void,
}

/// `cpg_model_v1_data_t`.
#[repr(C)]
struct GroupModel {
    model: c_int,
    deliver: Deliver,
    change: Change,
    ring: RingChange,
    flags: c_uint,
}

/// `quorum_model_v1_data_t`.
#[repr(C)]
struct QuorumModel {
    model: c_int,
    quorate: Quorate,
    nodes: Nodes,
}

/// Declares functions with the types of the C headers, and looks them up by their names.
macro_rules! functions {
    ($kind:ident, $file:literal, $($name:ident: $type:ty,)*) => {
        struct $kind { $($name: $type,)* }

        impl $kind {
            fn load() -> Result<$kind, String> {
                let file: &CStr = $file;
                // SAFETY: the name is a C string. The library has no requirements on when it is loaded.
                let library = unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW) };
                if library.is_null() {
                    return Err(format!(
                        "{} cannot be loaded: install Corosync's libraries (on Debian libcfg7, \
                         libcmap4, libcpg4, libquorum5 and libvotequorum8)",
                        file.to_string_lossy()
                    ));
                }
                $(
                    let name = concat!(stringify!($name), "\0");
                    // SAFETY: the library is open, and the name ends with a NUL.
                    let $name = unsafe { libc::dlsym(library, name.as_ptr().cast()) };
                    if $name.is_null() {
                        return Err(format!(
                            "{} has no symbol {}: Corosync 3.1.1 or later is required",
                            file.to_string_lossy(),
                            stringify!($name)
                        ));
                    }
                )*
                // SAFETY: these are the functions with those names in Corosync's headers, whose types they
                // have here. The library is never closed.
                Ok(unsafe { $kind { $($name: std::mem::transmute::<*mut c_void, $type>($name),)* } })
            }
        }
    };
}

// These use the macro.
mod inquiry;
mod veto;

pub(crate) use inquiry::Inquiry;
pub(crate) use veto::Veto;

functions! {
    Cpg, c"libcpg.so.4",
    cpg_model_initialize:
        unsafe extern "C" fn(*mut Handle, c_int, *const GroupModel, *mut c_void) -> c_int,
    cpg_finalize: unsafe extern "C" fn(Handle) -> c_int,
    cpg_fd_get: unsafe extern "C" fn(Handle, *mut c_int) -> c_int,
    cpg_dispatch: unsafe extern "C" fn(Handle, c_int) -> c_int,
    cpg_join: unsafe extern "C" fn(Handle, *const Name) -> c_int,
    cpg_leave: unsafe extern "C" fn(Handle, *const Name) -> c_int,
    cpg_local_get: unsafe extern "C" fn(Handle, *mut c_uint) -> c_int,
    cpg_mcast_joined: unsafe extern "C" fn(Handle, c_int, *const libc::iovec, c_uint) -> c_int,
    cpg_iteration_initialize: unsafe extern "C" fn(Handle, c_int, *const Name, *mut Handle) -> c_int,
    cpg_iteration_next: unsafe extern "C" fn(Handle, *mut Membership) -> c_int,
    cpg_iteration_finalize: unsafe extern "C" fn(Handle) -> c_int,
}

functions! {
    Quorum, c"libquorum.so.5",
    quorum_model_initialize: unsafe extern "C" fn(
        *mut Handle, c_int, *const QuorumModel, *mut u32, *mut c_void,
    ) -> c_int,
    quorum_fd_get: unsafe extern "C" fn(Handle, *mut c_int) -> c_int,
    quorum_dispatch: unsafe extern "C" fn(Handle, c_int) -> c_int,
    quorum_trackstart: unsafe extern "C" fn(Handle, c_uint) -> c_int,
}

functions! {
    Cmap, c"libcmap.so.4",
    cmap_initialize: unsafe extern "C" fn(*mut Handle) -> c_int,
    cmap_fd_get: unsafe extern "C" fn(Handle, *mut c_int) -> c_int,
    cmap_dispatch: unsafe extern "C" fn(Handle, c_int) -> c_int,
    cmap_set_uint8: unsafe extern "C" fn(Handle, *const c_char, u8) -> c_int,
    cmap_track_add: unsafe extern "C" fn(
        Handle, *const c_char, i32, Notify, *mut c_void, *mut Handle,
    ) -> c_int,
}

thread_local! {
    static REPORTED: RefCell<Vec<Input>> = const { RefCell::new(Vec::new()) };
}

fn report(input: Input) {
    REPORTED.with_borrow_mut(|reported| reported.push(input));
}

/// Builds a slice from a C array.
///
/// # Safety
/// Unless `count` is 0, `first` must point to `count` valid elements.
unsafe fn list<'a, T>(first: *const T, count: usize) -> &'a [T] {
    if first.is_null() || count == 0 {
        return &[];
    }
    // SAFETY: guaranteed by the caller.
    unsafe { std::slice::from_raw_parts(first, count) }
}

unsafe extern "C" fn delivered(
    _: Handle,
    _: *const Name,
    node: u32,
    pid: u32,
    bytes: *mut c_void,
    len: usize,
) {
    let from = Process { node: NodeId(node), pid };
    // SAFETY: libcpg passes a message of this length.
    let bytes = unsafe { list(bytes.cast::<u8>(), len) }.to_vec();
    report(Input::Message { from, bytes });
}

unsafe extern "C" fn changed(
    _: Handle,
    _: *const Name,
    members: *const Address,
    member_count: usize,
    left: *const Address,
    left_count: usize,
    _: *const Address,
    _: usize,
) {
    let process = |a: &Address| Process { node: NodeId(a.node), pid: a.pid };
    // SAFETY: libcpg passes lists of these lengths.
    let (members, left) = unsafe { (list(members, member_count), list(left, left_count)) };
    report(Input::Members {
        members: members.iter().map(process).collect::<BTreeSet<_>>(),
        left: left.iter().map(process).collect(),
    });
}

unsafe extern "C" fn ring_changed(_: Handle, ring: RingId, count: u32, nodes: *const u32) {
    // SAFETY: libcpg passes a list of this length.
    let nodes = unsafe { list(nodes, count as usize) };
    report(Input::Ring(ring.into(), nodes.iter().copied().map(NodeId).collect()));
}

unsafe extern "C" fn quorum_changed(_: Handle, quorate: u32, ring: RingId, _: u32, _: *const u32) {
    report(Input::Quorum { ring: ring.into(), quorate: quorate != 0 });
}

unsafe extern "C" fn nodes_changed(
    _: Handle,
    _: RingId,
    _: u32,
    _: *const u32,
    _: u32,
    _: *const u32,
    _: u32,
    _: *const u32,
) {
}

unsafe extern "C" fn reloading(
    _: Handle,
    _: Handle,
    _: i32,
    _: *const c_char,
    new: Value,
    _: Value,
    _: *mut c_void,
) {
    // SAFETY: libcmap passes a value of this length.
    let value = unsafe { list(new.data.cast::<u8>(), new.len) };
    if value.iter().all(|byte| *byte == 0) {
        report(Input::Reloaded);
    }
}

unsafe extern "C" fn unblocked(
    _: Handle,
    _: Handle,
    _: i32,
    _: *const c_char,
    new: Value,
    _: Value,
    _: *mut c_void,
) {
    // SAFETY: libcmap passes a value of this length.
    let value = unsafe { list(new.data.cast::<u8>(), new.len) };
    if value.iter().any(|byte| *byte != 0) {
        report(Input::Unblocked);
    }
}

/// A connection to the local Corosync, and through it to a process group.
pub(crate) struct Connection {
    cpg: Cpg,
    quorum: Quorum,
    cmap: Cmap,
    handles: [Handle; 3],
    fds: [RawFd; 3],
    group: Name,
}

/// Why a message was not sent.
pub(crate) enum SendError {
    /// Corosync's send queue is full.
    Busy,
    Failed(String),
}

fn check(what: &str, code: c_int) -> Result<(), String> {
    if code == OK {
        return Ok(());
    }
    Err(format!("Corosync refused {what} (error {code}); check that it is running on this host"))
}

impl Connection {
    /// Connects to Corosync. No events are reported before [`Connection::join`].
    pub(crate) fn open(group: &str) -> Result<Connection, String> {
        let (cpg, quorum, cmap) = (Cpg::load()?, Quorum::load()?, Cmap::load()?);
        let model = GroupModel {
            model: MODEL_V1,
            deliver: delivered,
            change: changed,
            ring: ring_changed,
            flags: INITIAL_RING,
        };
        let mut handles = [0; 3];
        let mut fds = [-1; 3];
        let none = std::ptr::null_mut();
        // SAFETY: the calls follow the headers, and all arguments outlive them.
        unsafe {
            let code =
                (cpg.cpg_model_initialize)(&raw mut handles[0], MODEL_V1, &raw const model, none);
            check("a connection to its process group service", code)?;
            check("a descriptor", (cpg.cpg_fd_get)(handles[0], &raw mut fds[0]))?;
            let model =
                QuorumModel { model: MODEL_V1, quorate: quorum_changed, nodes: nodes_changed };
            let mut kind = 0;
            let code = (quorum.quorum_model_initialize)(
                &raw mut handles[1],
                MODEL_V1,
                &raw const model,
                &raw mut kind,
                none,
            );
            check("a connection to its quorum service", code)?;
            if kind == 0 {
                return Err(
                    "Corosync has no quorum provider: add 'provider: corosync_votequorum' to the quorum \
                     section of corosync.conf on all nodes, and restart Corosync"
                        .to_owned(),
                );
            }
            check("a descriptor", (quorum.quorum_fd_get)(handles[1], &raw mut fds[1]))?;
            check("a connection to its cmap service", (cmap.cmap_initialize)(&raw mut handles[2]))?;
            check("a descriptor", (cmap.cmap_fd_get)(handles[2], &raw mut fds[2]))?;
        }
        let mut name = Name { length: 0, value: [0; NAME_MAX] };
        let length = group.len().min(NAME_MAX - 1);
        name.value[..length].copy_from_slice(&group.as_bytes()[..length]);
        name.length = u32::try_from(length).unwrap_or(0);
        Ok(Connection { cpg, quorum, cmap, handles, fds, group: name })
    }

    /// The local process's identity in the group.
    pub(crate) fn me(&self) -> Result<Process, String> {
        let mut node = 0;
        // SAFETY: the handle is open.
        check("the request for the local node id", unsafe {
            (self.cpg.cpg_local_get)(self.handles[0], &raw mut node)
        })?;
        Ok(Process { node: NodeId(node), pid: std::process::id() })
    }

    /// The nodes on which a process is in another group.
    pub(crate) fn nodes_in(&self, group: &[u8]) -> Result<BTreeSet<NodeId>, String> {
        let mut nodes = BTreeSet::new();
        let mut iteration = 0;
        let mut entry =
            Membership { group: Name { length: 0, value: [0; NAME_MAX] }, node: 0, pid: 0 };

        // SAFETY: the handles are open, and the entry has the layout of the header.
        unsafe {
            let all = std::ptr::null();
            let code = (self.cpg.cpg_iteration_initialize)(
                self.handles[0],
                ALL_GROUPS,
                all,
                &raw mut iteration,
            );
            check("the list of process groups", code)?;
            while (self.cpg.cpg_iteration_next)(iteration, &raw mut entry) == OK {
                if entry.group.value.get(..entry.group.length as usize) == Some(group) {
                    nodes.insert(NodeId(entry.node));
                }
            }
            (self.cpg.cpg_iteration_finalize)(iteration);
        }
        Ok(nodes)
    }

    /// Joins the group. Returns `Ok(false)` if the caller must retry.
    pub(crate) fn join(&self) -> Result<bool, String> {
        let mut track = 0;
        // SAFETY: the handles are open, and the names outlive the calls.
        unsafe {
            let joined = (self.cpg.cpg_join)(self.handles[0], &raw const self.group);
            if joined == TRY_AGAIN {
                return Ok(false);
            }
            check("the request to join this daemon's process group", joined)?;
            let code = (self.quorum.quorum_trackstart)(self.handles[1], TRACK_CURRENT_AND_CHANGES);
            check("the subscription to quorum changes", code)?;
            let keys: [(&CStr, c_int, Notify); 2] =
                [(RELOADING, TRACK_VALUE, reloading), (UNBLOCK, TRACK_SET, unblocked)];
            for (key, events, notify) in keys {
                let code = (self.cmap.cmap_track_add)(
                    self.handles[2],
                    key.as_ptr(),
                    events,
                    notify,
                    std::ptr::null_mut(),
                    &raw mut track,
                );
                check("the subscription to configuration changes", code)?;
            }
        }
        Ok(true)
    }

    /// Cancels Corosync's `wait_for_all`. Any cancellation is reported as [`Input::Unblocked`].
    pub(crate) fn unblock(&self) -> Result<(), String> {
        // SAFETY: the handle is open, and the name is a constant.
        check("the request to cancel wait_for_all", unsafe {
            (self.cmap.cmap_set_uint8)(self.handles[2], UNBLOCK.as_ptr(), 1)
        })
    }

    /// The file descriptors to poll.
    pub(crate) fn fds(&self) -> [RawFd; 3] {
        self.fds
    }

    /// Runs pending callbacks and returns their events.
    pub(crate) fn dispatch(&self) -> Result<Vec<Input>, String> {
        // SAFETY: the handles are open.
        let codes = unsafe {
            [
                (self.cpg.cpg_dispatch)(self.handles[0], DISPATCH_ALL),
                (self.quorum.quorum_dispatch)(self.handles[1], DISPATCH_ALL),
                (self.cmap.cmap_dispatch)(self.handles[2], DISPATCH_ALL),
            ]
        };
        let ended = codes.iter().find(|code| ![OK, TRY_AGAIN].contains(*code));
        match ended {
            Some(code) => Err(format!("the connection to Corosync was lost (error {code})")),
            None => Ok(REPORTED.take()),
        }
    }

    /// Sends a message to the group.
    pub(crate) fn send(&self, bytes: &[u8]) -> Result<(), SendError> {
        let part = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        // SAFETY: the handle is open. libcpg only reads the bytes, which outlive the call.
        match unsafe { (self.cpg.cpg_mcast_joined)(self.handles[0], AGREED, &raw const part, 1) } {
            OK => Ok(()),
            TRY_AGAIN => Err(SendError::Busy),
            code => Err(SendError::Failed(format!("Corosync rejected a message (error {code})"))),
        }
    }

    /// Leaves the group.
    pub(crate) fn leave(&self) {
        // SAFETY: the handle is open and not used afterwards. The result is irrelevant if Corosync has
        // exited.
        unsafe {
            (self.cpg.cpg_leave)(self.handles[0], &raw const self.group);
            (self.cpg.cpg_finalize)(self.handles[0]);
        }
    }
}
