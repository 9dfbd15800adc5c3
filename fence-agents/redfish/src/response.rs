//! HTTP responses. Their bodies are read leniently, because a flaw in an unrelated field must not prevent a fence.

use std::io::Read;
use std::time::Duration;

use flate2::read::GzDecoder;
use serde_json::Value;
use ureq::http::HeaderMap;

use crate::error::{Condition, Error};

/// Maximum response size, also after decompression. A system resource is a few kilobytes.
pub(crate) const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// Message id suffixes that mean "busy", even with status 400: iDRAC's and the standard ones.
const BUSY: [&str; 7] = [
    "SYS518",
    "SWC0700",
    "ResourceInUse",
    "ResourceInStandby",
    "ServiceTemporarilyUnavailable",
    // The table of sessions is full.
    "CreateLimitReachedForResource",
    "SessionLimitExceeded",
];
/// iLO's message id for a command that does not fit the power state.
const WRONG_STATE: &str = "InvalidOperationForSystemState";
/// Maximum characters of a BMC message to include in an error.
const MESSAGE_MAX: usize = 200;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl HttpResponse {
    pub(crate) fn new(status: u16, headers: HeaderMap, body: Vec<u8>) -> HttpResponse {
        HttpResponse { status, headers, body }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The body, which BMCs may compress unasked. They also copy serial numbers and the like into strings as they
    /// are, with control characters and bytes that are not UTF-8.
    pub(crate) fn json(&self) -> Result<Value, String> {
        let mut inflated = Vec::new();
        let mut bytes = &self.body;
        if bytes.starts_with(&GZIP_MAGIC) {
            let mut decoder = GzDecoder::new(&bytes[..]).take(RESPONSE_BYTES_MAX + 1);
            decoder.read_to_end(&mut inflated).map_err(|error| error.to_string())?;
            if decoder.limit() == 0 {
                return Err(format!("the body exceeds {} KiB", RESPONSE_BYTES_MAX / 1024));
            }
            bytes = &inflated;
        }

        // A space is valid both within and between strings.
        let text = String::from_utf8_lossy(bytes).replace(|c: char| c.is_ascii_control(), " ");
        serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.to_string())
    }

    /// The error for this response. `is_action` is set if the request was a power command.
    pub(crate) fn refusal(&self, request: String, is_action: bool) -> Error {
        // The header's other form, a date, would depend on the BMC's clock.
        let seconds = self.header("Retry-After").and_then(|text| text.trim().parse().ok());
        Error::Refused {
            request,
            is_action,
            status: self.status,
            message: self.own_words(),
            condition: self.condition(),
            retry_after: Duration::from_secs(seconds.unwrap_or(0)),
        }
    }

    /// The BMC's message after a colon, or nothing.
    pub(crate) fn own_words(&self) -> String {
        self.message().map(|text| format!(": {}", text.trim_end_matches('.'))).unwrap_or_default()
    }

    pub(crate) fn denial(&self, user: &str, request: String) -> Error {
        Error::Forbidden {
            user: user.to_owned(),
            request,
            message: self.own_words(),
            condition: self.condition(),
        }
    }

    pub(crate) fn rejection(&self, user: &str) -> Error {
        Error::WrongPassword { user: user.to_owned(), message: self.own_words() }
    }

    /// What the message ids of an error say.
    pub(crate) fn condition(&self) -> Condition {
        let body = self.json().unwrap_or_default();
        let error = error_in(&body);
        let details = error["@Message.ExtendedInfo"].as_array().into_iter().flatten();
        let ids = details.map(|detail| &detail["MessageId"]).chain([&error["code"]]);
        let ids: Vec<&str> = ids.filter_map(Value::as_str).collect();
        let has = |end: &str| ids.iter().any(|id| id.ends_with(end));

        if BUSY.into_iter().any(has) {
            Condition::Busy
        } else if has(WRONG_STATE) {
            Condition::WrongState
        } else if has("PasswordChangeRequired") {
            Condition::PasswordChange
        } else if ids.iter().any(|id| id.contains("Licens") || id.contains(".LIC")) {
            Condition::Licence
        } else if has("InsufficientPrivilege") || has("AccessDenied") {
            Condition::Denied
        } else {
            Condition::Other
        }
    }

    /// Whether the BMC offers basic authentication; without this header it requires a session.
    pub(crate) fn offers_basic(&self) -> bool {
        let offers = self.headers.get_all("WWW-Authenticate").iter();
        offers.flat_map(|offer| offer.to_str()).any(|o| o.to_ascii_lowercase().contains("basic"))
    }

    /// The BMC's error message (DSP0266, "Error responses").
    fn message(&self) -> Option<String> {
        let body = self.json().ok()?;
        let error = error_in(&body);
        let first = error["@Message.ExtendedInfo"][0]["Message"].as_str();
        let text = first.or(error["message"].as_str())?;
        Some(printable(text))
    }

    /// The URI of the task in which the BMC executes a request (DSP0266, "Asynchronous operations").
    pub(crate) fn task(&self) -> Option<String> {
        if self.status != 202 {
            return None;
        }
        let body = self.json().unwrap_or_default();
        body["@odata.id"].as_str().or(self.header("Location")).map(str::to_owned)
    }

    /// If this is the state of a task that has failed, the BMC's message after a colon, or nothing.
    pub(crate) fn failure_of_task(&self) -> Option<String> {
        // A task's monitor gives the response to the original request.
        if matches!(self.status, 400 | 409 | 500) {
            return Some(self.own_words());
        }

        let task = self.json().ok()?;
        let has_failed = match task["TaskState"].as_str()? {
            "Exception" | "Killed" | "Cancelled" => true,
            "Completed" => task["TaskStatus"] == "Critical",
            _ => false,
        };
        if !has_failed {
            return None;
        }
        let messages = task["Messages"].as_array().into_iter().flatten();
        let last = messages.filter_map(|message| message["Message"].as_str()).next_back();
        Some(last.map(|text| format!(": {}", printable(text))).unwrap_or_default())
    }
}

fn printable(message: &str) -> String {
    message.chars().filter(|c| !c.is_control()).take(MESSAGE_MAX).collect()
}

/// bmcweb gives the demand for a new password without the usual wrapper.
fn error_in(body: &Value) -> &Value {
    body.get("error").unwrap_or(body)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn json(body: &[u8]) -> Result<Value, String> {
        HttpResponse::new(200, HeaderMap::new(), body.to_vec()).json()
    }

    fn gzip(body: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(body).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn flaws_in_other_fields_do_not_hide_the_power_state() {
        for body in [
            &b"{\"Serial\": \"\xff\xc3\", \"PowerState\": \"On\"}"[..],
            b"{\"Serial\": \"a\x01\n\0\",\n\"PowerState\": \"On\"}\0",
            b"\xef\xbb\xbf{\"PowerState\": \"On\"}",
        ] {
            assert_eq!(json(body).unwrap()["PowerState"], "On");
            assert_eq!(json(&gzip(body)).unwrap()["PowerState"], "On");
        }
    }

    #[test]
    fn decompression_is_bounded() {
        let error = json(&gzip(&vec![b' '; 2 << 20])).unwrap_err();
        assert_eq!(error, "the body exceeds 1024 KiB");
    }
}
