//! Extracts the manual's commands so that tests can run them.

/// A page's block of commands, adapted to the lab's hosts and network.
///
/// # Panics
/// If the page has no such block.
pub fn commands(page: &str, number: usize) -> String {
    block(page, "sh", number)
}

/// Like [`commands`], for a block in any language.
pub(crate) fn block(page: &str, language: &str, number: usize) -> String {
    const HERE: [(&str, &str); 5] = [
        ("alpha", "node1"),
        ("beta", "node2"),
        ("gamma", "node3"),
        ("delta", "node4"),
        ("10.0.0.", "10.77.0."),
    ];
    let blocks = page.split("```").skip(1).step_by(2);
    let mut blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    let block = blocks.nth(number).expect("a block of commands");
    HERE.iter().fold(block.to_owned(), |text, (there, here)| text.replace(there, here))
}

/// The text under a second-level heading.
///
/// # Panics
/// If the page has no such heading.
pub fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let mut sections = page.split("\n## ");
    let found = sections.find_map(|section| section.strip_prefix(heading)?.strip_prefix('\n'));
    found.unwrap_or_else(|| panic!("the page has no heading '{heading}'"))
}

/// Removes the commands that install packages and disable their units, for hosts without systemd.
pub fn without_packages(commands: &str) -> String {
    let is_done = |line: &str| line.starts_with("apt ") || line.starts_with("systemctl ");
    commands.lines().filter(|line| !is_done(line)).flat_map(|line| [line, "\n"]).collect()
}
