//! `libcmap`: the key-value map.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::{c_char, c_int, c_void};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use membership_api::{CS, Event, Library, Request, Response, Value};

use crate::calls::{Error, guard};
use crate::channel::Channel;
use crate::events::Item;
use crate::handles::Handles;
use crate::memory::{self, In, OpaquePtr, Out, Part, Text};

/// `CMAP_KEYNAME_MAXLEN`.
const NAME_MAX: usize = 255;
/// Keys with this prefix belong to `CMAP_MAP_STATS`, all others to `CMAP_MAP_ICMAP`.
const STATS: &str = "stats.";

/// `CMAP_TRACK_*`.
const DELETED: i32 = 1;
const MODIFIED: i32 = 2;
const ADDED: i32 = 4;
const PREFIX: i32 = 8;

/// `struct cmap_notify_value`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct NotifyValue {
    kind: u32,
    length: usize,
    data: *const c_void,
}

type Notify = extern "C" fn(u64, u64, i32, *const c_char, NotifyValue, NotifyValue, OpaquePtr);

/// A subscription to key changes.
#[derive(Clone)]
struct Track {
    /// A key or key prefix. An empty prefix matches all keys.
    key: String,
    events: i32,
    notify: Notify,
    data: OpaquePtr,
}

struct Map {
    channel: Channel,
    is_stats: bool,
    tracks: Mutex<BTreeMap<u64, Track>>,
}

/// The remaining entries of an iteration: name, type and length.
type Iteration = Mutex<VecDeque<(String, u32, usize)>>;

static MAPS: Handles<Map> = Handles::new();
static ITERATIONS: Handles<Iteration> = Handles::new();
/// Only allocates track ids, which are unique per process.
static TRACKS: Handles<()> = Handles::new();

/// The value in C representation: strings are NUL-terminated.
fn bytes(value: &Value) -> Vec<u8> {
    let end: &[u8] = if value.kind == Value::TEXT { &[0] } else { &[] };
    [&value.bytes, end].concat()
}

impl Map {
    fn tracks(&self) -> MutexGuard<'_, BTreeMap<u64, Track>> {
        self.tracks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has(&self, key: &str) -> bool {
        key.starts_with(STATS) == self.is_stats
    }

    fn keys(&self, prefix: &str) -> Result<Vec<(String, Value)>, Error> {
        let prefix = if self.is_stats && prefix.is_empty() { STATS } else { prefix };
        match self.channel.round_trip(&Request::Keys(prefix.to_owned()))? {
            Response::Keys(all) => Ok(all.into_iter().filter(|(key, _)| self.has(key)).collect()),
            _ => Err(CS::Library.into()),
        }
    }

    fn get(&self, key: &str) -> Result<Value, Error> {
        let found = self.keys(key)?.into_iter().find(|(name, _)| name == key);
        found.map(|(_, value)| value).ok_or(CS::NotExist.into())
    }

    fn tell(&self, handle: u64, event: Event) -> bool {
        let Event::Keys(changes) = event else { return false };
        let mut was_told = false;
        for (key, before, now) in changes.into_iter().filter(|(key, ..)| self.has(key)) {
            let event = match (&before, &now) {
                (None, _) => ADDED,
                (_, None) => DELETED,
                _ => MODIFIED,
            };
            let kind = |value: &Option<Value>| value.as_ref().map_or(0, |value| value.kind);
            let data = |value: &Option<Value>| value.as_ref().map(bytes).unwrap_or_default();
            let (new, old) = (data(&now), data(&before));
            let value = |kind, bytes: &Vec<u8>| NotifyValue {
                kind,
                length: bytes.len(),
                // `corosync-notifyd` prints the new value even for a deleted key.
                data: if bytes.is_empty() { c"".as_ptr().cast() } else { bytes.as_ptr().cast() },
            };
            let name = [key.as_bytes(), &[0]].concat();
            // A callback may delete a track.
            let tracks: Vec<(u64, Track)> =
                self.tracks().iter().map(|(number, track)| (*number, track.clone())).collect();
            for (number, track) in tracks {
                let is_it = match track.events & PREFIX {
                    0 => track.key == key,
                    _ => key.starts_with(&track.key),
                };
                if is_it && track.events & event != 0 && self.tracks().contains_key(&number) {
                    let (new, old) = (value(kind(&now), &new), value(kind(&before), &old));
                    (track.notify)(
                        handle,
                        number,
                        event,
                        name.as_ptr().cast(),
                        new,
                        old,
                        track.data,
                    );
                    was_told = true;
                }
            }
        }
        was_told
    }
}

fn key(name: &Text) -> Result<&str, Error> {
    let name = name.get()?;
    if name.len() > NAME_MAX { Err(CS::NameTooLong.into()) } else { Ok(name) }
}

