//! A TLS session on in-memory buffers; the caller performs the network I/O.

use std::ffi::{c_char, c_int, c_uint, c_void};
use std::ptr::{NonNull, null, null_mut};

use crm_remote::PSK_IDENTITY;
use zeroize::Zeroizing;

use crate::access::{Access, CertificateFiles};
use crate::gnutls::{self, Datum, Functions, Handle, functions};

/// Receive buffer size: the maximum size of a TLS record.
const RECORD_MAX: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Server,
}

/// A fatal session error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The peer closed the session.
    Ended,
    /// The peer rejected the key or certificate, with this alert.
    Refused(String),
    /// The peer's certificate was rejected, for this reason.
    NotTrusted(&'static str),
    /// One side has only a key, and the other accepts only certificates.
    NothingInCommon,
    /// Any other error, with GnuTLS's message.
    Other(String),
}

/// State shared with the GnuTLS callbacks.
struct Buffers {
    session: Handle,
    functions: &'static Functions,
    /// Received, and not read by the library yet.
    incoming: Vec<u8>,
    /// Number of bytes of `incoming` that GnuTLS has consumed.
    read: usize,
    /// Whether the input has reached end of file.
    is_over: bool,
    outgoing: Vec<u8>,
    /// The pre-shared key for the server's lookup callback.
    key: Option<Zeroizing<Vec<u8>>>,
}

pub(crate) struct Session {
    /// Owned. A raw pointer, because the callbacks mutate the buffers while a method runs.
    buffers: NonNull<Buffers>,
    handle: Handle,
    functions: &'static Functions,
    /// Each handle with its destructor.
    credentials: Vec<(Handle, unsafe extern "C" fn(Handle))>,
}

// SAFETY: a GnuTLS session may be used by any thread, one at a time, and all methods that use it take `&mut
// self`. The buffers are reachable only through the session.
unsafe impl Send for Session {}

impl Session {
    /// Creates a session, reading the credential files.
    ///
    /// # Errors
    /// If a file or setting is unusable.
    pub(crate) fn new(side: Side, access: &Access) -> Result<Session, String> {
        let functions = functions()?;
        let certificates = access.certificates()?;
        // As in Pacemaker: a peer with a revoked certificate may still have the key.
        let key = match &certificates {
            Some(_) if side == Side::Server => None,
            _ => access.key()?,
        };
        let flags = gnutls::NONBLOCK
            | match side {
                Side::Client => gnutls::CLIENT,
                Side::Server => gnutls::SERVER,
            };
        let mut handle = null_mut();
        // SAFETY: the pointer is valid for writing the new session.
        check(functions, unsafe { (functions.init)(&raw mut handle, flags) }, "a new session")?;
        let server_key = if side == Side::Server { key.clone() } else { None };
        let buffers = Box::new(Buffers {
            session: handle,
            functions,
            incoming: Vec::new(),
            read: 0,
            is_over: false,
            outgoing: Vec::new(),
            key: server_key,
        });
        let buffers = NonNull::from(Box::leak(buffers));
        let mut session = Session { buffers, handle, functions, credentials: Vec::new() };
        session.connect_buffers();
        let priorities = access.priorities()?;
        // SAFETY: the string is copied, and the error position is not requested.
        let set =
            unsafe { (functions.priority_set_direct)(handle, priorities.as_ptr(), null_mut()) };
        check(functions, set, "PCMK_tls_priorities")?;
        if side == Side::Client && access.prime_bits_min() > 0 {
            // SAFETY: the call only sets an integer option.
            unsafe { (functions.dh_set_prime_bits)(handle, access.prime_bits_min()) };
        }
        if let Some(mut key) = key {
            session.use_key(side, &mut key)?;
        }
        if let Some(files) = certificates {
            session.use_certificates(side, &files)?;
        }
        Ok(session)
    }

    fn connect_buffers(&mut self) {
        let buffers = self.buffers.as_ptr().cast();
        // SAFETY: the buffers live as long as the session, and the functions have the expected types.
        unsafe {
            (self.functions.session_set_ptr)(self.handle, buffers);
            (self.functions.transport_set_ptr)(self.handle, buffers);
            (self.functions.transport_set_push_function)(self.handle, push);
            (self.functions.transport_set_pull_function)(self.handle, pull);
            (self.functions.transport_set_pull_timeout_function)(self.handle, has_data);
        }
    }

