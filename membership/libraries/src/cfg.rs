//! `libcfg`: links, addresses and daemon control.

use std::ffi::{c_char, c_int, c_uint};
use std::net::IpAddr;

use membership_api::{CS, Event, Library, Request, Response, State};

use crate::calls::{Error, OK, guard};
use crate::channel::Channel;
use crate::events::Item;
use crate::handles::Handles;
use crate::memory::{self, In, OpaquePtr, Out, Text};

/// `CFG_MAX_LINKS` and `CFG_MAX_HOST_LEN`.
const LINKS: usize = 8;
const HOST: usize = 256;
/// `CFG_NODE_STATUS_V1`.
const STATUS: u32 = 1;
/// Maximum length of a kill reason.
const REASON: usize = 255;

type Shutdown = extern "C" fn(u64, u32);

/// `corosync_cfg_callbacks_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Callbacks {
    shutdown: Option<Shutdown>,
}

/// `corosync_cfg_node_address_t`, which contains a `struct sockaddr_in` or `sockaddr_in6`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Address {
    length: c_int,
    bytes: [u8; 28],
}

impl Address {
    /// Sets only the family and the address.
    fn new(address: IpAddr) -> Address {
        let mut bytes = [0; 28];
        let (family, length) = match address {
            IpAddr::V4(address) => {
                bytes[4..8].copy_from_slice(&address.octets());
                (libc::AF_INET, 16)
            }
            IpAddr::V6(address) => {
                bytes[8..24].copy_from_slice(&address.octets());
                (libc::AF_INET6, 28)
            }
        };
        bytes[..2].copy_from_slice(&(family as u16).to_ne_bytes());
        Address { length, bytes }
    }
}

/// `struct corosync_knet_link_status_v1`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct LinkStatus {
    is_enabled: u8,
    is_connected: u8,
    is_dynamic: u8,
    mtu: c_uint,
    from: [c_char; HOST],
    to: [c_char; HOST],
}

/// `struct corosync_cfg_node_status_v1`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct NodeStatus {
    version: u32,
    node: c_uint,
    is_reachable: u8,
    is_remote: u8,
    is_external: u8,
    /// Wire protocol versions: lowest, highest and current.
    versions: [u8; 3],
    links: [LinkStatus; LINKS],
}

struct Control {
    channel: Channel,
    callbacks: Callbacks,
}

static ALL: Handles<Control> = Handles::new();

