//! The model of the CIB for the jobs that follow a change. They run within seconds of each other, and reading a large
//! configuration is most of their work, so they share one. It is freed afterwards.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use cib_model::{Model, ModelCache, Time};
use cib_xml::Doc;
use tokio::runtime::Handle;

/// Longer than the delays with which the jobs follow one change. It only saves time: a later job reads the model again.
const KEPT_FOR: Duration = Duration::from_secs(10);

static SHARED: Mutex<Weak<Mutex<ModelCache>>> = Mutex::new(Weak::new());

/// Call it on one of the runtime's blocking threads: it waits for another job that is reading.
pub(crate) fn read(cib: &Arc<Doc>, now: Time) -> Arc<Model> {
    let cache = {
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let cache = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&cache);
        cache
    };
    // After a panic, the cache still holds its previous content, or is empty.
    let model = cache.lock().unwrap_or_else(PoisonError::into_inner).read(cib, now);

    Handle::current().spawn(async move {
        tokio::time::sleep(KEPT_FOR).await;
        // Freeing a large configuration would delay the main loop.
        tokio::task::spawn_blocking(move || drop(cache));
    });
    Arc::new(model)
}
