//! Minimizes the remote daemon's resident memory: a machine may run hundreds of them in containers.

use std::fs;

/// Releases pages of the program and its libraries that were needed only briefly, such as during startup.
/// They are paged in again on demand.
pub(super) fn release_startup_pages() {
    let Ok(maps) = fs::read_to_string("/proc/self/maps") else { return };
    for (start, end) in unwritten(&maps) {
        // SAFETY: these pages belong to a private file mapping and were never written, so the next access
        // reads the same contents.
        let _ =
            unsafe { libc::madvise(start as *mut libc::c_void, end - start, libc::MADV_DONTNEED) };
    }
}

/// The code segment of each mapped file, and the mapping before it. Later mappings hold relocations written
/// by the linker, even where they are now read-only.
fn unwritten(maps: &str) -> Vec<(usize, usize)> {
    let (mut found, mut before) = (Vec::new(), None);
    for line in maps.lines() {
        let mut fields = line.split_ascii_whitespace();
        let (range, access, file) = (fields.next(), fields.next(), fields.nth(3));
        let range = range.and_then(|range| {
            let (start, end) = range.split_once('-')?;
            let number = |text| usize::from_str_radix(text, 16).ok();
            Some((number(start)?, number(end)?))
        });
        let (Some(range), Some(file)) = (range, file.filter(|file| file.starts_with('/'))) else {
            continue;
        };
        match access {
            Some("r-xp") => {
                found.extend(before.take().filter(|(known, _)| *known == file).map(|(_, r)| r));
                found.push(range);
            }
            // The first mapping of a file is at offset 0.
            Some("r--p") if line.split_ascii_whitespace().nth(2) == Some("00000000") => {
                before = Some((file, range));
            }
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unwritten_pages_are_released() {
        let maps = "\
            1000-2000 r--p 00000000 fe:00 1                          /usr/sbin/systole\n\
            2000-5000 r-xp 00001000 fe:00 1                          /usr/sbin/systole\n\
            5000-6000 r--p 00004000 fe:00 1                          /usr/sbin/systole\n\
            6000-7000 rw-p 00005000 fe:00 1                          /usr/sbin/systole\n\
            7000-8000 rw-p 00000000 00:00 0                          [heap]\n\
            8000-9000 r--p 00000000 fe:00 2                          /usr/share/locale\n\
            9000-a000 r--p 00000000 fe:00 3                          /usr/lib/libc.so.6\n\
            a000-b000 r-xp 00001000 fe:00 3                          /usr/lib/libc.so.6\n\
            c000-d000 r-xp 00000000 00:00 0                          [vdso]\n";
        assert_eq!(
            unwritten(maps),
            [(0x1000, 0x2000), (0x2000, 0x5000), (0x9000, 0xa000), (0xa000, 0xb000)]
        );
    }

    #[test]
    fn program_keeps_running_after_releasing_pages() {
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        assert!(!unwritten(&maps).is_empty());
        release_startup_pages();
        assert_eq!(fs::read_to_string("/proc/self/comm").unwrap().lines().count(), 1);
    }
}
