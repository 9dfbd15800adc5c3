//! Sizes of volumes, in bytes and as text.

pub const MIB: u64 = 1 << 20;
const BLOCK: u64 = 4096;
/// Smaller ones leave no room for a journal.
const SIZE_MIN: u64 = 8 * MIB;
/// The largest device of DRBD.
const SIZE_MAX: u64 = 1 << 50;
const UNITS: [(char, u32); 4] = [('T', 40), ('G', 30), ('M', 20), ('K', 10)];

/// Reads a size such as `20G`, `1.5TiB` or `512m`. Units are powers of 1024, and the result is in whole MiB.
///
/// # Errors
/// If it has no unit, or is out of range.
pub fn parse(text: &str) -> Result<u64, String> {
    let invalid = || format!("'{text}' is not a size: use a number and M, G or T, such as 20G");
    let upper = text.trim().to_ascii_uppercase();
    let bare = upper.trim_end_matches('B').trim_end_matches('I');

    let with_unit = |(unit, shift): (char, u32)| Some((bare.strip_suffix(unit)?.trim_end(), shift));
    let (number, shift) = UNITS.into_iter().find_map(with_unit).ok_or_else(invalid)?;
    if !number.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return Err(invalid());
    }
    let bytes = number.parse::<f64>().map_err(|_| invalid())? * (1_u64 << shift) as f64;

    if bytes < SIZE_MIN as f64 || bytes > SIZE_MAX as f64 {
        let [least, most] = [SIZE_MIN, SIZE_MAX].map(show);
        return Err(format!("the size {text} is out of range: a volume has {least} to {most}"));
    }
    Ok((bytes as u64).next_multiple_of(MIB))
}

/// The reverse of [`parse`], rounded down to one decimal.
pub fn show(bytes: u64) -> String {
    let (unit, shift) =
        UNITS.into_iter().find(|(_, shift)| bytes >> shift > 0).unwrap_or(('K', 10));
    let tenths = (u128::from(bytes) * 10) >> shift;
    match tenths % 10 {
        0 => format!("{}{unit}", tenths / 10),
        fraction => format!("{}.{fraction}{unit}", tenths / 10),
    }
}

/// The data that fits on a device beside DRBD's metadata: a bit for each block, an activity log and a superblock.
pub fn without_metadata(device_bytes: u64) -> u64 {
    let bitmap_blocks = device_bytes.div_ceil(8 * BLOCK * BLOCK);
    (device_bytes / BLOCK).saturating_sub(bitmap_blocks + 9) * BLOCK
}

/// The smallest device that holds this much data.
pub fn with_metadata(bytes: u64) -> u64 {
    let bytes = bytes.min(SIZE_MAX).next_multiple_of(BLOCK);
    let mut device_bytes = bytes;
    while without_metadata(device_bytes) < bytes {
        device_bytes += bytes - without_metadata(device_bytes);
    }
    device_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_the_usual_spellings() {
        for text in ["1536M", "1.5G", "1.5 GiB", "1.5gb", "1572864k"] {
            assert_eq!(parse(text).map(show).as_deref(), Ok("1.5G"), "{text}");
        }
        for text in ["", "20", "G", "-1G", "1e3G", "infG", "1K", "9999T", "20X", "1,5G"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_data_of_a_device_fits_on_it() {
        for device in [9 * MIB, 64 * MIB, (20 << 30) + 512, 1 << 45] {
            assert!(with_metadata(without_metadata(device)) <= device);
        }
        // As DRBD 8.4 reports it.
        assert_eq!(without_metadata(32 * MIB), 32_728 << 10);
    }
}
