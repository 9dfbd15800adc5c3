//! Bindings to the system's GnuTLS library.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::sync::OnceLock;

/// The soname, unchanged since GnuTLS 3.4 (2015).
const LIBRARY: &CStr = c"libgnutls.so.30";

/// `gnutls_session_t`, or a credentials handle of any type.
pub(crate) type Handle = *mut c_void;

/// `gnutls_datum_t`.
#[repr(C)]
pub(crate) struct Datum {
    pub(crate) data: *mut u8,
    pub(crate) size: c_uint,
}

pub(crate) type Push = unsafe extern "C" fn(Handle, *const c_void, usize) -> isize;
pub(crate) type Pull = unsafe extern "C" fn(Handle, *mut c_void, usize) -> isize;
pub(crate) type PullTimeout = unsafe extern "C" fn(Handle, c_uint) -> c_int;
pub(crate) type FindKey = unsafe extern "C" fn(Handle, *const c_char, *mut Datum) -> c_int;

pub(crate) const SERVER: c_uint = 1;
pub(crate) const CLIENT: c_uint = 1 << 1;
pub(crate) const NONBLOCK: c_uint = 1 << 3;
pub(crate) const BY_CERTIFICATE: c_int = 1;
pub(crate) const BY_KEY: c_int = 4;
pub(crate) const CERTIFICATE_REQUIRED: c_int = 2;
pub(crate) const PEM: c_int = 1;
pub(crate) const RAW_KEY: c_int = 0;
/// Groups of at least 2048 bits.
pub(crate) const MEDIUM: c_int = 35;
pub(crate) const WRITE_ONLY: c_int = 1;

pub(crate) const FATAL_ALERT: c_int = -12;
pub(crate) const AGAIN: c_int = -28;
pub(crate) const NO_CREDENTIALS: c_int = -32;
pub(crate) const INTERRUPTED: c_int = -52;
pub(crate) const PREMATURE_END: c_int = -110;
/// Premature termination during the handshake.
pub(crate) const HUNG_UP: c_int = -328;
pub(crate) const NOT_VERIFIED: c_int = -348;

/// Certificate verification status bits.
pub(crate) const REVOKED: c_uint = 1 << 5;
pub(crate) const EXPIRED: c_uint = 1 << 10;

/// Declares the functions with the types of gnutls.h, and looks them up by their names.
macro_rules! functions {
    ($($name:ident: $type:ty,)*) => {
        pub(crate) struct Functions { $(pub(crate) $name: $type,)* }

        impl Functions {
            fn load() -> Result<Functions, String> {
                // SAFETY: the name is a C string. The library has no requirements on when it is loaded.
                let library = unsafe { libc::dlopen(LIBRARY.as_ptr(), libc::RTLD_NOW) };
                if library.is_null() {
                    return Err(format!(
                        "{} cannot be loaded: install GnuTLS (libgnutls30 on Debian, gnutls on others)",
                        LIBRARY.to_string_lossy()
                    ));
                }
                $(
                    let name = concat!("gnutls_", stringify!($name), "\0");
                    // SAFETY: the library is open, and the name ends with a NUL.
                    let $name = unsafe { libc::dlsym(library, name.as_ptr().cast()) };
                    if $name.is_null() {
                        return Err(format!("{} has no {name}", LIBRARY.to_string_lossy()));
                    }
                )*
                // SAFETY: these are the functions with those names in gnutls.h, whose types they have
                // here. The library is never closed.
                Ok(unsafe { Functions { $($name: std::mem::transmute::<Handle, $type>($name),)* } })
            }
        }
    };
}

