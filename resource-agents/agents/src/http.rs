//! Reads the replies to the agents' HTTP requests. The agents send those themselves, because an HTTP client would not
//! connect to a Unix socket, or from inside a container's namespace.

/// The bytes of a reply up to the end of its status.
pub const STATUS_BYTES: usize = "HTTP/1.1 200".len();

/// More than an engine sends. With further headers, a reply has a status, but no body.
const HEADERS_MAX: usize = 64;

#[derive(Debug, PartialEq, Eq)]
pub struct Reply<'a> {
    pub status: u16,
    /// `None` unless the headers are complete.
    pub body: Option<&'a [u8]>,
}

/// Parses a reply, or at least its first [`STATUS_BYTES`]. `None` if it is not HTTP.
pub fn parse(bytes: &[u8]) -> Option<Reply<'_>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);

    let body = match response.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => bytes.get(length..),
        Ok(httparse::Status::Partial) | Err(_) => None,
    };
    Some(Reply { status: response.code?, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_has_its_status_before_its_body() {
        let whole = b"HTTP/1.0 404 Not Found\r\nA: b\r\n\r\n{}";
        assert_eq!(parse(whole), Some(Reply { status: 404, body: Some(b"{}") }));
        assert_eq!(parse(&whole[..STATUS_BYTES]), Some(Reply { status: 404, body: None }));

        for other in ["", "hello\r\n\r\n", "SSH-2.0-OpenSSH", "220 mail 250"] {
            assert_eq!(parse(other.as_bytes()), None, "{other}");
        }
    }
}
