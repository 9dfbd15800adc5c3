//! Tells whether two HTTP responses are from the same site, although their content may change by itself.
//!
//! A page is reduced to the set of its words, including those of its markup. Numbers, tokens and the names of the nodes
//! are left out. Pages of one site share most of their template, so only a small overlap counts as a difference.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

/// The smallest hashes of the words are a random sample of them.
const SAMPLE_MAX: usize = 32;
/// Two pages with fewer words, such as a counter or a host's name, cannot be told apart.
const WORDS_MIN: usize = 12;
/// The share of common words, in per cent, below which two pages differ.
const OVERLAP_MIN: usize = 25;
/// Any other word that two titles share is taken for the name of their site.
const COMMON_IN_TITLES: [&str; 7] = ["default", "for", "home", "index", "page", "the", "welcome"];
const TITLE_CHARS_MAX: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Page {
    title: String,
    sample: BTreeSet<u32>,
}

/// In lower case.
fn words<'a>(text: &'a str, nodes: &'a [String]) -> impl Iterator<Item = String> {
    let is_of_node = |word: &str| {
        nodes.iter().any(|node| node.split(['-', '.']).any(|part| part.eq_ignore_ascii_case(word)))
    };
    let all = text.split(|c: char| !c.is_alphanumeric());
    all.filter(move |word| {
        word.len() > 2 && word.chars().all(char::is_alphabetic) && !is_of_node(word)
    })
    .map(str::to_lowercase)
}

fn hash(word: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    word.hash(&mut hasher);
    hasher.finish() as u32
}

impl Page {
    /// `None` for a response without the end of its header.
    pub(super) fn of(response: &[u8], nodes: &[String]) -> Option<Page> {
        let text = String::from_utf8_lossy(response);
        let (_, body) = text.split_once("\r\n\r\n")?;

        let start = body.to_ascii_lowercase().find("<title>").map(|at| at + "<title>".len());
        let title = start.and_then(|at| body[at..].split('<').next()).unwrap_or_default();
        let hashes = BTreeSet::from_iter(words(body, nodes).map(|word| hash(&word)));
        Some(Page {
            title: title.trim().chars().filter(|c| !c.is_control()).take(TITLE_CHARS_MAX).collect(),
            sample: hashes.into_iter().take(SAMPLE_MAX).collect(),
        })
    }

    /// Whether there is enough of it to tell it from another short page.
    pub(super) fn is_telling(&self) -> bool {
        self.sample.len() >= WORDS_MIN || !self.title.is_empty()
    }

    /// How it differs from the page of another site, as a clause.
    pub(super) fn difference(&self, usual: &Page, nodes: &[String]) -> Option<String> {
        let [own, known] = [self, usual].map(|page| BTreeSet::from_iter(words(&page.title, nodes)));
        if own.intersection(&known).any(|word| !COMMON_IN_TITLES.contains(&word.as_str())) {
            return None;
        }
        let has_other_title = !own.is_empty() && !known.is_empty() && own.is_disjoint(&known);

        let both = Vec::from_iter(self.sample.union(&usual.sample).take(SAMPLE_MAX));
        let common =
            both.iter().filter(|word| self.sample.contains(word) && usual.sample.contains(word));
        let is_long = self.sample.len().max(usual.sample.len()) >= WORDS_MIN;
        let has_other_words = is_long && common.count() * 100 < both.len() * OVERLAP_MIN;

        match (has_other_title || has_other_words, self.title.is_empty()) {
            (false, _) => None,
            (true, true) => Some("it serves another page than before".to_owned()),
            (true, false) => {
                Some(format!("it serves another site than before, with the title '{}'", self.title))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: &str = "<!DOCTYPE html><html><head><title>Welcome to the server!</title><style>body { width: 35em; \
        margin: auto }</style></head><body><p>If you see this page, the web server is installed and working. Further \
        configuration is required.</p></body></html>";

    fn differs(usual: &str, now: &str) -> bool {
        let nodes = ["alpha".to_owned(), "beta.example".to_owned()];
        let page = |body: &str| Page::of(format!(" OK\r\n\r\n{body}").as_bytes(), &nodes).unwrap();
        page(now).difference(&page(usual), &nodes).is_some()
    }

    #[test]
    fn a_default_page_is_another_site() {
        assert!(differs("shop\n", DEFAULT) && differs(DEFAULT, "shop\n"));
        assert!(differs("<html><head><title>Shop</title></head><body>Buy</body></html>", DEFAULT));
        assert!(differs("<title>Shop</title>", "<title>Wiki</title>"));
    }

    #[test]
    fn what_changes_by_itself_is_the_same_site() {
        assert!(
            !differs("alpha\n", "beta\n")
                && !differs("<title>alpha</title>", "<title>beta</title>")
        );
        assert!(!differs(r#"{"uptime": 12, "id": "f3a9c0"}"#, r#"{"uptime": 0, "id": "77b1e2"}"#));
        assert!(!differs(
            &format!("<title>Shop: sale</title>{DEFAULT}"),
            "<title>Shop: news</title>closed"
        ));

        let news = |text: &str| DEFAULT.replace("If you see this page", text);
        assert!(!differs(
            &news("Storm closes harbour until Monday"),
            &news("Council votes for new library")
        ));
    }
}
