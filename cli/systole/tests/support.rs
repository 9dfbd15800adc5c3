//! Code that several test modules share.

#[path = "../../../crm/scheduler/tests/support/random.rs"]
pub(crate) mod random;
pub(crate) mod schema;
#[path = "../../../crm/scheduler/tests/support/small.rs"]
pub(crate) mod small;
