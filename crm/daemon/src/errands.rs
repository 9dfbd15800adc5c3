//! Background file I/O. Jobs run sequentially on a dedicated thread, so the main loop never blocks on a disk
//! and files change in the order of the effects.

use std::sync::mpsc::{SyncSender, sync_channel};

use tokio::sync::oneshot;

use crate::queue::{self, Incoming};

/// Maximum number of queued jobs.
const WAITING_MAX: usize = 1024;

type FileJob = Box<dyn FnOnce() -> Vec<Incoming> + Send>;

/// Handle to the worker thread.
#[derive(Clone)]
pub(crate) struct FileWorker(SyncSender<FileJob>);

impl FileWorker {
    /// Starts the thread, which sends its results to `sender`.
    pub(crate) fn start(sender: queue::Sender) -> std::io::Result<FileWorker> {
        let (errands, queue) = sync_channel::<FileJob>(WAITING_MAX);
        std::thread::Builder::new().name("systole-files".to_owned()).spawn(move || {
            while let Ok(errand) = queue.recv() {
                errand().into_iter().for_each(|incoming| sender.send_from_thread(incoming));
            }
        })?;
        Ok(FileWorker(errands))
    }

    /// Queues a job.
    ///
    /// # Errors
    /// If the job cannot be queued, as when the queue is full.
    pub(crate) fn send(
        &self,
        errand: impl FnOnce() -> Vec<Incoming> + Send + 'static,
    ) -> Result<(), String> {
        self.0.try_send(Box::new(errand)).map_err(|_| {
            format!("{WAITING_MAX} file writes are already queued: the disk is too slow")
        })
    }

    /// Queues a query that runs after all earlier jobs.
    ///
    /// # Errors
    /// If the query cannot be run.
    pub(crate) async fn answer<T: Send + 'static>(
        &self,
        question: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let (sender, answer) = oneshot::channel();
        self.send(move || {
            // The receiver may be gone.
            let _ = sender.send(question());
            Vec::new()
        })?;
        answer.await.map_err(|_| "the file I/O thread has exited".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_run_in_order_and_a_full_queue_rejects_more() {
        let (sender, _receiver) = queue::channel();
        let errands = FileWorker::start(sender).unwrap();
        let (go, wait) = sync_channel::<()>(0);
        let begun = Box::new(move || _ = wait.recv());
        errands
            .send(move || {
                begun();
                Vec::new()
            })
            .unwrap();
        let (done, order) = std::sync::mpsc::channel();
        let mut fits = 0;
        let refused = loop {
            let (done, number) = (done.clone(), fits);
            let errand = move || {
                done.send(number).unwrap();
                Vec::new()
            };
            match errands.send(errand) {
                Ok(()) => fits += 1,
                Err(reason) => break reason,
            }
        };
        assert!(fits + 1 >= WAITING_MAX, "{fits}");
        assert!(refused.contains("the disk is too slow"), "{refused}");
        drop((go, done));
        assert!(order.iter().eq(0..fits));
    }
}
