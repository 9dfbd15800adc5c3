//! The forms in which Compose and the cluster use a name.

/// A name as Compose normalizes that of a project.
pub(crate) fn normalized(name: &str) -> String {
    let name = name.to_lowercase();
    let kept = name.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c));
    let kept: String = kept.collect();
    kept.trim_start_matches(['-', '_']).to_owned()
}

/// Sanitizes a name for use in resource and directory names. No id begins with a digit.
pub(crate) fn plain(name: &str) -> String {
    normalized(name).trim_start_matches(|c: char| !c.is_ascii_alphabetic()).to_owned()
}
