//! Reads the lines of a file from its end, without holding the file in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

const BLOCK: u64 = 64 << 10;

pub(super) struct LinesBackwards {
    file: File,
    /// The length of the part that has not been read.
    unread: u64,
    /// What was read and not yet returned. It follows the unread part.
    buffer: Vec<u8>,
}

impl LinesBackwards {
    pub(super) fn new(file: File) -> io::Result<LinesBackwards> {
        let unread = file.metadata()?.len();
        if unread > super::RECORD_FILE_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(LinesBackwards { file, unread, buffer: Vec::new() })
    }

    /// The previous line, without its line break. A file that ends with a line break ends with an empty line.
    pub(super) fn next_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            if let Some(at) = self.buffer.iter().rposition(|byte| *byte == b'\n') {
                let line = self.buffer.split_off(at + 1);
                self.buffer.pop();
                return Ok(Some(line));
            }
            if self.unread == 0 {
                let first = std::mem::take(&mut self.buffer);
                return Ok(if first.is_empty() { None } else { Some(first) });
            }
            self.read_block()?;
        }
    }

    /// Blocks grow with a long line, so that its parts are not copied and searched over and over.
    fn read_block(&mut self) -> io::Result<()> {
        let length = BLOCK.max(self.buffer.len() as u64).min(self.unread);
        self.unread -= length;

        let mut block = vec![0; length as usize];
        self.file.read_exact_at(&mut block, self.unread)?;
        block.append(&mut self.buffer);
        self.buffer = block;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn lines_are_whole_wherever_the_blocks_end() {
        let block = BLOCK as usize;
        let lengths = [1, block - 1, 0, block, 3 * block + 7, block - 2, 1];
        let mut lines = lengths.map(|length| "x".repeat(length).into_bytes());
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&lines.join(&b'\n')).unwrap();

        let mut reader = LinesBackwards::new(file).unwrap();
        let read: Vec<Vec<u8>> = std::iter::from_fn(|| reader.next_line().unwrap()).collect();

        lines.reverse();
        assert!(read == lines, "{:?}", read.iter().map(Vec::len).collect::<Vec<_>>());
    }
}