fn state(handle: u64) -> Result<Box<State>, Error> {
    match ALL.get(handle)?.channel.round_trip(&Request::State)? {
        Response::State(state) => Ok(state),
        _ => Err(CS::Library.into()),
    }
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_initialize(handle: Out<u64>, callbacks: In<Callbacks>) -> u32 {
    guard(|| {
        if handle.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let callbacks = callbacks.get().unwrap_or(Callbacks { shutdown: None });
        let channel = Channel::open(Library::Cfg, OpaquePtr(std::ptr::null_mut()))?;
        handle.put(ALL.add(Control { channel, callbacks }))
    })
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_fd_get(handle: u64, descriptor: Out<c_int>) -> u32 {
    guard(|| descriptor.put(ALL.get(handle)?.channel.descriptor()))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_dispatch(handle: u64, flags: u32) -> u32 {
    guard(|| {
        let control = ALL.get(handle)?;
        control.channel.dispatch(flags, |_, item| {
            let Item::Event(event) = item else { return false };
            let Event::Shutdown { flags } = *event else { return false };
            if let Some(shutdown) = control.callbacks.shutdown {
                shutdown(handle, flags);
            }
            true
        })
    })
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_finalize(handle: u64) -> u32 {
    guard(|| {
        ALL.remove(handle)?.channel.close();
        Ok(())
    })
}

/// Returns each link's status as one character per node: `n` for the local node, `3` if reachable, `1` if
/// not.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_ring_status_get(
    handle: u64,
    names: Out<*mut *mut c_char>,
    states: Out<*mut *mut c_char>,
    count: Out<c_uint>,
) -> u32 {
    guard(|| {
        if names.is_null() || states.is_null() || count.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let state = state(handle)?;
        let own = state.nodes.iter().find(|node| node.id == state.local);
        let links = own.map(|node| &node.links[..]).unwrap_or_default();
        let each = |number: u8| {
            let sign = |node: &membership_api::Node| {
                let link = node.links.iter().find(|link| link.number == number);
                match link {
                    _ if node.id == state.local => 'n',
                    Some(link) if link.is_up => '3',
                    Some(_) => '1',
                    None => 'd',
                }
            };
            state.nodes.iter().map(sign).collect::<String>()
        };
        let all: Vec<String> = links.iter().map(|l| format!("{} {}", l.number, l.from)).collect();
        let signs: Vec<String> = links.iter().map(|link| each(link.number)).collect();
        names.put(memory::texts(&all)?)?;
        states.put(memory::texts(&signs)?)?;
        count.put(c_uint::try_from(all.len()).unwrap_or(0))
    })
}

fn host(text: &str) -> [c_char; HOST] {
    let mut host = [0; HOST];
    host[..HOST - 1].iter_mut().zip(text.bytes()).for_each(|(to, from)| *to = from as c_char);
    host
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_node_status_get(
    handle: u64,
    node: c_uint,
    version: u32,
    status: Out<NodeStatus>,
) -> u32 {
    guard(|| {
        if version != STATUS || status.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let state = state(handle)?;
        let known = state.nodes.iter().find(|known| known.id == node);
        let known = known.ok_or(Error::from(CS::FailedOperation))?;
        let none = LinkStatus {
            is_enabled: 0,
            is_connected: 0,
            is_dynamic: 0,
            mtu: 0,
            from: host(""),
            to: host(""),
        };
        let mut links = [none; LINKS];
        for link in &known.links {
            if let Some(place) = links.get_mut(usize::from(link.number)) {
                *place = LinkStatus {
                    is_enabled: 1,
                    is_connected: u8::from(link.is_up),
                    is_dynamic: 0,
                    mtu: link.mtu,
                    from: host(&link.from),
                    to: host(&link.to),
                };
            }
        }
        status.put(NodeStatus {
            version,
            node,
            is_reachable: u8::from(known.links.iter().any(|link| link.is_up)),
            is_remote: u8::from(node != state.local),
            is_external: 0,
            versions: [1; 3],
            links,
        })
    })
}

/// Terminates the daemon on a node, which then stops everything it started.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_kill_node(handle: u64, node: c_uint, reason: Text) -> u32 {
    guard(|| {
        let reason = if reason.is_null() { "" } else { reason.get()? };
        if reason.len() > REASON {
            return Err(CS::NameTooLong.into());
        }
        ALL.get(handle)?.channel.tell(&Request::Kill(node, reason.to_owned()))
    })
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_trackstart(handle: u64, _flags: u8) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::TrackShutdown(true)))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_trackstop(handle: u64) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::TrackShutdown(false)))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_try_shutdown(handle: u64, flags: u32) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::Shutdown { flags }))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_replyto_shutdown(handle: u64, may: u32) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::AnswerShutdown(may != 0)))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_get_node_addrs(
    handle: u64,
    node: c_uint,
    room: usize,
    count: Out<c_int>,
    addresses: Out<Address>,
) -> u32 {
    guard(|| {
        let state = state(handle)?;
        let id = if node == 0 { state.local } else { node };
        let known = state.nodes.iter().find(|known| known.id == id);
        let links = &known.ok_or(Error::from(CS::NotExist))?.links;
        // An address may be a name that could not be resolved yet.
        let all: Vec<Address> = links
            .iter()
            .filter_map(|link| link.to.parse().ok())
            .map(Address::new)
            .take(room)
            .collect();
        if !all.is_empty() {
            // SAFETY: these are at most `room`.
            unsafe { addresses.fill(&all) }?;
        }
        count.put(c_int::try_from(all.len()).unwrap_or(0))
    })
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_local_get(handle: u64, node: Out<c_uint>) -> u32 {
    guard(|| node.put(ALL.get(handle)?.channel.node))
}

/// See `corosync/cfg.h`.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_reload_config(handle: u64) -> u32 {
    guard(|| ALL.get(handle)?.channel.tell(&Request::Reload))
}

/// A no-op: the daemon detects log rotation itself.
#[unsafe(no_mangle)]
pub extern "C" fn corosync_cfg_reopen_log_files(handle: u64) -> u32 {
    ALL.get(handle).map_or_else(|error| error, |_| OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn struct_sizes_match_header() {
        assert_eq!(size_of::<Address>(), 32);
        assert_eq!(size_of::<LinkStatus>(), 520);
        assert_eq!(size_of::<NodeStatus>(), 16 + 8 * 520);
        let address = Address::new("10.0.0.1".parse().unwrap());
        assert_eq!(address.bytes[..2], 2_u16.to_ne_bytes());
        assert_eq!((address.length, &address.bytes[2..8]), (16, &[0, 0, 10, 0, 0, 1][..]));
    }
}
