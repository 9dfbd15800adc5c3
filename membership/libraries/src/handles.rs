//! Numeric handles for objects opened by the client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use membership_api::CS;

use crate::calls::Error;

/// Open objects by handle. Handles are never reused.
pub(crate) struct Handles<T> {
    last: AtomicU64,
    all: RwLock<BTreeMap<u64, Arc<T>>>,
}

impl<T> Handles<T> {
    pub(crate) const fn new() -> Handles<T> {
        Handles { last: AtomicU64::new(0), all: RwLock::new(BTreeMap::new()) }
    }

    pub(crate) fn add(&self, value: T) -> u64 {
        let number = 1 + self.last.fetch_add(1, Ordering::Relaxed);
        let mut all = self.all.write().unwrap_or_else(PoisonError::into_inner);
        all.insert(number, Arc::new(value));
        number
    }

    pub(crate) fn get(&self, number: u64) -> Result<Arc<T>, Error> {
        let all = self.all.read().unwrap_or_else(PoisonError::into_inner);
        all.get(&number).cloned().ok_or(CS::BadHandle.into())
    }

    pub(crate) fn remove(&self, number: u64) -> Result<Arc<T>, Error> {
        let mut all = self.all.write().unwrap_or_else(PoisonError::into_inner);
        all.remove(&number).ok_or(CS::BadHandle.into())
    }

    /// Keeps only the entries that match the predicate.
    pub(crate) fn retain(&self, keep: impl Fn(&T) -> bool) {
        let mut all = self.all.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, value| keep(value));
    }
}
