//! Queue from the ring thread to the quorum device thread.
//!
//! The ring thread must never block, but the device thread may lag, e.g. if the witness stops reading. Only
//! the latest message of each kind is therefore queued; it supersedes earlier ones.

use std::collections::VecDeque;
use std::mem::discriminant;
use std::sync::{Arc, Mutex, PoisonError};

use membership_qdevice::client::{Input, Settings};
use tokio::sync::mpsc;

pub(crate) enum DeviceEvent {
    Input(Input),
    /// Switch to another device.
    Replace(Box<(Settings, membership_conf::Device)>),
}

impl DeviceEvent {
    fn replaces(&self, earlier: &DeviceEvent) -> bool {
        match (self, earlier) {
            (DeviceEvent::Input(new), DeviceEvent::Input(old)) => {
                discriminant(new) == discriminant(old)
            }
            // A replacement includes the node list.
            (
                DeviceEvent::Replace(_),
                DeviceEvent::Replace(_) | DeviceEvent::Input(Input::Configured(_)),
            ) => true,
            _ => false,
        }
    }
}

type Waiting = Arc<Mutex<VecDeque<DeviceEvent>>>;

/// The ring thread's end. After it is dropped, the receiver gets the remaining messages and then `None`.
pub(crate) struct Sender {
    waiting: Waiting,
    bell: mpsc::Sender<()>,
}

/// The device thread's end.
pub(crate) struct Receiver {
    waiting: Waiting,
    bell: mpsc::Receiver<()>,
}

pub(crate) fn channel() -> (Sender, Receiver) {
    let waiting = Waiting::default();
    let (sender, receiver) = mpsc::channel(1);
    (Sender { waiting: Arc::clone(&waiting), bell: sender }, Receiver { waiting, bell: receiver })
}

impl Sender {
    pub(crate) fn send(&self, mail: DeviceEvent) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.retain(|earlier| !mail.replaces(earlier));
        waiting.push_back(mail);
        drop(waiting);
        // Fails if a wakeup is already pending, or during process exit.
        let _ = self.bell.try_send(());
    }
}

impl Receiver {
    pub(crate) async fn recv(&mut self) -> Option<DeviceEvent> {
        loop {
            let next = self.waiting.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
            if next.is_some() {
                return next;
            }
            self.bell.recv().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use membership_base::NodeId;
    use membership_qdevice::wire::RingId;

    use super::*;

    #[tokio::test]
    async fn queues_only_latest_message_of_each_kind() {
        let (sender, mut receiver) = channel();
        let ring = |seq| RingId { node: NodeId(1), seq };
        for seq in 1..=1000 {
            sender.send(DeviceEvent::Input(Input::Quorate(seq < 1000)));
            sender.send(DeviceEvent::Input(Input::Ring { ring: ring(seq), members: Vec::new() }));
            sender.send(DeviceEvent::Input(Input::Told { ring: ring(seq), vote: true }));
        }
        drop(sender);
        let mut received = Vec::new();
        while let Some(mail) = receiver.recv().await {
            let DeviceEvent::Input(input) = mail else { panic!("the device is the same") };
            received.push(input);
        }
        let last = ring(1000);
        let expected = [
            Input::Quorate(false),
            Input::Ring { ring: last, members: Vec::new() },
            Input::Told { ring: last, vote: true },
        ];
        assert_eq!(received, expected);
    }
}
