//! Return values of the C entry points.

use std::panic::{AssertUnwindSafe, catch_unwind};

use membership_api::CS;

/// `cs_error_t`.
pub(crate) type Error = u32;

/// `CS_OK`.
pub(crate) const OK: u32 = 1;

/// Runs the body of a C entry point, preventing panics from unwinding into the caller.
pub(crate) fn guard(work: impl FnOnce() -> Result<(), Error>) -> u32 {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(Ok(())) => OK,
        Ok(Err(error)) => error,
        Err(_) => CS::Library.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_an_error() {
        assert_eq!(guard(|| panic!("expected")), 2);
        assert_eq!(guard(|| Err(CS::Access.into())), 11);
        assert_eq!(guard(|| Ok(())), OK);
    }
}
