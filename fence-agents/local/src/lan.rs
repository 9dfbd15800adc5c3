//! Finds the LAN channels of a BMC, and their addresses.

use std::io;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipmi_rs_core::app::{ChannelMediumType, GetChannelInfo};
use ipmi_rs_core::connection::{Channel, CompletionErrorCode, IpmiCommand, Message};
use ipmi_rs_core::transport::{GetLanConfigParameters, LanConfigParameter, LanConfigParameterData};

/// The channels whose medium the vendor chooses. The LAN is often 1, but also 2 (HPE) or 3 (Intel).
const CHANNELS: RangeInclusive<u8> = 1..=0x0b;

/// Sends a request, and returns the response with its completion code.
type Exchange<'a> = dyn FnMut(Message) -> io::Result<Vec<u8>> + 'a;

pub(crate) fn addresses(exchange: &mut Exchange<'_>) -> io::Result<Vec<Ipv4Addr>> {
    let mut addresses = Vec::new();
    for channel in CHANNELS.filter_map(Channel::new) {
        let info = ask(exchange, GetChannelInfo::new(channel))?;
        if !info.is_some_and(|info| info.medium_type == ChannelMediumType::Lan802_3) {
            continue;
        }

        let parameter = LanConfigParameter::IpAddress;
        let Some(response) = ask(exchange, GetLanConfigParameters::new(channel, parameter))? else {
            continue;
        };
        if let Ok(LanConfigParameterData::IpAddress(address)) = response.parse(parameter) {
            addresses.push(Ipv4Addr::from(address.0));
        }
    }
    Ok(addresses)
}

/// `None` if the BMC has no such channel or parameter, which vendors report with various codes.
fn ask<C: IpmiCommand>(exchange: &mut Exchange<'_>, command: C) -> io::Result<Option<C::Output>> {
    use CompletionErrorCode::{NodeBusy, ProcessingTimeout, ResponseUnavailable};

    let response = exchange(command.into())?;
    let Some((code, data)) = response.split_first() else {
        return Err(io::Error::other("the response is empty"));
    };

    match CompletionErrorCode::try_from(*code) {
        Err(()) => Ok(C::parse_success_response(data).ok()),
        // The kernel's driver also answers with these codes when the BMC hangs or restarts.
        Ok(NodeBusy | ProcessingTimeout | ResponseUnavailable { .. }) => {
            Err(io::Error::other(format!("the BMC is not ready (completion code {code:#04x})")))
        }
        Ok(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAN: u8 = 4;
    const SERIAL: u8 = 5;
    const INVALID_FIELD: u8 = 0xcc;

    /// Reads a BMC with these channels: the number, the medium, and the response to a request for the address.
    fn read(channels: &[(u8, u8, &[u8])]) -> io::Result<Vec<String>> {
        let mut exchange = |request: Message| {
            let channel = channels.iter().find(|(number, ..)| *number == request.data()[0]);
            let Some((number, medium, address)) = channel else { return Ok(vec![INVALID_FIELD]) };
            match (request.netfn_raw(), request.cmd(), &request.data()[1..]) {
                (0x06, 0x42, []) => Ok(vec![0, *number, *medium, 1, 0x80, 0xf2, 0x1b, 0, 0, 0]),
                (0x0c, 0x02, [3, 0, 0]) => Ok(address.to_vec()),
                _ => panic!("unexpected request {request:?}"),
            }
        };
        Ok(addresses(&mut exchange)?.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn all_lan_channels_are_read_and_no_others() {
        let channels: [(u8, u8, &[u8]); 3] = [
            (1, SERIAL, &[0, 0x11, 10, 0, 0, 1]),
            (2, LAN, &[0, 0x11, 10, 0, 0, 2]),
            (11, LAN, &[0, 0x11, 10, 0, 0, 11]),
        ];
        assert_eq!(read(&channels).unwrap(), ["10.0.0.2", "10.0.0.11"]);
    }

    #[test]
    fn a_channel_without_a_usable_answer_is_skipped() {
        for answer in [&[0x80][..], &[0xc1], &[0], &[0, 0x11], &[0, 0x11, 10, 0, 0]] {
            let addresses = read(&[(1, LAN, answer), (2, LAN, &[0, 0x11, 10, 0, 0, 2])]);
            assert_eq!(addresses.unwrap(), ["10.0.0.2"], "{answer:?}");
        }
    }

    #[test]
    fn a_busy_bmc_gives_no_partial_list() {
        for answer in [&[0xc0][..], &[0xc3], &[0xd2], &[]] {
            let addresses = read(&[(1, LAN, &[0, 0x11, 10, 0, 0, 1]), (2, LAN, answer)]);
            assert!(addresses.is_err(), "{answer:?}");
        }
    }

    #[test]
    fn a_hung_bmc_gets_only_one_request() {
        let mut requests = 0;
        let result = addresses(&mut |_| {
            requests += 1;
            Err(io::ErrorKind::TimedOut.into())
        });

        assert!(result.is_err());
        assert_eq!(requests, 1);
    }
}