    fn use_key(&mut self, side: Side, key: &mut Zeroizing<Vec<u8>>) -> Result<(), String> {
        let functions = self.functions;
        let (allocate, free) = match side {
            Side::Client => {
                (functions.psk_allocate_client_credentials, functions.psk_free_client_credentials)
            }
            Side::Server => {
                (functions.psk_allocate_server_credentials, functions.psk_free_server_credentials)
            }
        };
        let credentials = self.allocate(allocate, free)?;
        if side == Side::Client {
            let identity = format!("{PSK_IDENTITY}\0");
            let datum = Datum { data: key.as_mut_ptr(), size: key.len() as c_uint };
            // SAFETY: the identity ends with a NUL, and both are copied.
            let set = unsafe {
                (functions.psk_set_client_credentials)(
                    credentials,
                    identity.as_ptr().cast(),
                    &raw const datum,
                    gnutls::RAW_KEY,
                )
            };
            check(functions, set, "the key")?;
        } else {
            // SAFETY: the credentials are those of a server, and the function has the expected type.
            let set = unsafe {
                (functions.psk_set_server_credentials_function)(credentials, find_key);
                (functions.psk_set_server_known_dh_params)(credentials, gnutls::MEDIUM)
            };
            check(functions, set, "the parameters for a key exchange")?;
        }
        self.set_credentials(gnutls::BY_KEY, credentials)
    }

    fn use_certificates(&mut self, side: Side, files: &CertificateFiles) -> Result<(), String> {
        let functions = self.functions;
        let credentials = self.allocate(
            functions.certificate_allocate_credentials,
            functions.certificate_free_credentials,
        )?;
        let named = |set: c_int, file: &std::ffi::CStr| {
            check(functions, set, &file.to_string_lossy()).map(|_| set)
        };
        // SAFETY: all paths are NUL-terminated.
        let authorities = unsafe {
            let file = files.authority.as_ptr();
            (functions.certificate_set_x509_trust_file)(credentials, file, gnutls::PEM)
        };
        if named(authorities, &files.authority)? == 0 {
            return Err(format!("{} has no certificate", files.authority.to_string_lossy()));
        }
        if let Some(revoked) = &files.revoked {
            // SAFETY: as above.
            let set = unsafe {
                let file = revoked.as_ptr();
                (functions.certificate_set_x509_crl_file)(credentials, file, gnutls::PEM)
            };
            named(set, revoked)?;
        }
        // SAFETY: as above.
        let set = unsafe {
            let (own, key) = (files.own.as_ptr(), files.key.as_ptr());
            (functions.certificate_set_x509_key_file)(credentials, own, key, gnutls::PEM)
        };
        named(set, &files.own)?;
        // SAFETY: the host name is null and thus not checked. As in Pacemaker, the CA is the cluster's own.
        unsafe {
            (functions.session_set_verify_cert)(self.handle, null(), 0);
            if side == Side::Server {
                let required = gnutls::CERTIFICATE_REQUIRED;
                (functions.certificate_server_set_request)(self.handle, required);
            }
        }
        self.set_credentials(gnutls::BY_CERTIFICATE, credentials)
    }

    fn allocate(
        &mut self,
        allocate: unsafe extern "C" fn(*mut Handle) -> c_int,
        free: unsafe extern "C" fn(Handle),
    ) -> Result<Handle, String> {
        let mut credentials = null_mut();
        // SAFETY: the pointer is valid for writing the new credentials.
        let allocated = unsafe { allocate(&raw mut credentials) };
        check(self.functions, allocated, "new credentials")?;
        self.credentials.push((credentials, free));
        Ok(credentials)
    }

    fn set_credentials(&mut self, kind: c_int, credentials: Handle) -> Result<(), String> {
        // SAFETY: the credentials are of this kind, and live as long as the session.
        let set = unsafe { (self.functions.credentials_set)(self.handle, kind, credentials) };
        check(self.functions, set, "the credentials")
    }

