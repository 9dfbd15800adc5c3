//! `libvotequorum`: votes.

use std::ffi::{c_char, c_int, c_uint};
use std::sync::atomic::{AtomicU64, Ordering};

use membership_api::{CS, DeviceCall, Event, Library, Request, Response};

use crate::calls::{Error, guard};
use crate::channel::Channel;
use crate::events::Item;
use crate::handles::Handles;
use crate::memory::{In, OpaquePtr, Out, Text};
use crate::quorum::{RingId, track};

/// `VOTEQUORUM_QDEVICE_MAX_NAME_LEN`.
const NAME: usize = 255;
/// `VOTEQUORUM_NODESTATE_MEMBER` and `_DEAD`.
const STATES: (u32, u32) = (1, 2);
/// `VOTEQUORUM_INFO_QDEVICE_CAST_VOTE`.
const CAST_VOTE: u32 = 256;
/// The quorum device's reported name, as used by `corosync-qdevice`.
const DEVICE: &str = "Qdevice";

/// `struct votequorum_info`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Info {
    node: c_uint,
    state: c_uint,
    votes: c_uint,
    expected: c_uint,
    highest_expected: c_uint,
    total: c_uint,
    quorum: c_uint,
    flags: c_uint,
    device_votes: c_uint,
    device_name: [c_char; NAME],
}

/// `votequorum_node_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Node {
    id: u32,
    state: u32,
}

type NotifyQuorum = extern "C" fn(u64, u64, u32, u32, *mut Node);
type NotifyExpected = extern "C" fn(u64, u64, u32);
type NotifyNodes = extern "C" fn(u64, u64, RingId, u32, *mut u32);

/// `votequorum_callbacks_t`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct Callbacks {
    quorum: Option<NotifyQuorum>,
    expected: Option<NotifyExpected>,
    nodes: Option<NotifyNodes>,
}

/// `votequorum_model_v1_data_t`, without the last callback, which reports a quorum device's extra information.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ModelV1 {
    model: u32,
    callbacks: Callbacks,
}

struct Votes {
    channel: Channel,
    callbacks: Callbacks,
    /// The callback context passed to `votequorum_trackstart`.
    context: AtomicU64,
}

static ALL: Handles<Votes> = Handles::new();

fn open(handle: &Out<u64>, callbacks: Callbacks) -> Result<(), Error> {
    if handle.is_null() {
        return Err(CS::InvalidParam.into());
    }
    let channel = Channel::open(Library::Votequorum, OpaquePtr(std::ptr::null_mut()))?;
    handle.put(ALL.add(Votes { channel, callbacks, context: AtomicU64::new(0) }))
}

/// See votequorum_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_initialize(handle: Out<u64>, callbacks: In<Callbacks>) -> u32 {
    guard(|| open(&handle, callbacks.get().unwrap_or_default()))
}

/// Like `votequorum_initialize`. As in Corosync, the model number is not checked.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_model_initialize(handle: Out<u64>, model: In<ModelV1>) -> u32 {
    guard(|| open(&handle, model.get().map(|model| model.callbacks).unwrap_or_default()))
}

/// See votequorum_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_finalize(handle: u64) -> u32 {
    guard(|| {
        ALL.remove(handle)?.channel.close();
        Ok(())
    })
}

/// See votequorum_fd_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_fd_get(handle: u64, descriptor: Out<c_int>) -> u32 {
    guard(|| descriptor.put(ALL.get(handle)?.channel.descriptor()))
}

/// See votequorum_context_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_context_get(handle: u64, context: Out<OpaquePtr>) -> u32 {
    guard(|| context.put(ALL.get(handle)?.channel.context()))
}

/// See votequorum_context_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_context_set(handle: u64, context: OpaquePtr) -> u32 {
    guard(|| {
        ALL.get(handle)?.channel.set_context(context);
        Ok(())
    })
}

/// See votequorum_getinfo(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_getinfo(handle: u64, node: c_uint, info: Out<Info>) -> u32 {
    guard(|| {
        let Response::State(state) = ALL.get(handle)?.channel.round_trip(&Request::State)? else {
            return Err(CS::Library.into());
        };
        // Node 0 is the quorum device, whose state is the same on every node.
        let id = if node == 0 { state.local } else { node };
        let node =
            state.nodes.iter().find(|node| node.id == id).ok_or(Error::from(CS::NotExist))?;
        let mut device_name = [0; NAME];
        if state.device_votes.is_some() {
            device_name.iter_mut().zip(DEVICE.bytes()).for_each(|(to, from)| *to = from as c_char);
        }
        info.put(Info {
            node: id,
            state: if node.is_member { STATES.0 } else { STATES.1 },
            votes: node.votes,
            expected: state.expected_votes,
            highest_expected: state.highest_expected,
            total: state.total_votes,
            quorum: state.quorum,
            flags: state.flags | if node.has_device { CAST_VOTE } else { 0 },
            device_votes: state.device_votes.unwrap_or(0),
            device_name,
        })
    })
}

