//! A scenario file: the scenario, Pacemaker's transcript, and Systole's intentional differences.

use std::path::PathBuf;

use crate::Scenario;

const RECORDING: &str = "---- Pacemaker\n";
const NEWER: &str = "---- Pacemaker 3\n";
const DIFFERENCE: &str = "---- Systole\n";

/// Prefixes of variables, as a transcript shows them when they are missing.
const REMOVED_IN_3: [&str; 3] = ["-CRM_notify_", "-HA_quorum_type", "-PCMK_quorum_type"];

/// Prefix of a line that names a section of the manual's page of differences.
const REASON: &str = "see: ";

/// A file in `scenarios`.
pub struct File {
    /// The file name without the extension.
    pub name: String,
    path: PathBuf,
    script: String,
    recording: String,
    /// The diff of Pacemaker 3's transcript.
    newer: String,
    /// The headings under which the manual explains the difference.
    pub reasons: Vec<String>,
    difference: String,
}

impl File {
    /// All files, or those whose names contain the value of `ONLY`.
    ///
    /// # Panics
    /// If one cannot be read, or there is none.
    pub fn all() -> Vec<File> {
        let only = std::env::var("ONLY").unwrap_or_default();
        let directory = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios"));
        let entries = directory.expect("there are scenarios");
        let files = entries.map(|entry| File::read(entry.expect("a readable directory").path()));
        let is_wanted = |file: &File| only.split(',').any(|part| file.name.contains(part));
        let mut files: Vec<File> = files.filter(is_wanted).collect();
        assert!(!files.is_empty(), "no scenario has '{only}' in its name");
        files.sort_by(|a, b| a.name.cmp(&b.name));
        files
    }

    fn read(path: PathBuf) -> File {
        let text = std::fs::read_to_string(&path).expect("a readable scenario");
        let (text, difference) = text.split_once(DIFFERENCE).unwrap_or((&text, ""));
        let (text, newer) = text.split_once(NEWER).unwrap_or((text, ""));
        let (script, recording) = text.split_once(RECORDING).unwrap_or((text, ""));
        let reasons = difference.lines().filter_map(|line| line.strip_prefix(REASON));
        let difference = difference.split_inclusive('\n').filter(|line| !line.starts_with(REASON));
        File {
            name: path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
            script: script.to_owned(),
            recording: recording.to_owned(),
            newer: newer.to_owned(),
            reasons: reasons.map(str::to_owned).collect(),
            difference: difference.collect(),
            path,
        }
    }

    fn text(&self) -> String {
        let mut text = format!("{}{RECORDING}{}", self.script, self.recording);
        if !self.newer.is_empty() {
            text.extend([NEWER, &self.newer]);
        }
        if !self.reasons.is_empty() {
            text += DIFFERENCE;
            text.extend(self.reasons.iter().map(|reason| format!("{REASON}{reason}\n")));
            text += &self.difference;
        }
        text
    }

    fn write(&self) {
        std::fs::write(&self.path, self.text()).expect("a writable scenario");
    }

    /// The scenario, with `suffix` appended to every id.
    ///
    /// # Panics
    /// If it is invalid.
    pub fn scenario(&self, suffix: &str) -> Scenario {
        Scenario::parse(&self.script, suffix).unwrap_or_else(|why| panic!("{}: {why}", self.name))
    }

    /// Stores Pacemaker's transcript.
    pub fn record(&mut self, transcript: String) {
        self.recording = transcript;
        self.write();
    }

    /// Stores the diff of Pacemaker 3's transcript.
    pub fn record_newer(&mut self, transcript: &str) {
        self.newer = self.newer_diff(transcript);
        self.write();
    }

    /// Leaves out the variables that Pacemaker 3 has removed, which every call would list as missing.
    fn newer_diff(&self, transcript: &str) -> String {
        let is_kept = |word: &&str| !REMOVED_IN_3.iter().any(|name| word.starts_with(name));
        let without = |line: &str| line.split(' ').filter(is_kept).collect::<Vec<_>>().join(" ");
        diff(&self.recording, &transcript.lines().map(without).collect::<Vec<_>>().join("\n"))
    }

