//! Tells errors that end the whole import from those that concern one service.

/// An error that aborts the import. Other errors only skip the affected service.
#[derive(Debug)]
pub(crate) struct Fatal(pub(crate) anyhow::Error);

impl std::fmt::Display for Fatal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for Fatal {}
