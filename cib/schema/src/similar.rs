//! Suggestions for misspelt names.

use strsim::osa_distance;

/// Maximum length of a name considered as a typo. The comparison cost is the product of both lengths, and a
/// CIB writer controls both.
const LENGTH_MAX: usize = 100;

/// The most similar of `names`, if `word` could be a typo of it. Ignores case, dashes and underscores.
pub fn similar<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |text: &str| text.replace(['_', '-'], "").to_lowercase();
    let word = plain(word);
    let length = word.chars().count();
    if length > LENGTH_MAX {
        return None;
    }
    let limit = (length / 3).clamp(1, 2);
    let compared = names.filter_map(|name| {
        let plain = plain(name);
        // Each insertion or deletion counts as one edit, as does a transposition.
        let may_be = plain.chars().count().abs_diff(length) <= limit;
        may_be.then(|| (osa_distance(&word, &plain), name))
    });
    let (mistakes, name) = compared.min()?;
    (mistakes <= limit && mistakes < length).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_typos_from_other_names() {
        let names = ["vip", "target-role", "monitor", "ocf:systole:vip", "b"];
        let found = |word| similar(word, names.into_iter());
        assert_eq!(found("vpi"), Some("vip"));
        assert_eq!(found("Target_Role"), Some("target-role"));
        assert_eq!(found("mointro"), Some("monitor"));
        for other in ["web", "d", "role", "ocf:systole:nothing", ""] {
            assert_eq!(found(other), None, "{other}");
        }
    }

    #[test]
    fn long_names_are_handled_quickly() {
        let [long, other] = ["a", "b"].map(|letter| letter.repeat(1 << 20));
        // Computing this edit distance would take hours.
        assert_eq!(similar(&long, [other.as_str(), "a"].into_iter()), None);
        assert_eq!(similar("vpi", [other.as_str(), "vip"].into_iter()), Some("vip"));
    }
}
