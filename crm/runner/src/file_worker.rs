//! Background file I/O. Jobs run sequentially on a dedicated thread, so the main loop never blocks on a disk
//! and files change in the order of the effects.

use std::sync::mpsc::{SyncSender, sync_channel};

use tokio::sync::oneshot;

/// Maximum number of queued jobs.
const WAITING_MAX: usize = 1024;

type FileJob = Box<dyn FnOnce() + Send>;

/// Handle to the worker thread.
#[derive(Clone)]
pub struct FileWorker(SyncSender<FileJob>);

impl FileWorker {
    /// Starts the thread.
    pub fn start() -> std::io::Result<FileWorker> {
        let (jobs, queue) = sync_channel::<FileJob>(WAITING_MAX);
        let thread = std::thread::Builder::new().name("systole-files".to_owned());
        thread.spawn(move || queue.into_iter().for_each(|job| job()))?;
        Ok(FileWorker(jobs))
    }

    /// Queues a job.
    ///
    /// # Errors
    /// If the job cannot be queued, as when the queue is full.
    pub fn send(&self, job: impl FnOnce() + Send + 'static) -> Result<(), String> {
        self.0.try_send(Box::new(job)).map_err(|_| {
            format!("{WAITING_MAX} file writes are already queued: the disk is too slow")
        })
    }

    /// Queues a query that runs after all earlier jobs.
    ///
    /// # Errors
    /// If the query cannot be run.
    pub(crate) async fn answer<T: Send + 'static>(
        &self,
        query: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let (sender, answer) = oneshot::channel();
        // The receiver may be gone.
        self.send(move || _ = sender.send(query()))?;
        answer.await.map_err(|_| "the file I/O thread has exited".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_run_in_order_and_a_full_queue_rejects_more() {
        let worker = FileWorker::start().unwrap();
        let (go, wait) = sync_channel::<()>(0);
        let begun = Box::new(move || _ = wait.recv());
        worker.send(begun).unwrap();
        let (done, order) = std::sync::mpsc::channel();
        let mut fits = 0;
        let refused = loop {
            let (done, number) = (done.clone(), fits);
            let job = move || done.send(number).unwrap();
            match worker.send(job) {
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
