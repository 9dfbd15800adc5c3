//! The channel through which agents and watchers report to a main loop.

use std::pin::Pin;
use std::sync::Arc;

use crm_node::Input;
use tokio::sync::mpsc;

/// A main loop's event queue, whatever its event type.
pub type Inputs = Arc<dyn InputSink>;

/// Both methods wait while the queue is full, and drop the input if the loop has ended.
pub trait InputSink: Send + Sync {
    fn send(&self, input: Input) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
    /// Sends from a thread that may block.
    fn send_from_thread(&self, input: Input);
}

impl<T: From<Input> + Send> InputSink for mpsc::Sender<T> {
    fn send(&self, input: Input) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async { _ = mpsc::Sender::send(self, input.into()).await })
    }

    fn send_from_thread(&self, input: Input) {
        let _ = self.blocking_send(input.into());
    }
}

/// A queue for a main loop whose only events are inputs.
pub fn input_channel() -> (Inputs, mpsc::Receiver<Input>) {
    let (sender, receiver) = mpsc::channel(4096);
    (Arc::new(sender), receiver)
}
