//! `libcpg`: process groups.

use std::collections::VecDeque;
use std::ffi::{c_int, c_uint, c_void};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use membership_api::{Address, CS, Event, Library, Request, Response};

use crate::calls::{Error, guard};
use crate::channel::Channel;
use crate::events::{GroupName, Inbox, Item};
use crate::handles::Handles;
use crate::memory::{self, In, OpaquePtr, Out, Part};

/// `CPG_MEMBERS_MAX`, the size of the arrays that clients pass.
const MEMBERS_MAX: usize = 128;
/// The value of `cpg_max_atomic_msgsize_get` in Corosync. Larger messages also work.
const ATOMIC_MAX: u32 = (1 << 20) - 1024;
/// Attempt limit and retry interval for joining right after leaving a group.
const TRIES: u32 = 10_000;
const PAUSE: Duration = Duration::from_millis(1);

/// `struct cpg_address`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Member {
    node: u32,
    pid: u32,
    reason: u32,
}

impl From<&Address> for Member {
    fn from(address: &Address) -> Member {
        Member { node: address.node, pid: address.pid, reason: address.reason }
    }
}

/// `struct cpg_ring_id`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct RingId {
    node: u32,
    seq: u64,
}

/// `struct cpg_iteration_description_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Description {
    group: GroupName,
    node: u32,
    pid: u32,
}

type Deliver = extern "C" fn(u64, *const GroupName, u32, u32, *mut c_void, usize);
type Changed = extern "C" fn(
    u64,
    *const GroupName,
    *const Member,
    usize,
    *const Member,
    usize,
    *const Member,
    usize,
);
type RingChanged = extern "C" fn(u64, RingId, u32, *const u32);

/// `cpg_callbacks_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Callbacks {
    deliver: Option<Deliver>,
    changed: Option<Changed>,
}

/// `cpg_model_v1_data_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Model {
    model: u32,
    callbacks: Callbacks,
    ring: Option<RingChanged>,
    flags: c_uint,
}

/// `CPG_MODEL_V1`, and its only flag.
const MODEL: u32 = 1;
const WANTS_RING: c_uint = 1;

struct Group {
    channel: Channel,
    model: Model,
}

/// The remaining groups and processes of an iteration.
struct Iteration {
    of: u64,
    rest: Mutex<VecDeque<Description>>,
}

static GROUPS: Handles<Group> = Handles::new();
static ITERATIONS: Handles<Iteration> = Handles::new();

fn open(handle: &Out<u64>, model: Model, context: OpaquePtr) -> Result<(), Error> {
    if handle.is_null() || model.flags & !WANTS_RING != 0 {
        return Err(CS::InvalidParam.into());
    }
    let channel = Channel::open(Library::Cpg, context)?;
    handle.put(GROUPS.add(Group { channel, model }))
}

/// See cpg_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_initialize(handle: Out<u64>, callbacks: In<Callbacks>) -> u32 {
    guard(|| {
        let callbacks = callbacks.get().unwrap_or(Callbacks { deliver: None, changed: None });
        let model = Model { model: MODEL, callbacks, ring: None, flags: 0 };
        open(&handle, model, OpaquePtr(std::ptr::null_mut()))
    })
}

/// See cpg_model_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_model_initialize(
    handle: Out<u64>,
    model: u32,
    data: In<Model>,
    context: OpaquePtr,
) -> u32 {
    guard(|| {
        if model != MODEL {
            return Err(CS::InvalidParam.into());
        }
        let none = Callbacks { deliver: None, changed: None };
        let data = data.get().unwrap_or(Model { model, callbacks: none, ring: None, flags: 0 });
        open(&handle, data, context)
    })
}

/// See cpg_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_finalize(handle: u64) -> u32 {
    guard(|| {
        GROUPS.remove(handle)?.channel.close();
        ITERATIONS.retain(|iteration| iteration.of != handle);
        Ok(())
    })
}