    /// Compares Pacemaker 3's transcript with the stored one.
    ///
    /// # Errors
    /// A description of the difference.
    pub fn check_newer(&self, transcript: &str) -> Result<(), String> {
        match self.newer_diff(transcript) {
            found if found == self.newer => Ok(()),
            found => {
                Err(format!("{}: Pacemaker 2.1 (-) and 3 (+) now differ in:\n{found}", self.name))
            }
        }
    }

    /// Compares the diff of Systole's transcript with its snapshot, if the file gives a reason for a difference.
    pub fn expect_difference(&mut self, transcript: &str) {
        if !self.reasons.is_empty() {
            self.difference = diff(&self.recording, transcript);
            expect_test::expect_file![&self.path].assert_eq(&self.text());
        }
    }

    /// Compares Systole's transcript with the expected one.
    ///
    /// # Errors
    /// A description of the difference.
    pub fn check(&self, transcript: &str) -> Result<(), String> {
        let (name, found) = (&self.name, diff(&self.recording, transcript));
        match (found.is_empty(), self.reasons.is_empty()) {
            (true, true) => Ok(()),
            (true, false) => Err(format!("{name}: it no longer differs from Pacemaker")),
            (false, false) if found == self.difference => Ok(()),
            (false, _) => Err(format!("{name}: Pacemaker (-) and Systole (+) differ:\n{found}")),
        }
    }
}

/// The differing lines, each preceded by its step, resource and nodes.
fn diff(old: &str, new: &str) -> String {
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    // The length of the longest common subsequence for each pair of suffixes.
    let mut common = vec![vec![0_usize; new.len() + 1]; old.len() + 1];
    for (i, j) in (0..old.len()).rev().flat_map(|i| (0..new.len()).rev().map(move |j| (i, j))) {
        common[i][j] = match old[i] == new[j] {
            true => common[i + 1][j + 1] + 1,
            false => common[i + 1][j].max(common[i][j + 1]),
        };
    }
    let depth = |line: &str| match line.starts_with('>') {
        true => 0,
        false => 1 + line.len() - line.trim_start().len(),
    };
    let (mut text, mut headings, mut i, mut j) = (String::new(), Vec::new(), 0, 0);
    while i < old.len() || j < new.len() {
        let (sign, line) = match (old.get(i), new.get(j)) {
            (Some(a), Some(b)) if a == b => (' ', *a),
            (Some(a), b) if b.is_none() || common[i + 1][j] >= common[i][j + 1] => ('-', *a),
            _ => ('+', new[j]),
        };
        (i, j) = (i + usize::from(sign != '+'), j + usize::from(sign != '-'));
        headings.retain(|heading: &&str| depth(heading) < depth(line));
        if sign == ' ' {
            headings.push(line);
        } else {
            text.extend(headings.drain(..).map(|heading| format!("  {heading}\n")));
            text += &format!("{sign} {line}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_shown_with_its_headings() {
        let old = "> one\na:\n  node1\n    start\n> two\na:\n  node1\n    stop\n    start\n";
        assert_eq!(diff(old, old), "");
        let new = old.replace("    stop\n", "    demote\n");
        assert_eq!(diff(old, &new), "  > two\n  a:\n    node1\n-     stop\n+     demote\n");
    }

    #[test]
    fn every_scenario_is_valid_and_recorded() {
        let files = File::all();
        assert!(files.len() >= 60, "only {} scenarios", files.len());
        for file in files {
            let recorded = file.recording.lines().filter(|line| line.starts_with("> ")).count();
            assert_eq!(file.scenario("").steps.len(), recorded, "{}", file.name);
            assert!(!file.recording.contains("does not settle"), "{}", file.name);
        }
    }

    #[test]
    fn the_manual_explains_every_difference() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../manual/src/differences.md");
        let page = std::fs::read_to_string(page).unwrap();
        for file in File::all() {
            for reason in &file.reasons {
                assert!(page.contains(&format!("\n### {reason}\n")), "{}: {reason}", file.name);
            }
        }
    }
}