/// See cmap_initialize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_initialize(handle: Out<u64>) -> u32 {
    cmap_initialize_map(handle, 0)
}

/// See cmap_initialize_map(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_initialize_map(handle: Out<u64>, map: u32) -> u32 {
    guard(|| {
        if handle.is_null() || map > 1 {
            return Err(CS::InvalidParam.into());
        }
        let channel = Channel::open(Library::Cmap, OpaquePtr(std::ptr::null_mut()))?;
        handle.put(MAPS.add(Map { channel, is_stats: map == 1, tracks: Mutex::default() }))
    })
}

/// See cmap_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_finalize(handle: u64) -> u32 {
    guard(|| {
        MAPS.remove(handle)?.channel.close();
        Ok(())
    })
}

/// See cmap_fd_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_fd_get(handle: u64, descriptor: Out<c_int>) -> u32 {
    guard(|| descriptor.put(MAPS.get(handle)?.channel.descriptor()))
}

/// See cmap_dispatch(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_dispatch(handle: u64, flags: u32) -> u32 {
    guard(|| {
        let map = MAPS.get(handle)?;
        map.channel.dispatch(flags, |_, item| match item {
            Item::Event(event) => map.tell(handle, *event),
            Item::Message { .. } => false,
        })
    })
}

/// See cmap_context_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_context_get(handle: u64, context: Out<OpaquePtr>) -> u32 {
    guard(|| context.put(MAPS.get(handle)?.channel.context()))
}

/// See cmap_context_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_context_set(handle: u64, context: OpaquePtr) -> u32 {
    guard(|| {
        MAPS.get(handle)?.channel.set_context(context);
        Ok(())
    })
}

/// See cmap_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_set(
    handle: u64,
    name: Text,
    value: In<u8>,
    length: usize,
    kind: u32,
) -> u32 {
    guard(|| {
        let length = Value::size_of(kind).unwrap_or(length);
        let part = Part::new(value, length);
        let mut bytes = part.bytes()?.to_vec();
        if kind == Value::TEXT {
            let end = bytes.iter().position(|byte| *byte == 0);
            bytes.truncate(end.unwrap_or(length));
        }
        set(handle, &name, kind, bytes)
    })
}

fn set(handle: u64, name: &Text, kind: u32, bytes: Vec<u8>) -> Result<(), Error> {
    let request = Request::SetKey(key(name)?.to_owned(), Value { kind, bytes });
    MAPS.get(handle)?.channel.tell(&request)
}

/// Reads a numeric value of the given type.
fn number<T: Copy>(
    handle: u64,
    name: &Text,
    kind: u32,
    read: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, Error> {
    let value = MAPS.get(handle)?.get(key(name)?)?;
    read(&value.bytes).filter(|_| value.kind == kind).ok_or(CS::InvalidParam.into())
}

macro_rules! numbers {
    ($($kind:literal $type:ty: $get:ident $set:ident,)*) => {
        $(
            /// See cmap_get(3).
            #[unsafe(no_mangle)]
            pub extern "C" fn $get(handle: u64, name: Text, value: Out<$type>) -> u32 {
                guard(|| {
                    let read = |bytes: &[u8]| Some(<$type>::from_ne_bytes(bytes.try_into().ok()?));
                    value.put(number(handle, &name, $kind, read)?)
                })
            }

            /// See cmap_set(3).
            #[unsafe(no_mangle)]
            pub extern "C" fn $set(handle: u64, name: Text, value: $type) -> u32 {
                guard(|| set(handle, &name, $kind, value.to_ne_bytes().to_vec()))
            }
        )*
    };
}

numbers! {
    1 i8: cmap_get_int8 cmap_set_int8,
    2 u8: cmap_get_uint8 cmap_set_uint8,
    3 i16: cmap_get_int16 cmap_set_int16,
    4 u16: cmap_get_uint16 cmap_set_uint16,
    5 i32: cmap_get_int32 cmap_set_int32,
    6 u32: cmap_get_uint32 cmap_set_uint32,
    7 i64: cmap_get_int64 cmap_set_int64,
    8 u64: cmap_get_uint64 cmap_set_uint64,
    9 f32: cmap_get_float cmap_set_float,
    10 f64: cmap_get_double cmap_set_double,
}

/// See cmap_set(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_set_string(handle: u64, name: Text, value: Text) -> u32 {
    guard(|| set(handle, &name, Value::TEXT, value.get()?.as_bytes().to_vec()))
}

/// See cmap_delete(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_delete(handle: u64, name: Text) -> u32 {
    guard(|| {
        let request = Request::DeleteKey(key(&name)?.to_owned());
        MAPS.get(handle)?.channel.tell(&request)
    })
}

