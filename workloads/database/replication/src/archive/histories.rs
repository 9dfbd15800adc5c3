//! Searches an archive for the newest timeline, past timelines whose history files are missing.

/// The search ends after this many timelines in a row without a history. Each stands for a promotion that failed.
const MISSING_MAX: u32 = 8;
const TIMELINES_MAX: u32 = 4096;

#[derive(Debug)]
pub struct Search {
    first: u32,
    asked: u32,
    newest: u32,
    has_hole: bool,
}

impl Search {
    /// Begins after the timeline of a backup.
    pub fn after(first: u32) -> Search {
        Search { first, asked: first, newest: first, has_hole: false }
    }

    /// The timeline whose history file is to be fetched next.
    pub fn wanted(&self) -> Option<u32> {
        if self.asked - self.newest >= MISSING_MAX || self.asked - self.first >= TIMELINES_MAX {
            return None;
        }
        self.asked.checked_add(1)
    }

    /// Takes the result for [`Search::wanted`].
    pub fn note(&mut self, is_archived: bool) {
        self.asked = self.asked.saturating_add(1);
        if is_archived {
            self.has_hole |= self.asked > self.newest + 1;
            self.newest = self.asked;
        }
    }

    /// The newest timeline, if a server would not find it by itself.
    pub fn hidden_timeline(&self) -> Option<u32> {
        self.has_hole.then_some(self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(is_archived: impl Fn(u32) -> bool) -> Option<u32> {
        let mut search = Search::after(2);
        while let Some(timeline) = search.wanted() {
            search.note(is_archived(timeline));
        }
        search.hidden_timeline()
    }

    #[test]
    fn a_timeline_is_found_after_up_to_seven_missing_ones() {
        assert_eq!(search(|timeline| timeline <= 5), None);
        assert_eq!(search(|timeline| [3, 5, 6].contains(&timeline)), Some(6));
        assert_eq!(search(|timeline| timeline == 10), Some(10));
        assert_eq!(search(|timeline| timeline == 11), None);
    }

    #[test]
    fn the_search_ends_if_every_fetch_succeeds() {
        assert_eq!(search(|_| true), None);
    }
}