functions! {
    init: unsafe extern "C" fn(*mut Handle, c_uint) -> c_int,
    deinit: unsafe extern "C" fn(Handle),
    priority_set_direct: unsafe extern "C" fn(Handle, *const c_char, *mut *const c_char) -> c_int,
    credentials_set: unsafe extern "C" fn(Handle, c_int, Handle) -> c_int,
    session_set_ptr: unsafe extern "C" fn(Handle, Handle),
    session_get_ptr: unsafe extern "C" fn(Handle) -> Handle,
    session_set_verify_cert: unsafe extern "C" fn(Handle, *const c_char, c_uint),
    session_get_verify_cert_status: unsafe extern "C" fn(Handle) -> c_uint,
    dh_set_prime_bits: unsafe extern "C" fn(Handle, c_uint),
    psk_allocate_client_credentials: unsafe extern "C" fn(*mut Handle) -> c_int,
    psk_free_client_credentials: unsafe extern "C" fn(Handle),
    psk_set_client_credentials:
        unsafe extern "C" fn(Handle, *const c_char, *const Datum, c_int) -> c_int,
    psk_allocate_server_credentials: unsafe extern "C" fn(*mut Handle) -> c_int,
    psk_free_server_credentials: unsafe extern "C" fn(Handle),
    psk_set_server_credentials_function: unsafe extern "C" fn(Handle, FindKey),
    psk_set_server_known_dh_params: unsafe extern "C" fn(Handle, c_int) -> c_int,
    certificate_allocate_credentials: unsafe extern "C" fn(*mut Handle) -> c_int,
    certificate_free_credentials: unsafe extern "C" fn(Handle),
    certificate_set_x509_trust_file: unsafe extern "C" fn(Handle, *const c_char, c_int) -> c_int,
    certificate_set_x509_crl_file: unsafe extern "C" fn(Handle, *const c_char, c_int) -> c_int,
    certificate_set_x509_key_file:
        unsafe extern "C" fn(Handle, *const c_char, *const c_char, c_int) -> c_int,
    certificate_server_set_request: unsafe extern "C" fn(Handle, c_int),
    transport_set_ptr: unsafe extern "C" fn(Handle, Handle),
    transport_set_push_function: unsafe extern "C" fn(Handle, Push),
    transport_set_pull_function: unsafe extern "C" fn(Handle, Pull),
    transport_set_pull_timeout_function: unsafe extern "C" fn(Handle, PullTimeout),
    transport_set_errno: unsafe extern "C" fn(Handle, c_int),
    handshake: unsafe extern "C" fn(Handle) -> c_int,
    record_send: unsafe extern "C" fn(Handle, *const c_void, usize) -> isize,
    record_recv: unsafe extern "C" fn(Handle, *mut c_void, usize) -> isize,
    bye: unsafe extern "C" fn(Handle, c_int) -> c_int,
    error_is_fatal: unsafe extern "C" fn(c_int) -> c_int,
    strerror: unsafe extern "C" fn(c_int) -> *const c_char,
    alert_get: unsafe extern "C" fn(Handle) -> c_int,
    alert_send_appropriate: unsafe extern "C" fn(Handle, c_int) -> c_int,
    alert_get_name: unsafe extern "C" fn(c_int) -> *const c_char,
}

/// The library, loaded at the first call.
pub(crate) fn functions() -> Result<&'static Functions, String> {
    static FUNCTIONS: OnceLock<Result<Functions, String>> = OnceLock::new();
    FUNCTIONS.get_or_init(Functions::load).as_ref().map_err(Clone::clone)
}

impl Functions {
    /// GnuTLS's message for an error code.
    pub(crate) fn describe(&self, error: c_int) -> String {
        // SAFETY: the function accepts any code and returns a static string or null.
        text(unsafe { (self.strerror)(error) })
    }

    /// The name of an alert.
    pub(crate) fn alert(&self, number: c_int) -> String {
        // SAFETY: as above.
        text(unsafe { (self.alert_get_name)(number) })
    }
}

fn text(constant: *const c_char) -> String {
    if constant.is_null() {
        return "unknown error".to_owned();
    }
    // SAFETY: the pointer is a static string in the library, which is never unloaded.
    unsafe { CStr::from_ptr(constant) }.to_string_lossy().into_owned()
}
