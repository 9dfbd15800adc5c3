//! The ways in which this host resets itself: on request, through its watchdog, or after a message on an SBD
//! disk.

pub(crate) mod fail_fast;
pub(crate) mod feed_thread;
pub(crate) mod host;
pub(crate) mod sbd;
pub(crate) mod sbd_watch;
pub(crate) mod watchdog;
pub(crate) mod watchdog_drivers;
pub(crate) mod watchdog_search;
