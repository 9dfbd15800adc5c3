//! `libquorum`: the partition's quorum state and members.

use std::ffi::{c_int, c_uint};

use membership_api::{CS, Event, Library, Request, Response, Ring};

use crate::calls::{Error, guard};
use crate::channel::Channel;
use crate::events::Item;
use crate::handles::Handles;
use crate::memory::{In, OpaquePtr, Out};

/// `struct quorum_ring_id`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct RingId {
    node: u32,
    seq: u64,
}

impl From<Ring> for RingId {
    fn from(ring: Ring) -> RingId {
        RingId { node: ring.node, seq: ring.seq }
    }
}

impl From<RingId> for Ring {
    fn from(ring: RingId) -> Ring {
        Ring { node: ring.node, seq: ring.seq }
    }
}

type Notify = extern "C" fn(u64, u32, u64, u32, *mut u32);
type NotifyQuorum = extern "C" fn(u64, u32, RingId, u32, *const u32);
type NotifyNodes = extern "C" fn(u64, RingId, u32, *const u32, u32, *const u32, u32, *const u32);

/// `quorum_callbacks_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Callbacks {
    notify: Option<Notify>,
}

/// `quorum_model_v0_data_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ModelV0 {
    model: u32,
    notify: Option<Notify>,
}

/// `quorum_model_v1_data_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct ModelV1 {
    model: u32,
    quorum: Option<NotifyQuorum>,
    nodes: Option<NotifyNodes>,
}

enum Model {
    V0(Option<Notify>),
    V1(Option<NotifyQuorum>, Option<NotifyNodes>),
}

struct Quorum {
    channel: Channel,
    model: Model,
}

static ALL: Handles<Quorum> = Handles::new();

/// `QUORUM_SET`: a quorum provider is configured.
const SET: u32 = 1;

fn open(handle: &Out<u64>, model: Model, kind: &Out<u32>, context: OpaquePtr) -> Result<(), Error> {
    if handle.is_null() {
        return Err(CS::InvalidParam.into());
    }
    let channel = Channel::open(Library::Quorum, context)?;
    kind.write_optional(SET);
    handle.put(ALL.add(Quorum { channel, model }))
}

/// See quorum_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_initialize(
    handle: Out<u64>,
    callbacks: In<Callbacks>,
    kind: Out<u32>,
) -> u32 {
    let notify = callbacks.get().ok().and_then(|callbacks| callbacks.notify);
    guard(|| open(&handle, Model::V0(notify), &kind, OpaquePtr(std::ptr::null_mut())))
}

/// See quorum_model_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_model_initialize(
    handle: Out<u64>,
    model: u32,
    data: In<u32>,
    kind: Out<u32>,
    context: OpaquePtr,
) -> u32 {
    guard(|| {
        let model = match model {
            0 => Model::V0(In::<ModelV0>::start_of(&data).get().ok().and_then(|data| data.notify)),
            1 => match In::<ModelV1>::start_of(&data).get() {
                Ok(data) => Model::V1(data.quorum, data.nodes),
                Err(_) => Model::V1(None, None),
            },
            _ => return Err(CS::InvalidParam.into()),
        };
        open(&handle, model, &kind, context)
    })
}

/// See quorum_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_finalize(handle: u64) -> u32 {
    guard(|| {
        ALL.remove(handle)?.channel.close();
        Ok(())
    })
}

/// See quorum_fd_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_fd_get(handle: u64, descriptor: Out<c_int>) -> u32 {
    guard(|| descriptor.put(ALL.get(handle)?.channel.descriptor()))
}

/// See quorum_context_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_context_get(handle: u64, context: Out<OpaquePtr>) -> u32 {
    guard(|| context.put(ALL.get(handle)?.channel.context()))
}

/// See quorum_context_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_context_set(handle: u64, context: OpaquePtr) -> u32 {
    guard(|| {
        ALL.get(handle)?.channel.set_context(context);
        Ok(())
    })
}

/// See quorum_getquorate(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_getquorate(handle: u64, quorate: Out<c_int>) -> u32 {
    guard(|| {
        let Response::State(state) = ALL.get(handle)?.channel.round_trip(&Request::State)? else {
            return Err(CS::Library.into());
        };
        quorate.put(c_int::from(state.quorate))
    })
}

/// Converts `CS_TRACK_*` flags to a tracking request.
pub(crate) fn track(flags: c_uint) -> Request {
    const CURRENT: c_uint = 1;
    const CHANGES: c_uint = 2;
    const CHANGES_ONLY: c_uint = 4;
    let (current, changes) = (flags & (CURRENT | CHANGES), flags & (CHANGES | CHANGES_ONLY));
    Request::Track { current: current != 0, changes: changes != 0 }
}

/// See quorum_trackstart(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_trackstart(handle: u64, flags: c_uint) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&track(flags)))
}

/// See quorum_trackstop(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_trackstop(handle: u64) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::TrackStop))
}

/// See quorum_dispatch(3).
#[unsafe(no_mangle)]
pub extern "C" fn quorum_dispatch(handle: u64, flags: u32) -> u32 {
    guard(|| {
        let quorum = ALL.get(handle)?;
        quorum.channel.dispatch(flags, |_, item| match item {
            Item::Event(event) => quorum.model.tell(handle, *event),
            Item::Message { .. } => false,
        })
    })
}

fn length(list: &[u32]) -> u32 {
    u32::try_from(list.len()).unwrap_or(0)
}

impl Model {
    fn tell(&self, handle: u64, event: Event) -> bool {
        match (self, event) {
            (Model::V0(notify), Event::Quorum { ring, quorate, mut members, .. }) => {
                if let Some(notify) = notify {
                    let count = length(&members);
                    notify(handle, quorate.into(), ring.seq, count, members.as_mut_ptr());
                }
            }
            (Model::V1(notify, _), Event::Quorum { ring, quorate, members, .. }) => {
                if let Some(notify) = notify {
                    let count = length(&members);
                    notify(handle, quorate.into(), ring.into(), count, members.as_ptr());
                }
            }
            (Model::V1(_, notify), Event::Nodes { ring, members, joined, left }) => {
                if let Some(notify) = notify {
                    notify(
                        handle,
                        ring.into(),
                        length(&members),
                        members.as_ptr(),
                        length(&joined),
                        joined.as_ptr(),
                        length(&left),
                        left.as_ptr(),
                    );
                }
            }
            _ => return false,
        }
        true
    }
}