/// See cmap_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_get(
    handle: u64,
    name: Text,
    value: Out<u8>,
    length: Out<usize>,
    kind: Out<u32>,
) -> u32 {
    guard(|| {
        let found = MAPS.get(handle)?.get(key(&name)?)?;
        let bytes = bytes(&found);
        if !value.is_null() {
            if length.get()? < bytes.len() {
                return Err(CS::InvalidParam.into());
            }
            // SAFETY: the length was just checked.
            unsafe { value.fill(&bytes) }?;
        }
        length.write_optional(bytes.len());
        kind.write_optional(found.kind);
        Ok(())
    })
}

/// See cmap_get(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_get_string(handle: u64, name: Text, text: Out<*mut c_char>) -> u32 {
    guard(|| {
        let value = MAPS.get(handle)?.get(key(&name)?)?;
        if text.is_null() || value.kind != Value::TEXT {
            return Err(CS::InvalidParam.into());
        }
        text.put(memory::text(&String::from_utf8_lossy(&value.bytes))?)
    })
}

fn adjust(handle: u64, name: &Text, by: i64) -> Result<(), Error> {
    let request = Request::AdjustKey(key(name)?.to_owned(), by);
    MAPS.get(handle)?.channel.tell(&request)
}

/// See cmap_inc(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_inc(handle: u64, name: Text) -> u32 {
    guard(|| adjust(handle, &name, 1))
}

/// See cmap_dec(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_dec(handle: u64, name: Text) -> u32 {
    guard(|| adjust(handle, &name, -1))
}

/// See cmap_iter_init(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_iter_init(handle: u64, prefix: Text, iteration: Out<u64>) -> u32 {
    guard(|| {
        let prefix = if prefix.is_null() { "" } else { key(&prefix)? };
        if iteration.is_null() {
            return Err(CS::InvalidParam.into());
        }
        let keys = MAPS.get(handle)?.keys(prefix)?.into_iter();
        let keys = keys.map(|(key, value)| (key, value.kind, bytes(&value).len()));
        iteration.put(ITERATIONS.add(Mutex::new(keys.collect())))
    })
}

/// See cmap_iter_next(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_iter_next(
    _handle: u64,
    iteration: u64,
    name: Out<u8>,
    length: Out<usize>,
    kind: Out<u32>,
) -> u32 {
    guard(|| {
        let iteration = ITERATIONS.get(iteration)?;
        let next = iteration.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        let (key, its_kind, its_length) = next.ok_or(Error::from(CS::NoSections))?;
        if key.len() > NAME_MAX {
            return Err(CS::NameTooLong.into());
        }
        // SAFETY: the client provides room for the longest name and its terminator.
        unsafe { name.fill(&[key.as_bytes(), &[0]].concat()) }?;
        length.write_optional(its_length);
        kind.write_optional(its_kind);
        Ok(())
    })
}

/// See cmap_iter_finalize(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_iter_finalize(_handle: u64, iteration: u64) -> u32 {
    guard(|| ITERATIONS.remove(iteration).map(drop))
}

/// See cmap_track_add(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_track_add(
    handle: u64,
    name: Text,
    events: i32,
    notify: Option<Notify>,
    data: OpaquePtr,
    track: Out<u64>,
) -> u32 {
    guard(|| {
        let name = if name.is_null() { "" } else { key(&name)? };
        let Some(notify) = notify.filter(|_| !track.is_null()) else {
            return Err(CS::InvalidParam.into());
        };
        if events & !(DELETED | MODIFIED | ADDED | PREFIX) != 0 {
            return Err(CS::InvalidParam.into());
        }
        let map = MAPS.get(handle)?;
        // An empty name matches all keys.
        let events = if name.is_empty() { events | PREFIX } else { events };
        let is_first = map.tracks().is_empty();
        let number = TRACKS.add(());
        map.tracks().insert(number, Track { key: name.to_owned(), events, notify, data });
        if is_first {
            map.channel.tell(&Request::TrackKeys(true)).inspect_err(|_| forget(&map, number))?;
        }
        track.put(number)
    })
}

fn forget(map: &Arc<Map>, track: u64) {
    map.tracks().remove(&track);
    // The entry only reserved an id.
    let _ = TRACKS.remove(track);
}

/// See cmap_track_delete(3).
#[unsafe(no_mangle)]
pub extern "C" fn cmap_track_delete(handle: u64, track: u64) -> u32 {
    guard(|| {
        let map = MAPS.get(handle)?;
        if !map.tracks().contains_key(&track) {
            return Err(CS::BadHandle.into());
        }
        forget(&map, track);
        let is_last = map.tracks().is_empty();
        if is_last { map.channel.tell(&Request::TrackKeys(false)) } else { Ok(()) }
    })
}
