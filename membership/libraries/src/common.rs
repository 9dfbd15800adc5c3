//! `libcorosync_common`: error names and conversions.

use std::ffi::{CStr, c_char, c_int};

use membership_api::CS;

use crate::calls::OK;

/// `cs_error_t` names by value. Unlisted values are unassigned.
const NAMES: [(u32, &CStr); 29] = [
    (1, c"success"),
    (2, c"CS_ERR_LIBRARY"),
    (3, c"CS_ERR_VERSION"),
    (4, c"CS_ERR_INIT"),
    (5, c"CS_ERR_TIMEOUT"),
    (6, c"CS_ERR_TRY_AGAIN"),
    (7, c"CS_ERR_INVALID_PARAM"),
    (8, c"CS_ERR_NO_MEMORY"),
    (9, c"CS_ERR_BAD_HANDLE"),
    (10, c"CS_ERR_BUSY"),
    (11, c"CS_ERR_ACCESS"),
    (12, c"CS_ERR_NOT_EXIST"),
    (13, c"CS_ERR_NAME_TOO_LONG"),
    (14, c"CS_ERR_EXIST"),
    (15, c"CS_ERR_NO_SPACE"),
    (16, c"CS_ERR_INTERRUPT"),
    (17, c"CS_ERR_NAME_NOT_FOUND"),
    (18, c"CS_ERR_NO_RESOURCES"),
    (19, c"CS_ERR_NOT_SUPPORTED"),
    (20, c"CS_ERR_BAD_OPERATION"),
    (21, c"CS_ERR_FAILED_OPERATION"),
    (22, c"CS_ERR_MESSAGE_ERROR"),
    (23, c"CS_ERR_QUEUE_FULL"),
    (24, c"CS_ERR_QUEUE_NOT_AVAILABLE"),
    (25, c"CS_ERR_BAD_FLAGS"),
    (26, c"CS_ERR_TOO_BIG"),
    (27, c"CS_ERR_NO_SECTIONS"),
    (28, c"CS_ERR_CONTEXT_NOT_FOUND"),
    (30, c"CS_ERR_TOO_MANY_GROUPS"),
];

/// The name of an error.
#[unsafe(no_mangle)]
pub extern "C" fn cs_strerror(error: u32) -> *const c_char {
    let name = match error {
        100 => c"CS_ERR_SECURITY",
        _ => NAMES.iter().find(|(number, _)| *number == error).map_or(c"unknown error", |(_, n)| n),
    };
    name.as_ptr()
}

/// Converts a negative `errno`, or success, to a `cs_error_t`.
#[unsafe(no_mangle)]
pub extern "C" fn qb_to_cs_error(result: c_int) -> u32 {
    let error = match result.saturating_neg() {
        ..=0 => return OK,
        libc::EBADF => CS::BadHandle,
        libc::ENOMEM => CS::NoMemory,
        libc::ENOMSG | libc::ENOBUFS | libc::ETIMEDOUT | libc::EAGAIN => CS::TryAgain,
        libc::EBADE => CS::FailedOperation,
        libc::ETIME => CS::Timeout,
        libc::EINVAL => CS::InvalidParam,
        libc::EBUSY => CS::Busy,
        libc::EACCES => CS::Access,
        libc::EOVERFLOW => CS::NameTooLong,
        libc::EEXIST => CS::Exist,
        libc::ENOSPC => CS::NoSpace,
        libc::EINTR => return 16,
        libc::ENOENT | libc::ENODEV => CS::NotExist,
        libc::ENOSYS | libc::ENOTSUP => CS::NotSupported,
        libc::EBADMSG => CS::MessageError,
        libc::EMSGSIZE | libc::E2BIG => CS::TooBig,
        _ => CS::Library,
    };
    error.into()
}

/// Converts the result of a handle database function to a `cs_error_t`.
#[unsafe(no_mangle)]
pub extern "C" fn hdb_error_to_cs(result: c_int) -> u32 {
    match result.saturating_neg() {
        0 => OK,
        libc::EBADF => CS::BadHandle.into(),
        libc::ENOMEM => CS::NoMemory.into(),
        libc::EMFILE => CS::NoResources.into(),
        libc::EACCES => CS::Access.into(),
        _ => CS::Library.into(),
    }
}
