//! Fire-and-forget tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Like [`tokio::spawn`], but with the future's type erased. That avoids compiling about a hundred functions
/// for each future type.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let work: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(work);
    tokio::spawn(work)
}
