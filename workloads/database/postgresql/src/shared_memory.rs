//! Asks the kernel whether a server would get its shared memory at its next start.
//!
//! A running server frees its memory before that start. So only the difference is requested, and at once returned.

use std::io;
use std::path::Path;

use anyhow::{Context, bail};

use crate::processes;

/// More than an ordinary page has on any processor.
const HUGE_PAGE_BYTES_MIN: u64 = 512 << 10;

/// The setting `huge_pages`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HugePages {
    Off,
    Try,
    On,
}

/// What a server asks for.
pub(super) struct Demand {
    pub(super) bytes: u64,
    pub(super) huge_pages: HugePages,
    /// The setting `huge_page_size`; 0 for the kernel's default.
    pub(super) huge_page_bytes: u64,
}

/// What a running server has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Segment {
    bytes: u64,
    page_bytes: u64,
}

impl Segment {
    /// The segment of the server in this data directory, which is empty if none runs. `None` if it cannot be read.
    pub(super) fn of_server(data: &Path) -> Option<Segment> {
        let running = processes::of_server(data);
        if running.is_empty() {
            return Some(Segment::default());
        }

        let postmaster = processes::lock_line(data, 0).filter(|pid| running.contains(pid))?;
        Segment::largest(&common_fs::processes::read_text(postmaster, "smaps").ok()?)
    }

    /// The largest shared mapping in the text of a process's `smaps`.
    fn largest(smaps: &str) -> Option<Segment> {
        let mut shared = Vec::new();
        let mut current = Segment::default();
        for line in smaps.lines() {
            if let Some(bytes) = field_bytes(line, "Size:") {
                current.bytes = bytes;
            } else if let Some(bytes) = field_bytes(line, "KernelPageSize:") {
                current.page_bytes = bytes;
            } else if let Some(flags) = line.strip_prefix("VmFlags:")
                && flags.split_whitespace().any(|flag| flag == "sh")
            {
                shared.push(current);
            }
        }
        shared.into_iter().max_by_key(|segment| segment.bytes)
    }
}

/// The value of a line such as `Size:  4 kB`.
fn field_bytes(line: &str, name: &str) -> Option<u64> {
    let number = line.strip_prefix(name)?.trim().strip_suffix(" kB")?;
    number.parse::<u64>().ok()?.checked_mul(1024)
}

/// Fails if the kernel would refuse `demand`, once `held` has been freed.
pub(super) fn check(demand: &Demand, held: Segment) -> anyhow::Result<()> {
    let mebibytes = demand.bytes.div_ceil(1 << 20);
    if demand.huge_pages != HugePages::Off {
        match try_huge_pages(demand, held) {
            Ok(()) => return Ok(()),
            Err(error) if demand.huge_pages == HugePages::On => bail!(
                "huge_pages=on needs {mebibytes} MiB of huge pages, which the kernel refuses ({error}): raise \
                 vm.nr_hugepages, or use huge_pages=try"
            ),
            Err(_) => {}
        }
    }

    let is_held_in_huge_pages = held.page_bytes >= HUGE_PAGE_BYTES_MIN;
    let freed = if is_held_in_huge_pages { 0 } else { held.bytes };
    if let Err(error) = try_mapping(demand.bytes.saturating_sub(freed), 0) {
        bail!(
            "the kernel refuses the server's {mebibytes} MiB of shared memory ({error}): lower shared_buffers, or \
             raise the limit that vm.overcommit_memory sets"
        );
    }
    Ok(())
}

fn try_huge_pages(demand: &Demand, held: Segment) -> anyhow::Result<()> {
    let page_bytes = match demand.huge_page_bytes {
        0 => default_huge_page_bytes().context("it has none")?,
        bytes => bytes,
    };
    let freed = if held.page_bytes == page_bytes { held.bytes } else { 0 };
    let missing = demand.bytes.saturating_sub(freed).next_multiple_of(page_bytes);

    let size_flag = page_bytes.ilog2().cast_signed() << libc::MAP_HUGE_SHIFT;
    Ok(try_mapping(missing, libc::MAP_HUGETLB | size_flag)?)
}

fn default_huge_page_bytes() -> Option<u64> {
    let text = crate::untrusted::read_text(Path::new("/proc/meminfo")).ok()?;
    text.lines().find_map(|line| field_bytes(line, "Hugepagesize:")).filter(|bytes| *bytes > 0)
}

/// Maps memory as the server does. The kernel reserves it, but no page is touched.
fn try_mapping(bytes: u64, flags: libc::c_int) -> io::Result<()> {
    if bytes == 0 {
        return Ok(());
    }
    let length = usize::try_from(bytes).map_err(|_| io::ErrorKind::OutOfMemory)?;
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_SHARED | libc::MAP_ANONYMOUS | flags;

    // SAFETY: the kernel chooses the address, so no existing mapping is replaced.
    let address = unsafe { libc::mmap(std::ptr::null_mut(), length, access, flags, -1, 0) };
    if address == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: this is the mapping that was just made, and nothing refers to it.
    unsafe { libc::munmap(address, length) };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More than any process can map.
    const TOO_MUCH: u64 = 1 << 60;
    const HUGE_PAGE: u64 = 2 << 20;

    fn demand(bytes: u64, huge_pages: HugePages) -> Demand {
        Demand { bytes, huge_pages, huge_page_bytes: HUGE_PAGE }
    }

    #[test]
    fn the_kernels_refusal_names_the_setting() {
        let refusal = |huge_pages| {
            check(&demand(TOO_MUCH, huge_pages), Segment::default()).unwrap_err().to_string()
        };
        assert!(refusal(HugePages::On).contains("vm.nr_hugepages"));
        assert!(refusal(HugePages::Try).contains("lower shared_buffers"));
        assert!(refusal(HugePages::Off).contains("lower shared_buffers"));

        check(&demand(1 << 20, HugePages::Try), Segment::default()).unwrap();
    }

    #[test]
    fn the_running_server_frees_only_pages_of_its_own_kind() {
        let huge = Segment { bytes: TOO_MUCH, page_bytes: HUGE_PAGE };
        let ordinary = Segment { bytes: TOO_MUCH, page_bytes: 4096 };
        let fits = |huge_pages, held| check(&demand(TOO_MUCH, huge_pages), held).is_ok();

        assert!(fits(HugePages::On, huge) && !fits(HugePages::On, ordinary));
        assert!(fits(HugePages::Off, ordinary) && !fits(HugePages::Off, huge));
        assert!(fits(HugePages::Try, huge) && fits(HugePages::Try, ordinary));
    }

    #[test]
    fn the_segment_is_the_largest_shared_mapping() {
        let smaps = "7f00-7f80 rw-s 00000000 00:10 1 /anon_hugepage (deleted)\nSize:   143360 kB\n\
                     KernelPageSize:  2048 kB\nVmFlags: rd wr sh mr mw me ms de ht\n\
                     7f80-7fff r--p 00000000 fe:00 2 /usr/lib/locale/locale-archive\nSize:   220000 kB\n\
                     KernelPageSize:     4 kB\nVmFlags: rd mr mw me\n";
        assert_eq!(
            Segment::largest(smaps),
            Some(Segment { bytes: 140 << 20, page_bytes: HUGE_PAGE })
        );
    }
}
