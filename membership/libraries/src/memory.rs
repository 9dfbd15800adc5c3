//! Wrappers for pointers passed by C callers. Only callers construct these types, and Corosync's headers
//! specify what each must point to. All unsafe code here relies on that contract.

use std::ffi::{CStr, CString, c_char, c_void};

use membership_api::CS;

use crate::calls::Error;

/// A nullable pointer to writable memory for one or more values.
#[repr(transparent)]
pub struct Out<T>(*mut T);

impl<T: Copy> Out<T> {
    pub(crate) fn is_null(&self) -> bool {
        self.0.is_null()
    }

    pub(crate) fn put(&self, value: T) -> Result<(), Error> {
        // SAFETY: a non-null pointer has room for one value.
        unsafe { self.fill(&[value]) }
    }

    /// Writes an optional output parameter.
    pub(crate) fn write_optional(&self, value: T) {
        // Null means that the caller does not want the value.
        let _ = self.put(value);
    }

    /// Writes consecutive values.
    ///
    /// # Safety
    /// The client must have provided room for them.
    pub(crate) unsafe fn fill(&self, values: &[T]) -> Result<(), Error> {
        if self.0.is_null() {
            return Err(CS::InvalidParam.into());
        }
        for (at, value) in values.iter().enumerate() {
            // SAFETY: the client provides room for this many values.
            unsafe { self.0.add(at).write_unaligned(*value) };
        }
        Ok(())
    }

    /// Reads the current value of an in/out parameter.
    pub(crate) fn get(&self) -> Result<T, Error> {
        In(self.0.cast_const()).get()
    }
}

/// A nullable pointer to one or more values.
#[repr(transparent)]
pub struct In<T>(*const T);

impl<T: Copy> In<T> {
    pub(crate) fn get(&self) -> Result<T, Error> {
        // SAFETY: a non-null pointer points to a value.
        (!self.0.is_null())
            .then(|| unsafe { self.0.read_unaligned() })
            .ok_or(CS::InvalidParam.into())
    }

    /// Reads `count` values.
    ///
    /// # Safety
    /// The client must have provided that many.
    pub(crate) unsafe fn all(&self, count: usize) -> Result<Vec<T>, Error> {
        if self.0.is_null() && count > 0 {
            return Err(CS::InvalidParam.into());
        }
        // SAFETY: the client guarantees `count` values.
        Ok((0..count).map(|at| unsafe { self.0.add(at).read_unaligned() }).collect())
    }

    /// Reinterprets a pointer to a larger struct as a pointer to its prefix.
    pub(crate) fn start_of<U>(other: &In<U>) -> In<T> {
        In(other.0.cast())
    }
}

/// A nullable pointer to a NUL-terminated string.
#[repr(transparent)]
pub struct Text(*const c_char);

impl Text {
    pub(crate) fn is_null(&self) -> bool {
        self.0.is_null()
    }

    /// The string. Names are ASCII, so invalid UTF-8 is rejected.
    pub(crate) fn get(&self) -> Result<&str, Error> {
        if self.0.is_null() {
            return Err(CS::InvalidParam.into());
        }
        // SAFETY: the string is NUL-terminated and unchanged until the call returns.
        let text = unsafe { CStr::from_ptr(self.0) };
        text.to_str().map_err(|_| CS::InvalidParam.into())
    }
}

/// A part of a message, `struct iovec`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Part {
    start: *const u8,
    length: usize,
}

impl Part {
    pub(crate) fn new(start: In<u8>, length: usize) -> Part {
        Part { start: start.0, length }
    }

    pub(crate) fn bytes(&self) -> Result<&[u8], Error> {
        if self.length == 0 {
            return Ok(&[]);
        }
        if self.start.is_null() || self.length > isize::MAX as usize {
            return Err(CS::InvalidParam.into());
        }
        // SAFETY: the client guarantees this many bytes, unchanged until the call returns.
        Ok(unsafe { std::slice::from_raw_parts(self.start, self.length) })
    }
}

/// An opaque client pointer that is only stored and returned.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct OpaquePtr(pub(crate) *mut c_void);

// SAFETY: this crate never dereferences the pointer.
unsafe impl Send for OpaquePtr {}
// SAFETY: as above.
unsafe impl Sync for OpaquePtr {}

/// Allocates memory that the client releases with `free`. Returns null on failure.
pub(crate) fn allocate(size: usize) -> *mut c_void {
    // SAFETY: any size is allowed.
    unsafe { libc::malloc(size.max(1)) }
}

/// # Safety
/// The memory must come from [`allocate`], and not be used again.
pub(crate) unsafe fn free(memory: OpaquePtr) {
    // SAFETY: the client passes only pointers that it received, each once.
    unsafe { libc::free(memory.0) };
}

/// Copies a string; the client releases it with `free`.
pub(crate) fn text(text: &str) -> Result<*mut c_char, Error> {
    let text = CString::new(text).map_err(|_| CS::Library)?;
    // SAFETY: the string is NUL-terminated.
    let copy = unsafe { libc::strdup(text.as_ptr()) };
    if copy.is_null() { Err(CS::NoMemory.into()) } else { Ok(copy) }
}

/// Copies a list of strings; the client releases each string and the list with `free`.
pub(crate) fn texts(all: &[String]) -> Result<*mut *mut c_char, Error> {
    let list = allocate(size_of::<*mut c_char>() * all.len()).cast::<*mut c_char>();
    if list.is_null() {
        return Err(CS::NoMemory.into());
    }
    for (at, one) in all.iter().enumerate() {
        let copy = text(one)?;
        // SAFETY: `list` has room for all entries.
        unsafe { list.add(at).write(copy) };
    }
    Ok(list)
}

/// Bytes in a socket's send queue that the peer has not read yet.
pub(crate) fn queued(socket: libc::c_int) -> usize {
    let mut bytes: libc::c_int = 0;
    // SAFETY: `bytes` is valid for writing. On an error it stays 0.
    unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).unwrap_or(0)
}
