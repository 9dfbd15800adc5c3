//! Seeded choices (SplitMix64), and templates that are expanded with them.

pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(seed)
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub(crate) fn pick<'a>(&mut self, all: &[&'a str]) -> &'a str {
        all[self.below(all.len())]
    }

    /// Replaces each `%NAME` by its text in `names`, and then each `«a¦b»` by one of its alternatives.
    pub(crate) fn expand(&mut self, template: &str, names: &[(&str, &str)]) -> String {
        let mut text =
            names.iter().fold(template.to_owned(), |text, (name, with)| text.replace(name, with));
        while let Some(begin) = text.rfind('«') {
            let (inner, rest) = text[begin + '«'.len_utf8()..].split_once('»').unwrap();
            let chosen = self.pick(&inner.split('¦').collect::<Vec<_>>());
            text = format!("{}{chosen}{rest}", &text[..begin]);
        }
        text
    }
}
