//! Objects to Corosync's shutdown while the daemon runs, as Pacemaker does. The other nodes would fence this one.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::os::fd::RawFd;

use super::{DISPATCH_ALL, Handle, OK, TRY_AGAIN, check};

/// `COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST`. With any other flag, Corosync shuts down whatever the reply.
const REQUEST: c_int = 0;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_NO`.
const NO: c_int = 0;

/// `corosync_cfg_callbacks_t`.
#[repr(C)]
struct Callbacks {
    shutdown: unsafe extern "C" fn(Handle, c_int),
}

functions! {
    Cfg, c"libcfg.so.7",
    corosync_cfg_initialize: unsafe extern "C" fn(*mut Handle, *const Callbacks) -> c_int,
    corosync_cfg_finalize: unsafe extern "C" fn(Handle) -> c_int,
    corosync_cfg_fd_get: unsafe extern "C" fn(Handle, *mut c_int) -> c_int,
    corosync_cfg_dispatch: unsafe extern "C" fn(Handle, c_int) -> c_int,
    corosync_cfg_trackstart: unsafe extern "C" fn(Handle, u8) -> c_int,
    corosync_cfg_replyto_shutdown: unsafe extern "C" fn(Handle, c_int) -> c_int,
}

thread_local! {
    /// The flag of the request that has yet to be answered.
    static ASKED: Cell<Option<c_int>> = const { Cell::new(None) };
}

unsafe extern "C" fn asked(_: Handle, flag: c_int) {
    ASKED.set(Some(flag));
}

/// Corosync may shut down again once this is dropped.
pub(crate) struct Veto {
    cfg: Cfg,
    handle: Handle,
    fd: RawFd,
}

impl Veto {
    pub(crate) fn open() -> Result<Veto, String> {
        let cfg = Cfg::load()?;
        let callbacks = Callbacks { shutdown: asked };
        let (mut handle, mut fd) = (0, -1);

        // SAFETY: the calls follow the header, and the library copies the callbacks.
        unsafe {
            let code = (cfg.corosync_cfg_initialize)(&raw mut handle, &raw const callbacks);
            check("a connection to its cfg service", code)?;
            check("a descriptor", (cfg.corosync_cfg_fd_get)(handle, &raw mut fd))?;
        }
        Ok(Veto { cfg, handle, fd })
    }

    /// Asks to be consulted. Returns `Ok(false)` if the caller must retry.
    pub(crate) fn register(&self) -> Result<bool, String> {
        // SAFETY: the handle is open.
        match unsafe { (self.cfg.corosync_cfg_trackstart)(self.handle, 0) } {
            TRY_AGAIN => Ok(false),
            code => check("the subscription to its shutdown", code).map(|()| true),
        }
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.fd
    }

    /// Answers a pending request. The group's connection notices if Corosync has gone.
    pub(crate) fn dispatch(&self) {
        // SAFETY: the handle is open.
        let code = unsafe { (self.cfg.corosync_cfg_dispatch)(self.handle, DISPATCH_ALL) };
        let Some(flag) = ASKED.take().filter(|_| code == OK) else { return };

        if flag == REQUEST {
            tracing::warn!(
                "refusing to let Corosync shut down, because this node would be fenced: stop Systole first"
            );
        } else {
            tracing::warn!("Corosync is forced to shut down while this daemon runs");
        }
        // SAFETY: the handle is open. If Corosync is too busy for the reply, its timeout counts as the same.
        unsafe { (self.cfg.corosync_cfg_replyto_shutdown)(self.handle, NO) };
    }
}

impl Drop for Veto {
    fn drop(&mut self) {
        // SAFETY: the handle is open, and not used afterwards.
        unsafe { (self.cfg.corosync_cfg_finalize)(self.handle) };
    }
}
