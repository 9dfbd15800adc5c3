//! Path MTU discovery: the largest datagram that a link delivers without fragmentation.
//!
//! Pings of a given size are answered by a short frame, as in RFC 8899. The configured size is tried first;
//! if it fails, the largest working size is searched for. The minimum size is used until a size is known.
//! Loss can look like a limit, so the smallest size that has failed is tried again regularly.

use std::time::Duration;

use membership_base::Instant;

use crate::seal::OVERHEAD;
use crate::wire::DATA_HEADER;

/// Minimum data datagram size, regardless of measurements.
pub(super) const DATAGRAM_MIN: usize = 512 + OVERHEAD + 2 * DATA_HEADER;
/// Consecutive lost probes before a size counts as too large, since any datagram can be lost.
const TRIES: u32 = 6;
/// Interval between single pings of the size just above a limit.
const TRY_LARGER: Duration = Duration::from_secs(4);
/// Flag bit that marks the ping numbers of size probes.
const SIZED: u64 = 1 << 63;

/// Path MTU state of one link to one peer.
#[derive(Default)]
pub(crate) struct PathSize {
    /// The largest confirmed size; 0 if none.
    fits: usize,
    /// The smallest failed size, and when it failed.
    fails: Option<(usize, Instant)>,
    /// That size has failed again, some time after the search.
    is_confirmed: bool,
    pending_probe: Option<MtuProbe>,
    count: u64,
}

struct MtuProbe {
    number: u64,
    size: usize,
    sent: Instant,
    retries: u32,
}

impl PathSize {
    /// The largest deliverable datagram, capped at `most`; `None` until known.
    pub(crate) fn known(&self, most: usize) -> Option<usize> {
        self.next(most).is_none().then(|| self.usable(most))
    }

    /// The largest deliverable datagram, if a larger one was lost on two separate occasions.
    pub(crate) fn confirmed_limit(&self, most: usize) -> Option<usize> {
        self.known(most).filter(|_| self.fails.is_some() && self.is_confirmed)
    }

    /// The datagram size to use.
    pub(crate) fn usable(&self, most: usize) -> usize {
        self.fits.max(DATAGRAM_MIN).min(most)
    }

    /// Whether the path has a limit, and this size is not known to be within it.
    pub(crate) fn drops(&self, size: usize) -> bool {
        self.fails.is_some() && size > self.fits
    }

    /// Records that a ping of the usable size was not answered.
    pub(crate) fn doubt(&mut self, now: Instant, most: usize) {
        if self.pending_probe.is_none() {
            self.start_probe(now, self.usable(most), TRIES);
        }
    }

    /// The number and size of the ping to send now, if any. `wait` is the reply timeout.
    pub(crate) fn poll(
        &mut self,
        now: Instant,
        most: usize,
        wait: Duration,
    ) -> Option<(u64, usize)> {
        if let Some(pending_probe) = &mut self.pending_probe {
            if now.since(pending_probe.sent) < wait {
                return None;
            }
            if pending_probe.retries > 0 {
                (pending_probe.sent, pending_probe.retries) = (now, pending_probe.retries - 1);
                return Some((pending_probe.number, pending_probe.size));
            }
            let size = pending_probe.size;
            self.pending_probe = None;
            self.is_confirmed = self.fails.is_some_and(|(failed, _)| failed == size);
            self.fails = Some((size, now));
            if size <= self.fits {
                // The route has changed.
                self.fits = 0;
            }
        }

        self.fails.take_if(|(size, _)| *size > most);
        if let Some(size) = self.next(most) {
            return Some(self.start_probe(now, size, TRIES));
        }
        let (size, _) = self.fails.filter(|(_, since)| now.since(*since) >= TRY_LARGER)?;
        Some(self.start_probe(now, size, 1))
    }

    /// Records a ping reply.
    pub(crate) fn answered(&mut self, number: u64) {
        if let Some(pending_probe) =
            self.pending_probe.take_if(|pending_probe| pending_probe.number == number)
        {
            self.fits = pending_probe.size;
            self.fails.take_if(|(size, _)| *size <= pending_probe.size);
        }
    }

    fn start_probe(&mut self, now: Instant, size: usize, tries: u32) -> (u64, usize) {
        self.count += 1;
        let number = SIZED | self.count;
        self.pending_probe = Some(MtuProbe { number, size, sent: now, retries: tries - 1 });
        (number, size)
    }

    /// The next size to try; `None` if the largest one is known.
    fn next(&self, most: usize) -> Option<usize> {
        let known = self.usable(most);
        match self.fails {
            None => (self.fits < most).then_some(most),
            Some((fails, _)) => (fails > known + 1).then_some(known.midpoint(fails)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = 1472;
    const WAIT: Duration = Duration::from_millis(100);

    /// Runs the search to completion on a path that delivers datagrams up to `limit`.
    fn search(path: &mut PathSize, now: &mut Instant, limit: usize) -> usize {
        let mut pings = 0;
        while let Some((number, size)) = path.poll(*now, MOST, WAIT) {
            pings += 1;
            if size <= limit {
                path.answered(number);
            }
            *now = *now + WAIT;
        }
        pings
    }

    #[test]
    fn discovers_path_mtu() {
        for limit in [DATAGRAM_MIN, 1000, 1422, 1471] {
            let (mut path, mut now) = (PathSize::default(), Instant(1));
            assert_eq!((path.known(MOST), path.usable(MOST)), (None, DATAGRAM_MIN));
            assert!(search(&mut path, &mut now, limit) < 80);
            assert_eq!(path.known(MOST), Some(limit));
        }
        let mut path = PathSize::default();
        assert_eq!(search(&mut path, &mut Instant(1), MOST), 1, "most often the first one arrives");
        assert_eq!(path.known(MOST), Some(MOST));
    }

    #[test]
    fn detects_path_mtu_changes() {
        let (mut path, mut now) = (PathSize::default(), Instant(1));
        search(&mut path, &mut now, MOST);
        path.doubt(now, MOST);
        now = now + WAIT;
        search(&mut path, &mut now, 1300);
        assert_eq!(path.known(MOST), Some(1300));
        assert_eq!(search(&mut path, &mut now, MOST), 0, "not yet");
        now = now + TRY_LARGER;
        search(&mut path, &mut now, MOST);
        assert_eq!(path.known(MOST), Some(MOST));
    }

    #[test]
    fn a_limit_counts_only_once_it_was_seen_twice() {
        for (later, expected) in [(1300, Some(1300)), (MOST, None)] {
            let (mut path, mut now) = (PathSize::default(), Instant(1));
            search(&mut path, &mut now, 1300);
            assert_eq!(path.confirmed_limit(MOST), None);

            now = now + TRY_LARGER;
            assert!(search(&mut path, &mut now, later) <= 2);
            assert_eq!((path.known(MOST), path.confirmed_limit(MOST)), (Some(later), expected));
        }
    }

    #[test]
    fn single_loss_does_not_lower_path_mtu() {
        let (mut path, mut now) = (PathSize::default(), Instant(1));
        search(&mut path, &mut now, MOST);
        path.doubt(now, MOST);
        now = now + WAIT;
        let (number, size) = path.poll(now, MOST, WAIT).expect("it is tried again");
        assert_eq!(size, MOST);
        path.answered(number);
        assert_eq!(path.known(MOST), Some(MOST));
    }
}
