//! Collects one output stream of a child process.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::unix::pipe::Receiver;
use tokio::task::JoinHandle;

use super::OUTPUT_MAX;

/// How long the output of a process's descendants, such as a `tee`, is waited for after its exit.
/// It is short because a server never closes the pipe, so each start of one takes this much longer. The process's own
/// output does not depend on it.
const DESCENDANTS_WAIT: Duration = Duration::from_millis(20);

pub(super) struct Capture {
    stream: Arc<Stream>,
    reader: JoinHandle<()>,
}

struct Stream {
    pipe: Receiver,
    text: Mutex<Vec<u8>>,
}

impl Capture {
    /// Reads until end of file. That may be long after the process exits, because servers started by an agent
    /// inherit its output.
    pub(super) fn start(pipe: Receiver) -> Capture {
        let stream = Arc::new(Stream { pipe, text: Mutex::default() });
        let reader = tokio::spawn(Arc::clone(&stream).read_to_end());
        Capture { stream, reader }
    }

    /// Call after the process has exited. Returns all that it has written, up to [`OUTPUT_MAX`].
    pub(super) async fn finish(self) -> String {
        let Capture { stream, reader } = self;
        let _ = tokio::time::timeout(DESCENDANTS_WAIT, reader).await;

        // On a busy host, the reader may not have run yet, and the runtime may not know that the pipe has data.
        while stream.text().len() < OUTPUT_MAX {
            let read = stream.append(|buffer| Ok(nix::unistd::read(&stream.pipe, buffer)?));
            if !matches!(read, Ok(1..)) {
                break;
            }
        }
        String::from_utf8_lossy(&stream.text()).into_owned()
    }
}

impl Stream {
    fn text(&self) -> MutexGuard<'_, Vec<u8>> {
        self.text.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Holds the lock during the read, which never blocks, so that two readers keep the bytes in order.
    fn append(&self, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<usize> {
        let mut text = self.text();
        let mut buffer = [0; 8192];
        let length = read(&mut buffer)?;

        let room = OUTPUT_MAX.saturating_sub(text.len());
        text.extend_from_slice(&buffer[..length.min(room)]);
        Ok(length)
    }

    async fn read_to_end(self: Arc<Stream>) {
        while self.pipe.readable().await.is_ok() {
            match self.append(|buffer| self.pipe.try_read(buffer)) {
                // Endless output must not keep other tasks from running.
                Ok(1..) => tokio::task::yield_now().await,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn output_is_complete_even_if_the_reader_never_runs() {
        let (mut writer, pipe) = tokio::net::unix::pipe::pipe().unwrap();
        writer.write_all(b"the answer").await.unwrap();

        let capture = Capture::start(pipe);
        capture.reader.abort();

        assert_eq!(capture.finish().await, "the answer");
    }
}