    fn buffers(&mut self) -> &mut Buffers {
        // SAFETY: access is exclusive: callbacks run only within GnuTLS calls, and no reference is held
        // across those.
        unsafe { self.buffers.as_mut() }
    }

    /// Appends received bytes; an empty slice signals end of file.
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        let buffers = self.buffers();
        buffers.is_over |= bytes.is_empty();
        if buffers.read == buffers.incoming.len() {
            buffers.incoming.clear();
            buffers.read = 0;
        }
        buffers.incoming.extend_from_slice(bytes);
    }

    /// Whether the library has not read everything that was received.
    pub(crate) fn has_unread(&mut self) -> bool {
        let buffers = self.buffers();
        buffers.read < buffers.incoming.len()
    }

    /// The bytes waiting to be sent.
    pub(crate) fn outgoing(&mut self) -> &[u8] {
        &self.buffers().outgoing
    }

    /// Removes the first `count` bytes of [`Session::outgoing`] after they have been sent.
    pub(crate) fn sent(&mut self, count: usize) {
        let outgoing = &mut self.buffers().outgoing;
        outgoing.drain(..count);
        // Release the memory of a large message.
        if outgoing.is_empty() {
            *outgoing = Vec::new();
        }
    }

    /// Continues the handshake and returns whether it is complete. On failure, sends an alert to the peer.
    pub(crate) fn handshake(&mut self) -> Result<bool, Fault> {
        // SAFETY: the session is fully initialized.
        let result = unsafe { (self.functions.handshake)(self.handle) };
        let outcome = self.outcome(result as isize).map(|done| done.is_some());
        if matches!(outcome, Err(Fault::NotTrusted(_) | Fault::NothingInCommon | Fault::Other(_))) {
            // SAFETY: as above. Nothing is sent if the error has no matching alert.
            unsafe { (self.functions.alert_send_appropriate)(self.handle, result) };
        }
        outcome
    }

    /// Encrypts data, as a separate TLS record if it fits into one.
    pub(crate) fn send(&mut self, mut data: &[u8]) -> Result<(), Fault> {
        while !data.is_empty() {
            // SAFETY: the pointer and the length are those of the slice.
            let sent = unsafe {
                (self.functions.record_send)(self.handle, data.as_ptr().cast(), data.len())
            };
            // No retry is needed, because the buffer accepts all data.
            let sent = self.outcome(sent)?.unwrap_or_default();
            data = data.get(sent..).unwrap_or_default();
        }
        Ok(())
    }

    /// Decrypts one received record; `None` if no complete record is available.
    pub(crate) fn read(&mut self) -> Result<Option<Vec<u8>>, Fault> {
        let mut record = vec![0; RECORD_MAX];
        // SAFETY: the pointer and the length are those of the vector.
        let read = unsafe {
            (self.functions.record_recv)(self.handle, record.as_mut_ptr().cast(), record.len())
        };
        match self.outcome(read)? {
            Some(0) => Err(Fault::Ended),
            Some(count) => {
                record.truncate(count);
                Ok(Some(record))
            }
            None => Ok(None),
        }
    }

    /// Closes the sending direction.
    pub(crate) fn end(&mut self) {
        // SAFETY: the session is fully initialized. It is closing anyway, so the result is ignored.
        unsafe { (self.functions.bye)(self.handle, gnutls::WRITE_ONLY) };
    }

    /// Interprets a GnuTLS return value; `None` if more data is needed.
    fn outcome(&mut self, result: isize) -> Result<Option<usize>, Fault> {
        if let Ok(count) = usize::try_from(result) {
            return Ok(Some(count));
        }
        let error = c_int::try_from(result).unwrap_or(c_int::MIN);
        match error {
            gnutls::AGAIN | gnutls::INTERRUPTED => Ok(None),
            gnutls::PREMATURE_END | gnutls::HUNG_UP => Err(Fault::Ended),
            gnutls::NO_CREDENTIALS => Err(Fault::NothingInCommon),
            gnutls::NOT_VERIFIED => {
                // SAFETY: the session is fully initialized.
                let why = unsafe { (self.functions.session_get_verify_cert_status)(self.handle) };
                Err(Fault::NotTrusted(if why & gnutls::REVOKED != 0 {
                    "was revoked (PCMK_crl_file)"
                } else if why & gnutls::EXPIRED != 0 {
                    "has expired"
                } else {
                    "was not issued by the CA in PCMK_ca_file"
                }))
            }
            gnutls::FATAL_ALERT => {
                // SAFETY: the session is fully initialized.
                let alert = unsafe { (self.functions.alert_get)(self.handle) };
                Err(Fault::Refused(self.functions.alert(alert)))
            }
            // SAFETY: the function accepts any error code.
            _ if unsafe { (self.functions.error_is_fatal)(error) } == 0 => Ok(None),
            _ => Err(Fault::Other(self.functions.describe(error))),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // SAFETY: each handle is released once, the session first because it uses the others.
        unsafe {
            (self.functions.deinit)(self.handle);
            for (credentials, free) in self.credentials.drain(..) {
                free(credentials);
            }
            drop(Box::from_raw(self.buffers.as_ptr()));
        }
    }
}