/// See votequorum_setexpected(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_setexpected(handle: u64, votes: c_uint) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::ExpectVotes(votes)))
}

/// A node's votes are set in `corosync.conf`, which all members must change together.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_setvotes(handle: u64, _node: c_uint, _votes: c_uint) -> u32 {
    guard(|| ALL.get(handle).and(Err(CS::NotSupported.into())))
}

/// See votequorum_trackstart(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_trackstart(handle: u64, context: u64, flags: c_uint) -> u32 {
    guard(|| {
        let votes = ALL.get(handle)?;
        votes.context.store(context, Ordering::Release);
        votes.channel.tell(&track(flags))
    })
}

/// See votequorum_trackstop(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_trackstop(handle: u64) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::TrackStop))
}

/// See votequorum_dispatch(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_dispatch(handle: u64, flags: u32) -> u32 {
    guard(|| {
        let votes = ALL.get(handle)?;
        votes.channel.dispatch(flags, |_, item| match item {
            Item::Event(event) => votes.tell(handle, *event),
            Item::Message { .. } => false,
        })
    })
}

impl Votes {
    fn tell(&self, handle: u64, event: Event) -> bool {
        let context = self.context.load(Ordering::Acquire);
        let length = |length: usize| u32::try_from(length).unwrap_or(0);
        match event {
            Event::Quorum { quorate, nodes, .. } => {
                let state = |is_member: bool| if is_member { STATES.0 } else { STATES.1 };
                let nodes =
                    nodes.iter().map(|(id, member)| Node { id: *id, state: state(*member) });
                let mut nodes: Vec<Node> = nodes.collect();
                if let Some(notify) = self.callbacks.quorum {
                    notify(
                        handle,
                        context,
                        quorate.into(),
                        length(nodes.len()),
                        nodes.as_mut_ptr(),
                    );
                }
            }
            Event::Nodes { ring, mut members, .. } => {
                if let Some(notify) = self.callbacks.nodes {
                    let count = length(members.len());
                    notify(handle, context, ring.into(), count, members.as_mut_ptr());
                }
            }
            Event::ExpectedVotes(votes) => {
                if let Some(notify) = self.callbacks.expected {
                    notify(handle, context, votes);
                }
            }
            _ => return false,
        }
        true
    }
}

/// The name of a quorum device.
fn device(name: &Text) -> Result<&str, Error> {
    let name = name.get()?;
    if (1..NAME).contains(&name.len()) { Ok(name) } else { Err(CS::InvalidParam.into()) }
}

fn call(handle: u64, name: &Text, what: DeviceCall) -> Result<(), Error> {
    let request = Request::Device(device(name)?.to_owned(), what);
    ALL.get(handle)?.channel.tell(&request)
}

/// See votequorum_qdevice_register(3). Fails, with a message in the daemon's log, unless `quorum.device` in
/// `corosync.conf` has `external: yes`.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_qdevice_register(handle: u64, name: Text) -> u32 {
    guard(|| call(handle, &name, DeviceCall::Register))
}

/// See votequorum_qdevice_unregister(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_qdevice_unregister(handle: u64, name: Text) -> u32 {
    guard(|| call(handle, &name, DeviceCall::Unregister))
}

/// See votequorum_qdevice_update(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_qdevice_update(handle: u64, name: Text, new: Text) -> u32 {
    guard(|| call(handle, &name, DeviceCall::Rename(device(&new)?.to_owned())))
}

/// See votequorum_qdevice_poll(3).
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_qdevice_poll(
    handle: u64,
    name: Text,
    vote: c_uint,
    ring: RingId,
) -> u32 {
    guard(|| call(handle, &name, DeviceCall::Vote(ring.into(), vote != 0)))
}

/// See votequorum_qdevice_master_wins(3). It can only be switched off, as in `corosync.conf`.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_qdevice_master_wins(handle: u64, name: Text, allow: c_uint) -> u32 {
    guard(|| call(handle, &name, DeviceCall::MasterWins(allow != 0)))
}

/// Members do not exchange extra information about quorum devices.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_set_qdevice_extra_info(handle: u64, _size: u32, _info: In<u8>) -> u32 {
    guard(|| ALL.get(handle).and(Err(CS::NotSupported.into())))
}

/// Not supported, like `votequorum_set_qdevice_extra_info`.
#[unsafe(no_mangle)]
pub extern "C" fn votequorum_get_qdevice_extra_info(
    handle: u64,
    _node: c_uint,
    _size: Out<u32>,
    _info: Out<u8>,
) -> u32 {
    guard(|| ALL.get(handle).and(Err(CS::NotSupported.into())))
}
