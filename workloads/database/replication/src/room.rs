//! Judges the free space of the file systems that a server writes to.

/// With less free space a server is not promoted, and drops the slots of absent members.
const FREE_MIN: u64 = 64 << 20;
/// Warn if free space is below both a tenth of the disk and this size.
const FREE_LOW: u64 = 5 << 30;
/// Warn if fewer than one in this many inodes are free.
const INODE_SHARE: u128 = 100;

/// The bytes of a file system.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}

impl Space {
    pub fn has_room(self) -> bool {
        self.free >= FREE_MIN
    }

    /// Whether to warn. A file system whose room matters to [`Space::has_room`] is `essential`.
    pub fn is_low(self, is_essential: bool) -> bool {
        let least = if is_essential { FREE_MIN } else { 0 };
        self.free < (self.total / 10).clamp(least, FREE_LOW)
    }
}

/// Some file systems have no limit, and report no inodes at all.
pub fn lacks_inodes(free: u128, total: u128) -> bool {
    free.saturating_mul(INODE_SHARE) < total
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(free: u64, total: u64) -> Space {
        Space { free: free << 20, total: total << 20 }
    }

    #[test]
    fn a_disk_without_room_is_always_reported() {
        for total in [100, 1000, 1_000_000] {
            assert!(!mib(63, total).has_room() && mib(63, total).is_low(true));
            assert!(mib(64, total).has_room());
        }
        assert!(!mib(63, 100).is_low(false));
    }

    #[test]
    fn the_warning_comes_at_a_tenth_or_five_gib() {
        assert!(mib(99, 1000).is_low(true) && !mib(100, 1000).is_low(true));
        assert!(mib(5119, 1_000_000).is_low(true) && !mib(5120, 1_000_000).is_low(true));
        assert!(lacks_inodes(9, 1000) && !lacks_inodes(10, 1000) && !lacks_inodes(0, 0));
    }
}