fn check(functions: &Functions, result: c_int, what: &str) -> Result<(), String> {
    if result < 0 {
        return Err(format!("{what} cannot be used for TLS: {}", functions.describe(result)));
    }
    Ok(())
}

/// Transport callback: buffers outgoing data.
unsafe extern "C" fn push(buffers: Handle, data: *const c_void, length: usize) -> isize {
    // SAFETY: the first argument is the transport pointer, which is not otherwise used during a GnuTLS call.
    // The other arguments describe the data to send.
    let (buffers, data) = unsafe {
        (&mut *buffers.cast::<Buffers>(), std::slice::from_raw_parts(data.cast::<u8>(), length))
    };
    buffers.outgoing.extend_from_slice(data);
    length as isize
}

/// Transport callback: supplies received data.
unsafe extern "C" fn pull(buffers: Handle, data: *mut c_void, length: usize) -> isize {
    // SAFETY: as for `push`.
    let buffers = unsafe { &mut *buffers.cast::<Buffers>() };
    let waiting = buffers.incoming.get(buffers.read..).unwrap_or_default();
    let count = waiting.len().min(length);
    if count == 0 && !buffers.is_over {
        // SAFETY: the call only sets the errno of the calling session.
        unsafe { (buffers.functions.transport_set_errno)(buffers.session, libc::EAGAIN) };
        return -1;
    }
    // SAFETY: GnuTLS provides room for `length` bytes, which may be uninitialised.
    unsafe { std::ptr::copy_nonoverlapping(waiting.as_ptr(), data.cast::<u8>(), count) };
    buffers.read += count;
    count as isize
}

/// Transport callback: reports whether data is available, without blocking.
unsafe extern "C" fn has_data(buffers: Handle, _milliseconds: c_uint) -> c_int {
    // SAFETY: as for `push`.
    let buffers = unsafe { &*buffers.cast::<Buffers>() };
    c_int::from(buffers.read < buffers.incoming.len() || buffers.is_over)
}

/// Server callback: supplies the pre-shared key, regardless of the client's identity.
unsafe extern "C" fn find_key(session: Handle, _name: *const c_char, key: *mut Datum) -> c_int {
    let Ok(functions) = functions() else { return -1 };
    // SAFETY: the session pointer refers to its buffers, which are not otherwise used during a GnuTLS call.
    let buffers = unsafe { &*(functions.session_get_ptr)(session).cast::<Buffers>() };
    let Some(known) = &buffers.key else { return -1 };
    // SAFETY: GnuTLS frees the copy with the C allocator, unless a program installs another one. The copy has
    // the length of the key.
    unsafe {
        let copy = libc::malloc(known.len()).cast::<u8>();
        if copy.is_null() {
            return -1;
        }
        copy.copy_from_nonoverlapping(known.as_ptr(), known.len());
        key.write(Datum { data: copy, size: known.len() as c_uint });
    }
    0
}
