//! The child process that checks a password, and its bindings to libpam.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::mem::transmute;
use std::ptr;

/// The subcommand that checks a password; its argument is the PAM service name.
pub const CHECK_PASSWORD: &str = "check-password";

/// Checks a password. Standard input has one line each for the user and the client host, followed by the
/// password.
///
/// # Errors
/// If the login is rejected.
pub fn check_password(service: &str) -> Result<(), String> {
    let input = common_fs::bounded::text(std::io::stdin(), common_fs::SETTINGS_MAX)
        .map_err(|error| error.to_string())?;
    let mut lines = input.splitn(3, '\n');
    let mut next = || CString::new(lines.next().unwrap_or_default()).map_err(|e| e.to_string());
    let (user, host, password) = (next()?, next()?, next()?);
    let service = CString::new(service).map_err(|error| error.to_string())?;
    Pam::load()?.check(&service, &user, &host, &password)
}

// From `security/_pam_types.h` of Linux-PAM, whose binary interface does not change.
const SUCCESS: c_int = 0;
const BUFFER_ERROR: c_int = 5;
const CONVERSATION_ERROR: c_int = 19;
const PROMPT_ECHO_OFF: c_int = 1;
const PROMPT_ECHO_ON: c_int = 2;
const ITEM_USER: c_int = 2;
const ITEM_TTY: c_int = 3;
const ITEM_HOST: c_int = 4;
const SILENT: c_int = 0x8000;
const NO_EMPTY_PASSWORD: c_int = 1;

type Handle = *mut c_void;

#[repr(C)]
struct Message {
    style: c_int,
    text: *const c_char,
}

#[repr(C)]
struct Reply {
    text: *mut c_char,
    unused: c_int,
}

type Converse =
    unsafe extern "C" fn(c_int, *mut *const Message, *mut *mut Reply, *mut c_void) -> c_int;

#[repr(C)]
struct Conversation {
    converse: Converse,
    password: *mut c_void,
}

type Start =
    unsafe extern "C" fn(*const c_char, *const c_char, *const Conversation, *mut Handle) -> c_int;
type SetItem = unsafe extern "C" fn(Handle, c_int, *const c_void) -> c_int;
type GetItem = unsafe extern "C" fn(Handle, c_int, *mut *const c_void) -> c_int;
type ErrorText = unsafe extern "C" fn(Handle, c_int) -> *const c_char;
type Step = unsafe extern "C" fn(Handle, c_int) -> c_int;

/// The functions of libpam. It is loaded only here, so it is neither a build nor a runtime dependency of the
/// rest of the program.
struct Pam {
    start: Start,
    set_item: SetItem,
    get_item: GetItem,
    authenticate: Step,
    account: Step,
    error: ErrorText,
    end: Step,
}

impl Pam {
    fn load() -> Result<Pam, String> {
        // SAFETY: loads a library of the system, whose initialization has no requirements.
        let library = unsafe { libc::dlopen(c"libpam.so.0".as_ptr(), libc::RTLD_NOW) };
        if library.is_null() {
            return Err("the library libpam.so.0 is not installed".to_owned());
        }
        let find = |name: &CStr| {
            // SAFETY: the library is loaded and is never unloaded.
            let symbol = unsafe { libc::dlsym(library, name.as_ptr()) };
            match symbol.is_null() {
                true => Err(format!("libpam.so.0 has no function {}", name.to_string_lossy())),
                false => Ok(symbol),
            }
        };
        // SAFETY: these are functions with the types that `security/pam_appl.h` gives them.
        unsafe {
            Ok(Pam {
                start: transmute::<*mut c_void, Start>(find(c"pam_start")?),
                set_item: transmute::<*mut c_void, SetItem>(find(c"pam_set_item")?),
                get_item: transmute::<*mut c_void, GetItem>(find(c"pam_get_item")?),
                authenticate: transmute::<*mut c_void, Step>(find(c"pam_authenticate")?),
                account: transmute::<*mut c_void, Step>(find(c"pam_acct_mgmt")?),
                error: transmute::<*mut c_void, ErrorText>(find(c"pam_strerror")?),
                end: transmute::<*mut c_void, Step>(find(c"pam_end")?),
            })
        }
    }

    fn check(
        &self,
        service: &CStr,
        user: &CStr,
        host: &CStr,
        password: &CStr,
    ) -> Result<(), String> {
        let password = password.as_ptr().cast_mut().cast();
        let conversation = Conversation { converse: give_password, password };
        let mut handle: Handle = ptr::null_mut();
        // SAFETY: all strings are NUL-terminated, and they and the conversation outlive the handle, which is
        // used only between a successful start and its end.
        unsafe {
            let status = (self.start)(service.as_ptr(), user.as_ptr(), &conversation, &mut handle);
            if status != SUCCESS {
                return Err(format!("cannot initialize PAM (error {status})"));
            }
            let status = self.log_in(handle, user, host);
            let result = match status {
                SUCCESS => Ok(()),
                _ => {
                    let text = (self.error)(handle, status);
                    Err(match text.is_null() {
                        true => format!("error {status}"),
                        false => CStr::from_ptr(text).to_string_lossy().into_owned(),
                    })
                }
            };
            (self.end)(handle, status);
            result
        }
    }

    /// # Safety
    /// The handle must belong to a transaction that has been started and not ended.
    unsafe fn log_in(&self, handle: Handle, user: &CStr, host: &CStr) -> c_int {
        // SAFETY: PAM copies the items; the name that it returns is valid until the next call.
        unsafe {
            for (item, text) in [(ITEM_TTY, c"systole"), (ITEM_HOST, host)] {
                let status = (self.set_item)(handle, item, text.as_ptr().cast());
                if status != SUCCESS {
                    return status;
                }
            }
            for step in [self.authenticate, self.account] {
                let status = step(handle, SILENT | NO_EMPTY_PASSWORD);
                if status != SUCCESS {
                    return status;
                }
            }
            // A module may have changed the user name.
            let mut name = ptr::null();
            let status = (self.get_item)(handle, ITEM_USER, &mut name);
            let same = status == SUCCESS && !name.is_null() && CStr::from_ptr(name.cast()) == user;
            if same { SUCCESS } else { CONVERSATION_ERROR }
        }
    }
}

/// PAM conversation callback: supplies the password. PAM frees the replies.
unsafe extern "C" fn give_password(
    count: c_int,
    messages: *mut *const Message,
    replies: *mut *mut Reply,
    password: *mut c_void,
) -> c_int {
    let Ok(count) = usize::try_from(count) else { return CONVERSATION_ERROR };
    // SAFETY: PAM passes `count` messages, and the password is the string in `Conversation`. The replies are
    // allocated with the C allocator, because PAM releases them with `free`.
    unsafe {
        let answers: *mut Reply = libc::calloc(count.max(1), size_of::<Reply>()).cast();
        if answers.is_null() {
            return BUFFER_ERROR;
        }
        for at in 0..count {
            match (**messages.add(at)).style {
                PROMPT_ECHO_OFF => (*answers.add(at)).text = libc::strdup(password.cast()),
                PROMPT_ECHO_ON => {
                    (0..at).for_each(|done| libc::free((*answers.add(done)).text.cast()));
                    libc::free(answers.cast());
                    return CONVERSATION_ERROR;
                }
                // Information for the user.
                _ => {}
            }
        }
        *replies = answers;
    }
    SUCCESS
}