/// See cpg_fd_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_fd_get(handle: u64, descriptor: Out<c_int>) -> u32 {
    guard(|| descriptor.put(GROUPS.get(handle)?.channel.descriptor()))
}

/// See cpg_max_atomic_msgsize_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_max_atomic_msgsize_get(handle: u64, size: Out<u32>) -> u32 {
    guard(|| GROUPS.get(handle).and_then(|_| size.put(ATOMIC_MAX)))
}

/// See cpg_context_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_context_get(handle: u64, context: Out<OpaquePtr>) -> u32 {
    guard(|| context.put(GROUPS.get(handle)?.channel.context()))
}

/// See cpg_context_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_context_set(handle: u64, context: OpaquePtr) -> u32 {
    guard(|| {
        GROUPS.get(handle)?.channel.set_context(context);
        Ok(())
    })
}

/// See cpg_dispatch(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_dispatch(handle: u64, flags: u32) -> u32 {
    guard(|| {
        let group = GROUPS.get(handle)?;
        group.channel.dispatch(flags, |inbox, item| group.model.tell(handle, inbox, item))
    })
}

impl Model {
    /// Invokes the client's callback for an event.
    fn tell(&self, handle: u64, inbox: &mut Inbox, item: Item) -> bool {
        match item {
            Item::Message { start, length } => {
                let text = inbox.bytes[start..].as_mut_ptr().cast();
                if let (Some(deliver), Some(from)) = (self.callbacks.deliver, &inbox.batch) {
                    deliver(handle, &raw const from.group, from.node, from.pid, text, length);
                }
            }
            Item::Event(event) => match *event {
                Event::Group { group, members, left, joined } => {
                    let Some(changed) = self.callbacks.changed else { return true };
                    let group = GroupName::new(&group);
                    let list = |all: &[Address]| all.iter().map(Member::from).collect::<Vec<_>>();
                    let (members, left, joined) = (list(&members), list(&left), list(&joined));
                    changed(
                        handle,
                        &raw const group,
                        members.as_ptr(),
                        members.len(),
                        left.as_ptr(),
                        left.len(),
                        joined.as_ptr(),
                        joined.len(),
                    );
                }
                Event::Ring { ring, members } => {
                    let Some(changed) = self.ring else { return false };
                    let ring = RingId { node: ring.node, seq: ring.seq };
                    changed(
                        handle,
                        ring,
                        u32::try_from(members.len()).unwrap_or(0),
                        members.as_ptr(),
                    );
                }
                _ => return false,
            },
        }
        true
    }
}

/// See cpg_join(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_join(handle: u64, group: In<GroupName>) -> u32 {
    guard(|| {
        let group = group.get()?.bytes()?;
        let joined = GROUPS.get(handle)?;
        let wants_ring = joined.model.flags & WANTS_RING != 0;
        let request = Request::Join { group, pid: std::process::id(), wants_ring };
        for _ in 0..TRIES {
            match joined.channel.tell(&request) {
                // The previous leave must be delivered first.
                Err(error) if error == Error::from(CS::Busy) => thread::sleep(PAUSE),
                result => return result,
            }
        }
        Err(CS::Busy.into())
    })
}

/// See cpg_leave(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_leave(handle: u64, _group: In<GroupName>) -> u32 {
    // A handle is in one group at most.
    guard(|| GROUPS.get(handle)?.channel.tell(&Request::Leave))
}

/// See cpg_mcast_joined(3). Every guarantee is treated as `CPG_TYPE_AGREED`, as in Corosync.
#[unsafe(no_mangle)]
pub extern "C" fn cpg_mcast_joined(
    handle: u64,
    _guarantee: u32,
    parts: In<Part>,
    count: c_uint,
) -> u32 {
    // SAFETY: `count` is the length of the client's array.
    guard(|| GROUPS.get(handle)?.channel.send(&unsafe { parts.all(count as usize) }?))
}

