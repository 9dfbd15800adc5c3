//! Reads the validity period of certificates (RFC 5280, section 4.1).

use std::path::Path;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// The first and the last second, since the epoch.
pub type Validity = (i64, i64);

/// The tag of the version, which certificates of version 1 omit.
const VERSION: u8 = 0xa0;

/// `None` if this is not a certificate in DER.
pub fn of(certificate: &[u8]) -> Option<Validity> {
    let (signed, _) = element(certificate)?;
    let (mut fields, _) = element(signed)?;

    // The serial number, the signature's algorithm and the issuer come first.
    let skipped = if fields.first() == Some(&VERSION) { 4 } else { 3 };
    for _ in 0..skipped {
        fields = element(fields)?.1;
    }

    let (period, _) = element(fields)?;
    let (begins, rest) = element(period)?;
    Some((seconds(begins)?, seconds(element(rest)?.0)?))
}

/// That of the certificate that ends first, because a peer needs all of a chain.
pub fn of_chain_in(pem: &[u8]) -> Option<Validity> {
    let chain = CertificateDer::pem_slice_iter(pem).map_while(Result::ok);
    chain.filter_map(|certificate| of(&certificate)).min_by_key(|(_, ends)| *ends)
}

/// As [`of_chain_in`], for a file. `None` also if it is unreadable.
pub fn of_chain(file: &Path) -> Option<Validity> {
    all_in(file).into_iter().min_by_key(|(_, ends)| *ends)
}

/// That of the CA that ends last, because a file keeps the old one during a change of CAs.
pub fn of_roots(file: &Path) -> Option<Validity> {
    all_in(file).into_iter().max_by_key(|(_, ends)| *ends)
}

fn all_in(file: &Path) -> Vec<Validity> {
    let all: Vec<CertificateDer<'_>> = crate::read_pem(file).unwrap_or_default();
    all.iter().filter_map(|certificate| of(certificate)).collect()
}

/// Parses a `GeneralizedTime`, or a `UTCTime`, whose years run from 1950 to 2049.
fn seconds(time: &[u8]) -> Option<i64> {
    let digits = std::str::from_utf8(time).ok()?.strip_suffix('Z')?;
    let century = match digits.len() {
        12 if digits < "50" => "20",
        12 => "19",
        _ => "",
    };
    let time = DateTime::strptime("%Y%m%d%H%M%S", format!("{century}{digits}")).ok()?;

    // The last day of 9999, which stands for "never", is beyond the range of a timestamp.
    let timestamp = Offset::UTC.to_timestamp(time).unwrap_or(jiff::Timestamp::MAX);
    Some(timestamp.as_second())
}

/// The contents of the first DER element, and what follows it.
pub fn element(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, rest) = bytes.split_first()?;
    let (first, rest) = rest.split_first()?;
    match first {
        0..=127 => rest.split_at_checked(usize::from(*first)),
        0x81 => {
            rest.split_first().and_then(|(length, rest)| rest.split_at_checked((*length).into()))
        }
        0x82 => {
            let (length, rest) = rest.split_first_chunk()?;
            rest.split_at_checked(u16::from_be_bytes(*length).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{make, pem};

    const TEN_YEARS: i64 = 3650 * 86_400;

    fn made(at: i64) -> Vec<u8> {
        make(&["a".to_owned()], at).unwrap().certificate
    }

    #[test]
    fn reads_both_forms_of_dates() {
        // The second one ends after 2049.
        for begins in [1_800_000_000, 2_400_000_000] {
            assert_eq!(of(&made(begins)), Some((begins, begins + TEN_YEARS)));
        }
        assert_eq!(seconds(b"700101000001Z"), Some(1));
        assert!(seconds(b"99991231235959Z").unwrap() > 250_000_000_000);
    }

    #[test]
    fn a_chain_ends_with_its_first_certificate_to_end() {
        let chain = [1_900_000_000, 1_800_000_000].map(|at| pem("CERTIFICATE", &made(at))).concat();
        assert_eq!(of_chain_in(chain.as_bytes()).unwrap().0, 1_800_000_000);
        assert_eq!(of_chain_in(b"nonsense"), None);
    }

    #[test]
    fn a_truncated_certificate_has_no_dates() {
        let whole = made(1_800_000_000);
        (0..whole.len()).for_each(|end| assert_eq!(of(&whole[..end]), None));
    }
}
