//! DRBD's signature on a backing device.
//!
//! The superblock is the last whole 4 KiB block. `wipefs` looks at the last 4 KiB instead, and so misses it on a device
//! whose size is no multiple of that, such as a partition that ends with its disk.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use volume_workload::job::Signature;

const BLOCK: u64 = 4096;
const MAGIC_AT: u64 = 60;
/// The magic numbers of format 8, of format 8 while in use, and of format 9, each with the offset of the device UUID.
const FORMATS: [(u32, u64); 3] = [(0x8374_026b, 40), (0x8374_026c, 40), (0x8374_026d, 48)];
/// In format 9. It is -1 until the first attachment.
const NODE_ID_AT: u64 = 92;

pub(crate) fn signature(device: &str) -> io::Result<Option<Signature>> {
    Ok(find(&File::open(device)?)?.map(|(_, _, uuid)| Signature::drbd(uuid)))
}

/// Erases the magic number, as `wipefs` does.
pub(crate) fn wipe(device: &str) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(device)?;
    if let Some((start, ..)) = find(&file)? {
        file.write_all_at(&[0; 4], start + MAGIC_AT)?;
    }
    Ok(())
}

/// Unlike `drbdmeta`, this works while another disk has the minor, and after a crash.
pub(crate) fn set_uuid(device: &str, uuid: u64) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(device)?;
    let (start, uuid_at, _) = find(&file)?.ok_or(io::ErrorKind::NotFound)?;
    file.write_all_at(&uuid.to_be_bytes(), start + uuid_at)?;
    file.sync_all()
}

pub(crate) fn node_id(device: &str) -> Option<u32> {
    let file = File::open(device).ok()?;
    let (start, ..) = find(&file).ok()?.filter(|(_, uuid_at, _)| *uuid_at == FORMATS[2].1)?;
    let mut id = [0; 4];
    file.read_exact_at(&mut id, start + NODE_ID_AT).ok()?;
    Some(u32::from_be_bytes(id))
}

/// The offset of the superblock, that of the device UUID in it, and that UUID.
fn find(mut device: &File) -> io::Result<Option<(u64, u64, u64)>> {
    let blocks = device.seek(SeekFrom::End(0))? / BLOCK;
    let Some(start) = (blocks * BLOCK).checked_sub(BLOCK) else { return Ok(None) };

    let mut magic = [0; 4];
    device.read_exact_at(&mut magic, start + MAGIC_AT)?;
    let Some((_, uuid_at)) = FORMATS.iter().find(|(known, _)| known.to_be_bytes() == magic) else {
        return Ok(None);
    };

    let mut uuid = [0; 8];
    device.read_exact_at(&mut uuid, start + uuid_at)?;
    Ok(Some((start, *uuid_at, u64::from_be_bytes(uuid))))
}

#[cfg(test)]
mod tests {
    use std::fs::read_to_string;

    use super::*;

    #[test]
    fn a_disk_of_release_0_3_0_has_the_mark_of_its_definition() {
        let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fixtures/0.3.0/volume");
        let hex = read_to_string(format!("{recorded}/superblock.hex")).unwrap();
        let bytes: Vec<u8> =
            hex.split_whitespace().map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect();
        let disk = tempfile::tempfile().unwrap();
        disk.set_len(2 * BLOCK + 512).unwrap();
        disk.write_all_at(&bytes, BLOCK).unwrap();

        let (_, _, mark) = find(&disk).unwrap().unwrap();

        let cib = read_to_string(format!("{recorded}/cib.xml")).unwrap();
        assert!(cib.contains(&format!("device=/dev/ubdc,mark={mark:x}")), "{mark:x}");
    }
}