/// See cpg_membership_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_membership_get(
    handle: u64,
    group: In<GroupName>,
    members: Out<Member>,
    count: Out<c_int>,
) -> u32 {
    guard(|| {
        let group = group.get()?.bytes()?;
        let Response::Members(all) =
            GROUPS.get(handle)?.channel.round_trip(&Request::Members { group })?
        else {
            return Err(CS::Library.into());
        };
        let all: Vec<Member> = all.iter().take(MEMBERS_MAX).map(Member::from).collect();
        if !members.is_null() {
            // SAFETY: as with Corosync, the client provides room for `MEMBERS_MAX` entries.
            unsafe { members.fill(&all) }?;
        }
        count.put(c_int::try_from(all.len()).unwrap_or(0))
    })
}

/// See cpg_local_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_local_get(handle: u64, node: Out<c_uint>) -> u32 {
    guard(|| node.put(GROUPS.get(handle)?.channel.node))
}

/// Whether the client should pause sending. Corosync always reports flow control as off.
#[unsafe(no_mangle)]
pub extern "C" fn cpg_flow_control_state_get(handle: u64, is_on: Out<u32>) -> u32 {
    guard(|| is_on.put(u32::from(GROUPS.get(handle)?.channel.is_full())))
}

/// See cpg_zcb_alloc(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_zcb_alloc(handle: u64, size: usize, buffer: Out<OpaquePtr>) -> u32 {
    guard(|| {
        GROUPS.get(handle)?;
        let memory = memory::allocate(size);
        if memory.is_null() {
            return Err(CS::NoMemory.into());
        }
        // SAFETY: after an error, nobody else has the pointer.
        buffer.put(OpaquePtr(memory)).inspect_err(|_| unsafe { memory::free(OpaquePtr(memory)) })
    })
}

/// See cpg_zcb_free(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_zcb_free(handle: u64, buffer: OpaquePtr) -> u32 {
    guard(|| {
        GROUPS.get(handle)?;
        // SAFETY: the client returns a buffer of `cpg_zcb_alloc`, once.
        unsafe { memory::free(buffer) };
        Ok(())
    })
}

/// See cpg_zcb_mcast_joined(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_zcb_mcast_joined(
    handle: u64,
    _guarantee: u32,
    text: In<u8>,
    length: usize,
) -> u32 {
    guard(|| GROUPS.get(handle)?.channel.send(&[Part::new(text, length)]))
}

/// See cpg_iteration_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_iteration_initialize(
    handle: u64,
    kind: u32,
    group: In<GroupName>,
    iteration: Out<u64>,
) -> u32 {
    guard(|| {
        let wanted = group.get().ok().map(|group| group.bytes()).transpose()?;
        // CPG_ITERATION_NAME_ONLY, ONE_GROUP, ALL.
        if !(1..=3).contains(&kind) || (kind == 2) != wanted.is_some() || iteration.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let Response::Groups(all) = GROUPS.get(handle)?.channel.round_trip(&Request::Groups)?
        else {
            return Err(CS::Library.into());
        };
        let mut rest = VecDeque::new();
        for (name, members) in all {
            let group = GroupName::new(&name);
            match wanted.as_ref().is_none_or(|wanted| *wanted == name) {
                true if kind == 1 => rest.push_back(Description { group, node: 0, pid: 0 }),
                true => rest.extend(members.iter().map(|m| Description {
                    group,
                    node: m.node,
                    pid: m.pid,
                })),
                false => {}
            }
        }
        iteration.put(ITERATIONS.add(Iteration { of: handle, rest: Mutex::new(rest) }))
    })
}

/// See cpg_iteration_next(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_iteration_next(iteration: u64, description: Out<Description>) -> u32 {
    guard(|| {
        if description.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let iteration = ITERATIONS.get(iteration)?;
        let next = iteration.rest.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        description.put(next.ok_or(Error::from(CS::NoSections))?)
    })
}

/// See cpg_iteration_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cpg_iteration_finalize(iteration: u64) -> u32 {
    guard(|| ITERATIONS.remove(iteration).map(drop))
}
