//! Requests that the BMC forwards to another controller on its IPMB, such as a blade's. IPMI 2.0 §6.13 and §22.7.

use crate::chassis::code;
use crate::wire::{BMC_ADDRESS, Message};

/// Channel 0, the IPMB, with the bit that makes the BMC return the response.
const TRACKED_IPMB: u8 = 0x40;

/// The Send Message request that carries `request` to the controller at `target`.
pub(super) fn wrap(request: &Message, target: u8) -> Message {
    let mut data = vec![TRACKED_IPMB];
    data.extend(request.addressed(target, BMC_ADDRESS));
    Message { net_fn: code::NET_FN_APP, number: request.number, command: code::SEND_MESSAGE, data }
}

/// The controller's response to the request in `wrapper`, if `received` is or contains it; BMCs do either. A bare
/// acknowledgement is not a response. The error is the completion code with which the BMC refuses to forward.
pub(super) fn unwrap(wrapper: &Message, received: Message) -> Result<Option<Message>, u8> {
    let Some(request) = wrapper.data.get(1..).and_then(Message::parse) else { return Ok(None) };
    if !received.answers(wrapper) {
        return Ok(Some(received).filter(|response| response.answers(&request)));
    }

    match received.data.split_first() {
        Some((0, inner)) => {
            // The BMC uses a number of its own on the IPMB.
            let number = request.number;
            let response = Message::parse_signed(inner).map(|inner| Message { number, ..inner });
            Ok(response.filter(|response| response.answers(&request)))
        }
        Some((&super::DUPLICATE_REQUEST, _)) | None => Ok(None),
        Some((code, _)) => Err(*code),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_controllers_response_counts() {
        let wrapper = wrap(&Message { net_fn: 0, number: 5, command: 2, data: vec![0] }, 0x82);
        let response = |number| Message { net_fn: 1, number, command: 2, data: vec![0xd5] };
        let from_bmc = |data| Message { net_fn: 7, number: 5, command: code::SEND_MESSAGE, data };
        let embedded = from_bmc([vec![0], response(9).to_bytes()].concat());

        assert_eq!(unwrap(&wrapper, response(5)), Ok(Some(response(5))));
        assert_eq!(unwrap(&wrapper, embedded), Ok(Some(response(5))));
        assert_eq!(unwrap(&wrapper, response(4)), Ok(None));
        assert_eq!(unwrap(&wrapper, from_bmc(vec![0])), Ok(None));
        assert_eq!(unwrap(&wrapper, from_bmc(vec![0x83])), Err(0x83));
    }
}
