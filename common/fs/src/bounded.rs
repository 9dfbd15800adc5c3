//! Replacements for the readers of `std` that have no size limit. Unlike [`crate::read`], they decode nothing.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// The longest answer to a prompt, in bytes.
const LINE_MAX: u64 = 64 << 10;
/// The limit for each output stream of a program, in bytes.
const OUTPUT_MAX: u64 = 64 << 20;

fn too_large(max: u64) -> io::Error {
    let limit = match max >> 20 {
        0 => format!("{} KiB", max >> 10),
        mebibytes => format!("{mebibytes} MiB"),
    };
    io::Error::new(ErrorKind::FileTooLarge, format!("the input is larger than {limit}"))
}

/// Reads a stream, and fails with [`ErrorKind::FileTooLarge`] as soon as it exceeds `max` bytes.
pub fn bytes(mut input: impl Read, max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.by_ref().take(max).read_to_end(&mut bytes)?;

    if bytes.len() as u64 == max && input.take(1).read_to_end(&mut Vec::new())? > 0 {
        return Err(too_large(max));
    }
    Ok(bytes)
}

/// As [`bytes`], for UTF-8.
pub fn text(input: impl Read, max: u64) -> io::Result<String> {
    String::from_utf8(bytes(input, max)?)
        .map_err(|_| io::Error::new(ErrorKind::InvalidData, "the input is not UTF-8 text"))
}

/// As [`bytes`], for a file, which may be a device or a pipe.
pub fn read(path: impl AsRef<Path>, max: u64) -> io::Result<Vec<u8>> {
    bytes(File::open(path)?, max)
}

/// As [`read`], for UTF-8.
pub fn read_to_string(path: impl AsRef<Path>, max: u64) -> io::Result<String> {
    text(File::open(path)?, max)
}

/// Appends a line of standard input, and returns its length.
///
/// It does not read ahead: the next of several pasted answers may be for a password prompt, which reads the terminal.
pub fn read_line(line: &mut String) -> io::Result<usize> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let length = io::BufReader::with_capacity(1, input.take(LINE_MAX + 1)).read_line(line)?;
    if length as u64 > LINE_MAX {
        return Err(too_large(LINE_MAX));
    }
    Ok(length)
}

/// Runs a program without input, and collects both of its output streams.
pub fn output(command: &mut Command) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    wait_with_output(crate::shortage::spawn(command)?)
}

/// Collects the piped streams of a program. A stream that exceeds the limit is closed, which is an error.
pub fn wait_with_output(mut child: Child) -> io::Result<Output> {
    fn collect(pipe: Option<impl Read>) -> io::Result<Vec<u8>> {
        pipe.map_or(Ok(Vec::new()), |pipe| bytes(pipe, OUTPUT_MAX))
    }

    let errors = child.stderr.take();
    let error_reader = crate::shortage::try_thread(None, move || collect(errors))?;
    let stdout = collect(child.stdout.take());
    if stdout.is_err() {
        // It may have exited already.
        let _ = child.kill();
    }

    let status = child.wait()?;
    let stdout = stdout?;
    let stderr = error_reader.join().map_err(|_| io::Error::other("the reader panicked"))??;
    Ok(Output { status, stdout, stderr })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_accepted_up_to_the_limit() {
        assert_eq!(bytes(&b"abc"[..], 3).unwrap(), b"abc");
        assert_eq!(bytes(&b"abcd"[..], 3).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn endless_output_is_refused_on_either_stream() {
        for script in ["exec cat /dev/zero", "exec cat /dev/zero >&2"] {
            let error = output(Command::new("sh").args(["-c", script])).err().unwrap();
            assert_eq!(error.kind(), ErrorKind::FileTooLarge);
        }
    }
}
